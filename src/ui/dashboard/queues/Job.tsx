/** One job of a queue: a summary line that expands to show its payload, error and result. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import type { QueuedJobView } from "../../../server/ui/jobs/Messages.ts"
import { counted } from "../../../services/text/Wording.ts"
import { ActionButton, type Actions, ConfirmedButton } from "../parts/Actions.tsx"
import { Time } from "../parts/Times.tsx"
import { useChanges } from "../state/AllowChanges.ts"
import { json, toFailure } from "../state/Requests.ts"
import { JobActivity } from "./JobActivity.tsx"
import { JobFacts, Worker } from "./JobFacts.tsx"
import { hasOnlyId } from "./States.ts"

/** The properties that all jobs of a page share. */
export interface PageProps {
  readonly queue: string
  readonly nowMs: number
  readonly actions: Actions
  readonly onCopy: (job: QueuedJobView) => void
}

interface JobProps extends PageProps {
  readonly job: QueuedJobView
  readonly isOpen?: boolean
}

export const requestJob = (queue: string, id: string): Promise<QueuedJobView> =>
  json<QueuedJobView>(`queues/job?${new URLSearchParams({ queue, id })}`)

const Buttons = ({ actions, job, onCopy, queue }: JobProps): VNode | null => {
  const { id, state } = job
  // Hide the buttons while changes are not allowed. The hint above the list says how to allow them.
  if (!useChanges().isEnabled) return null
  const change = (action: "retry" | "restart" | "remove", text: string) => async () => {
    await json(`queues/${action}`, "POST", { queue, id })
    return text
  }
  const copy = async () => {
    onCopy(job.isCut ? await requestJob(queue, id) : job)
    return ""
  }
  const retry = state === "delayed" ? "Run now" : state === "completed" ? "Run again" : "Retry"
  return (
    <div class="actions jobs-buttons">
      {/* No "Run now" for a job that is suspended in a step, because it would only wait again. */}
      {state !== "waiting" && state !== "running" && !hasOnlyId(job) &&
        !(state === "delayed" && job.terms?.suspended) && (
        <ActionButton
          actions={actions}
          label={`${retry}: ${id}`}
          onClick={() => actions.run(change("retry", `The job ${id} waits for a worker.`))}
        >
          {retry}
        </ActionButton>
      )}
      {(state === "failed" || job.stuck || (state === "completed" && !hasOnlyId(job))) && (
        <ConfirmedButton
          actions={actions}
          text="Restart"
          label={`Restart ${id}`}
          title={`Start the job ${id} anew?`}
          action="Restart the job"
          change={change("restart", `The job ${id} starts anew.`)}
        >
          Its history, messages and log are lost. All steps run again, also those that have had an effect.
        </ConfirmedButton>
      )}
      {/* No "Copy" for a parent job, because the copy would run without its children. */}
      {!hasOnlyId(job) && !job.terms?.children && (
        <ActionButton
          actions={actions}
          label={`Copy ${id}`}
          onClick={() => actions.run(copy)}
        >
          Copy
        </ActionButton>
      )}
      {state !== "running" && (
        <ConfirmedButton
          actions={actions}
          class="danger"
          text="Delete"
          label={`Delete ${id}`}
          title={`Delete the job ${id}?`}
          action="Delete the job"
          change={change("remove", `The job ${id} is deleted.`)}
        >
          {state === "waiting" || state === "delayed" ? "It will not run." : "Its record is lost."}
        </ConfirmedButton>
      )}
    </div>
  )
}

export const Job = (props: JobProps): VNode => {
  const { job, nowMs, queue } = props
  const [isOpen, setOpen] = useState(props.isOpen === true)
  const { children = 0, suspended } = job.terms ?? {}
  const [whole, setWhole] = useState<QueuedJobView>()
  const [problem, setProblem] = useState<string>()
  // The list leaves out long payloads, so load the whole job when it is first opened.
  const loadOnce = () => {
    if (!job.isCut || whole !== undefined) return
    void requestJob(queue, job.id).then(setWhole, (error) => setProblem(toFailure(error).message))
  }
  return (
    <li>
      <details
        open={isOpen}
        onToggle={({ currentTarget }) => {
          setOpen(currentTarget.open)
          if (currentTarget.open) loadOnce()
        }}
      >
        <summary>
          <span class="mono jobs-id">{job.id}</span>
          <span class="jobs-preview">
            <span class="mono muted">{job.payload ?? (hasOnlyId(job) ? "" : "long payload")}</span>
            {children > 0 && <span class="muted">{counted(children, "child", "children")}</span>}
            {job.state === "delayed" && suspended && <span class="muted">waits {suspended}</span>}
            {job.error !== null && <span class="fail">{job.error.split("\n", 1)[0]}</span>}
          </span>
          <span class="jobs-when">
            {job.atMs !== null && <Time atMs={job.atMs} nowMs={nowMs} />}
            {job.state === "running" && <Worker worker={job.worker} />}
          </span>
        </summary>
        {problem !== undefined && <p class="notice">The payload can’t be read: {problem}</p>}
        <JobFacts
          job={whole === undefined ? job : { ...job, payload: whole.payload, result: whole.result }}
          nowMs={nowMs}
        />
        {isOpen && <JobActivity key={job.id} queue={queue} id={job.id} nowMs={nowMs} />}
      </details>
      <Buttons {...props} />
    </li>
  )
}
