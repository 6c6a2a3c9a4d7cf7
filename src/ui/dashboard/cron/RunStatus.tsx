/** Shows the schedule of a job, and how its runs have ended. */
import type { VNode } from "preact"
import type { RunView, ScheduledJobView } from "../../../server/ui/jobs/Messages.ts"
import { relative, Time } from "../parts/Times.tsx"
import { inWords } from "./ScheduleWords.ts"

const colors = { running: "running", finished: "ok", failed: "fail", interrupted: "warn" }

export const Status = ({ run }: { readonly run: RunView }): VNode => (
  <span class={`badge ${colors[run.status]}`}>{run.status}</span>
)

export const Schedule = (
  { job: { schedule, timeZone } }: { readonly job: Pick<ScheduledJobView, "schedule" | "timeZone"> }
): VNode => {
  const words = inWords(schedule)
  return (
    <>
      {words !== undefined && <div class="jobs-words">{words}</div>}
      <code class={words === undefined ? "" : "muted"}>{schedule}</code> <span class="muted">{timeZone}</span>
    </>
  )
}

/** A run that is overdue by more than this gets a warning, because runs normally start at once. */
const startsWithinMs = 5000

const Due = (
  { job: { dueMs, last }, nowMs }: { readonly job: ScheduledJobView; readonly nowMs: number }
): VNode | null => {
  if (dueMs === null || nowMs - dueMs < startsWithinMs) return null
  const reason = last?.status === "running" ? "waits for the present run" : "has not begun"
  return <div class="warn">The run due {relative(dueMs, nowMs)} {reason}</div>
}

export const NextRun = ({ job, nowMs }: { readonly job: ScheduledJobView; readonly nowMs: number }): VNode => (
  <>
    {job.isPaused
      ? <span class="badge warn">paused</span>
      : job.nextMs === null
      ? <span class="warn">none: no program has this job now</span>
      : <Time atMs={job.nextMs} nowMs={nowMs} />}
    <Due job={job} nowMs={nowMs} />
  </>
)
