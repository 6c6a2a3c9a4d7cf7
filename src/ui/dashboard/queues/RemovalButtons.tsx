/** Empties or deletes a queue. */
import type { VNode } from "preact"
import type { QueueView } from "../../../server/ui/jobs/Messages.ts"
import { counted } from "../../../services/text/Wording.ts"
import { type Actions, ConfirmedButton } from "../parts/Actions.tsx"
import { json, RequestFailed, toFailure } from "../state/Requests.ts"

/**
 * Returns the action that empties or deletes a queue. The server removes jobs in batches, so after
 * an error some may be gone, unless the request was refused at the start.
 */
const remove = (route: "drain" | "delete", body: object) => async (show: (text: string) => void) => {
  show("Deleting jobs…")
  const { count } = await json<{ readonly count: number }>(`queues/${route}`, "POST", body).catch((error: unknown) => {
    const { reason, status, tag } = toFailure(error)
    if (status === 401 || status === 403) throw error
    throw tag === "QueueBusy"
      ? new RequestFailed(status, { message: "a job has begun meanwhile; try again", outcome: "not-applied" })
      : new RequestFailed(status, { message: `some jobs may be deleted, but not all: ${reason}` })
  })
  return `${counted(count, "job")} deleted.`
}

export const RemovalButtons = ({ actions, queue }: { readonly queue: QueueView; readonly actions: Actions }): VNode => {
  const { delayed, name, running, waiting } = queue
  return (
    <>
      <ConfirmedButton
        actions={actions}
        class="danger"
        disabled={waiting + delayed === 0}
        text="Empty the queue"
        title={`Empty the queue ${name}?`}
        action={`Delete ${counted(waiting + delayed, "job")}`}
        change={remove("drain", { queue: name })}
      >
        Its waiting and delayed jobs will not run, nor will those that wait in a step. Running, failed and done jobs
        stay.
      </ConfirmedButton>
      <ConfirmedButton
        actions={actions}
        class="danger"
        text="Delete the queue"
        title={`Delete the queue ${name}?`}
        action="Delete everything"
        change={remove("delete", { queue: name, force: running > 0 })}
      >
        All its jobs, results and logs are lost.
        {running > 0 && " Running jobs are deleted, too, and their workers stop them."}
      </ConfirmedButton>
    </>
  )
}
