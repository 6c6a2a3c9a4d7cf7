/**
 * Buttons that act on all delayed or all failed jobs of a queue. The server changes one batch of
 * jobs per request, so a button may send several requests.
 */
import type { VNode } from "preact"
import type { JobState } from "../../../features/queue/JobQueue.ts"
import { refusalsInWords } from "../../../features/queue/model/JobStepWords.ts"
import type { JobsChanged, QueueView } from "../../../server/ui/jobs/Messages.ts"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import { counted } from "../../../services/text/Wording.ts"
import { count } from "../overview/Numbers.ts"
import { ActionButton, type Actions, ConfirmedButton } from "../parts/Actions.tsx"
import { json, RequestFailed, toFailure } from "../state/Requests.ts"

/**
 * Returns the error to show if a batch fails after earlier batches have succeeded. Its message
 * begins with `changed`, such as "200 jobs retried", so that the page doesn't claim that nothing
 * was changed.
 */
const afterSteps = (error: unknown, changed: string): RequestFailed => {
  const { message, outcome, status, tag } = toFailure(error)
  return new RequestFailed(status, {
    _tag: tag,
    message: `${changed}, but not the others: ${withoutOutcome(message)}`,
    ...(outcome === "unknown" ? { outcome } : {})
  })
}

/** Sends requests until all jobs are changed, and returns the sentence for the result. */
const inSteps = (queue: string, route: string, done: string) => async (show: (text: string) => void) => {
  let sum = 0
  let refused = 0
  for (let upTo: string | null | undefined; upTo !== null;) {
    const body = { queue, ...(upTo === undefined ? {} : { upTo }) }
    const step = await json<JobsChanged>(`queues/${route}`, "POST", body).catch((error: unknown) => {
      throw sum === 0 ? error : afterSteps(error, `${counted(sum, "job")} ${done}`)
    })
    sum += step.count
    refused = step.refused ?? 0
    upTo = step.upTo
    if (upTo !== null) show(`${counted(sum, "job")} ${done} so far…`)
  }
  return `${counted(sum, "job")} ${done}.${refused === 0 ? "" : ` ${refusalsInWords(refused)}.`}`
}

export const AllButtons = ({ actions, queue, state }: {
  readonly queue: QueueView
  readonly state: JobState
  readonly actions: Actions
}): VNode | null => {
  const { name, [state]: number } = queue
  if (number === 0) return null
  if (state === "delayed") {
    return (
      <ConfirmedButton
        actions={actions}
        text={`Run all ${count(number)} now`}
        title={`Run all delayed jobs of ${name} now?`}
        action={`Run ${counted(number, "job")} now`}
        change={inSteps(name, "retry-delayed", "moved to Waiting")}
      >
        Their delays are lost, and so are the pauses before further attempts.
      </ConfirmedButton>
    )
  }
  return state !== "failed" ? null : (
    <div class="actions">
      <ActionButton actions={actions} onClick={() => actions.run(inSteps(name, "retry-failed", "retried"))}>
        Retry all {count(number)}
      </ActionButton>
      <ConfirmedButton
        actions={actions}
        class="danger"
        text={`Delete all ${count(number)}`}
        title={`Delete all failed jobs of ${name}?`}
        action={`Delete ${counted(number, "job")}`}
        change={inSteps(name, "remove-failed", "deleted")}
      >
        Their payloads and errors are lost.
      </ConfirmedButton>
    </div>
  )
}
