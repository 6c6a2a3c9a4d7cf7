/** One scheduled job with its past and next runs. */
import type { VNode } from "preact"
import type { RunView, ScheduledJobRuns } from "../../../server/ui/jobs/Messages.ts"
import { duration, wholeDuration } from "../../../services/text/Wording.ts"
import { ReadOnlyHint, ResultNotice, useActions } from "../parts/Actions.tsx"
import { ErrorText } from "../parts/ErrorText.tsx"
import { Fact } from "../parts/Fact.tsx"
import { ListProblem } from "../parts/ListProblem.tsx"
import { TableHead } from "../parts/TableHead.tsx"
import { Time } from "../parts/Times.tsx"
import { usePolled, useServerTime } from "../state/Polling.ts"
import { linkTo } from "../state/Route.ts"
import { CronButtons } from "./CronButtons.tsx"
import { NextRun, Schedule, Status } from "./RunStatus.tsx"

const Run = ({ nowMs, run }: { readonly run: RunView; readonly nowMs: number }): VNode => (
  <tr>
    <td data-name="Time">
      <Time atMs={run.atMs} nowMs={nowMs} />
    </td>
    <td data-name="Result">
      <Status run={run} />
      {run.starts > 1 && <span class="muted">on attempt {run.starts}</span>}
    </td>
    <td data-name="Took">
      {run.endedMs !== null
        ? duration(run.endedMs - run.startedMs)
        : run.status === "running"
        ? wholeDuration(nowMs - run.startedMs)
        : "–"}
    </td>
    <td data-name="Ran on" class="jobs-name">{run.label === "" ? "–" : run.label}</td>
    <td data-name="Error">{run.error === null ? "" : <ErrorText text={run.error} />}</td>
  </tr>
)

const Runs = ({ nowMs, runs }: { readonly runs: ReadonlyArray<RunView>; readonly nowMs: number }): VNode => (
  <table class="jobs-table">
    <TableHead titles={["Time", "Result", "Took", "Ran on", "Error"]} />
    <tbody>
      {runs.map((run) => <Run key={`${run.atMs} ${run.startedMs}`} run={run} nowMs={nowMs} />)}
    </tbody>
  </table>
)

const programsText = (programs: ReadonlyArray<string> | null): string => {
  if (programs === null) return "not known"
  const names = programs.map((label) => label === "" ? "unnamed" : label)
  return names.length === 0 ? "none; start a program that has this job" : names.join(", ")
}

export const CronDetails = ({ name }: { readonly name: string }): VNode => {
  const { aheadMs, data, problem, refresh } = usePolled<ScheduledJobRuns>(`jobs/runs?name=${encodeURIComponent(name)}`)
  const nowMs = useServerTime(aheadMs)
  const actions = useActions(refresh)
  const job = data?.job ?? undefined
  return (
    <section class="panel jobs" aria-labelledby="job-title">
      <a href={linkTo("jobs")}>← All scheduled jobs</a>
      <div class="jobs-title">
        <h2 id="job-title" class="jobs-name">{name}</h2>
        {job !== undefined && <CronButtons job={job} actions={actions} />}
      </div>
      <ListProblem problem={problem} hasData={data !== undefined} />
      <ResultNotice result={actions.result} />
      {data !== undefined && job === undefined && (
        <p class="empty">There is no job with this name. It may have been deleted.</p>
      )}
      {data !== undefined && job !== undefined && (
        <>
          <ReadOnlyHint what="run, pause or delete this job" />
          <dl class="jobs-facts">
            <Fact name="Schedule">
              <Schedule job={job} />
            </Fact>
            <Fact name="Next run">
              <NextRun job={job} nowMs={nowMs} />
            </Fact>
            {data.planned.length > 1 && (
              <Fact name="Then">
                {data.planned.slice(1).map((at) => (
                  <div key={at}>
                    <Time atMs={at} nowMs={nowMs} />
                  </div>
                ))}
              </Fact>
            )}
            <Fact name="Programs">{programsText(job.programs)}</Fact>
          </dl>
          <h3>Past runs</h3>
          {data.runs.length === 0 ? <p class="muted">None yet.</p> : <Runs runs={data.runs} nowMs={nowMs} />}
        </>
      )}
    </section>
  )
}
