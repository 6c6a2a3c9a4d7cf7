/**
 * Shows a job's steps, parent, children, errors and log. The page polls them only while the job's
 * row is expanded.
 */
import type { VNode } from "preact"
import { useRef, useState } from "preact/hooks"
import { errorLines } from "../../../features/queue/model/AttemptErrors.ts"
import type { JobActivity as Activity } from "../../../server/ui/jobs/Messages.ts"
import { count } from "../overview/Numbers.ts"
import { Fact } from "../parts/Fact.tsx"
import { ListProblem } from "../parts/ListProblem.tsx"
import { Time } from "../parts/Times.tsx"
import { usePolled } from "../state/Polling.ts"
import { Text } from "./JobFacts.tsx"
import { JobHistory } from "./JobHistory.tsx"
import { linkToJob, states } from "./States.ts"

const Link = ({ from, job }: { readonly from: string; readonly job: NonNullable<Activity["parent"]> }): VNode => (
  <span>
    <a class="mono" href={linkToJob(job.queue, job.id)}>{job.id}</a>
    {job.queue !== from && <span class="muted">{` in ${job.queue}`}</span>}
  </span>
)

const Children = ({ activity, queue }: { readonly activity: Activity; readonly queue: string }): VNode => (
  <div class="jobs-wide">
    <dt>Children: {count(activity.completed)} of {count(activity.childCount)} done</dt>
    <dd>
      <ul class="jobs-children" tabIndex={0} aria-label="Children">
        {activity.children.map((child, i) => {
          const { color = "muted", title = "Removed" } = states.find(({ state }) => state === child.state) ?? {}
          return (
            <li key={i}>
              <span class={color}>{title}</span> <Link from={queue} job={child} />
            </li>
          )
        })}
      </ul>
      {activity.childCount > activity.children.length &&
        `and ${count(activity.childCount - activity.children.length)} more`}
    </dd>
  </div>
)

const Attempt = ({ error, nowMs }: { readonly error: Activity["errors"][number]; readonly nowMs: number }): VNode => (
  <div class="jobs-wide">
    <dt>
      Attempt {error.attempt} failed <Time atMs={error.atMs} nowMs={nowMs} />
    </dt>
    <dd>
      <pre tabIndex={0} aria-label={`Error of attempt ${error.attempt}`}>{errorLines(error).join("\n")}</pre>
    </dd>
  </div>
)

export const JobActivity = (
  { id, nowMs, queue }: { readonly queue: string; readonly id: string; readonly nowMs: number }
): VNode => {
  const [from, setFrom] = useState<number>()
  const parameters = new URLSearchParams({ queue, id })
  if (from !== undefined) parameters.set("from", String(from))
  const { data: answer, problem } = usePolled<Activity>(`queues/activity?${parameters}`)
  // Keep showing the previous page of steps while the next one loads, so that the paging buttons
  // stay and keep the focus.
  const latest = useRef(answer)
  latest.current = answer ?? latest.current
  const data = latest.current
  return (
    <>
      <ListProblem problem={problem} hasData={data !== undefined} />
      {data !== undefined && (
        <dl class="jobs-facts">
          {data.parent !== null && (
            <Fact name="Parent">
              <Link from={queue} job={data.parent} />
            </Fact>
          )}
          {data.steps.length > 0 && <JobHistory activity={data} nowMs={nowMs} onPage={setFrom} />}
          {data.childCount > 0 && <Children activity={data} queue={queue} />}
          {data.failure !== null && <Text name="Held up by" text={data.failure} />}
          {data.errors.toReversed().map((error, i) => <Attempt key={i} error={error} nowMs={nowMs} />)}
          {data.logs.length > 0 && <Text name="Log" text={data.logs.join("\n")} />}
        </dl>
      )}
    </>
  )
}
