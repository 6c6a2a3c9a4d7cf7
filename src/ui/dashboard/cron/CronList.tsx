/** The list of all scheduled jobs. */
import type { VNode } from "preact"
import type { ScheduledJobs, ScheduledJobView } from "../../../server/ui/jobs/Messages.ts"
import { type Actions, ReadOnlyHint, ResultNotice, useActions } from "../parts/Actions.tsx"
import { ListProblem } from "../parts/ListProblem.tsx"
import { TableHead } from "../parts/TableHead.tsx"
import { Time } from "../parts/Times.tsx"
import { TryCommand } from "../parts/TryCommand.tsx"
import { Changing } from "../rights/Rights.tsx"
import { useCluster } from "../state/Cluster.ts"
import { usePolled, useServerTime } from "../state/Polling.ts"
import { linkTo } from "../state/Route.ts"
import { scheduledJob } from "../state/TokenRights.ts"
import { CronButtons } from "./CronButtons.tsx"
import { NextRun, Schedule, Status } from "./RunStatus.tsx"

const Row = ({ actions, job, nowMs }: {
  readonly job: ScheduledJobView
  readonly nowMs: number
  readonly actions: Actions
}): VNode => (
  <tr>
    <th scope="row">
      <a class="jobs-name" href={linkTo("jobs", job.name)}>{job.name}</a>
    </th>
    <td data-name="Schedule">
      <Schedule job={job} />
    </td>
    <td data-name="Last run">
      {job.last === null ? <span class="muted">none yet</span> : (
        <>
          <Status run={job.last} /> <Time atMs={job.last.startedMs} nowMs={nowMs} />
          {job.last.error !== null && <div class="jobs-line fail">{job.last.error.split("\n", 1)[0]}</div>}
        </>
      )}
    </td>
    <td data-name="Next run">
      <NextRun job={job} nowMs={nowMs} />
    </td>
    <td>
      <Changing target={scheduledJob(job.name)}>
        <CronButtons job={job} actions={actions} />
      </Changing>
    </td>
  </tr>
)

const NoJobs = (): VNode =>
  useCluster().limits !== undefined ?
    <p class="empty">There is no scheduled job that your token may see.</p> :
    (
      <div class="empty">
        <h3>No scheduled jobs yet</h3>
        <p>Every machine can have the same job, and one of them runs it each time. Try it in a terminal:</p>
        <TryCommand lines={[`titan cron hello "* * * * *" -- date`]} />
        <p>or in a program:</p>
        <code>titan.cron.run("report", "0 3 * * *", () =&gt; makeReport())</code>
      </div>
    )

export const CronList = (): VNode => {
  const { aheadMs, data, problem, refresh } = usePolled<ScheduledJobs>("jobs")
  const nowMs = useServerTime(aheadMs)
  const actions = useActions(refresh)
  return (
    <section class="panel jobs" aria-labelledby="jobs-title">
      <h2 id="jobs-title">Scheduled jobs</h2>
      <ListProblem problem={problem} hasData={data !== undefined} />
      <ResultNotice result={actions.result} />
      {data?.jobs.length === 0 && <NoJobs />}
      {data !== undefined && data.jobs.length > 0 && (
        <>
          <ReadOnlyHint what="run, pause or delete jobs" />
          <table class="jobs-table">
            <TableHead titles={["Job", "Schedule", "Last run", "Next run"]} buttons="Actions" />
            <tbody>
              {data.jobs.map((job) => <Row key={job.name} job={job} nowMs={nowMs} actions={actions} />)}
            </tbody>
          </table>
        </>
      )}
    </section>
  )
}
