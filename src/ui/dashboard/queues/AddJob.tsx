/** The dialog that adds a job. It stays open after an error, so that nothing typed is lost. */
import type { VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import type { Added } from "../../../features/queue/JobQueue.ts"
import { addRows } from "../../../features/queue/model/JobOptions.ts"
import { type Actions, ResultNotice, useActions } from "../parts/Actions.tsx"
import { json, RequestFailed } from "../state/Requests.ts"
import { type Form, toRequest } from "./JobForm.ts"

export const AddJob = ({ actions, initial, onClose, queue }: {
  readonly queue: string
  readonly initial: Form
  /** Shows the success message on the queue's page, because this dialog has closed by then. */
  readonly actions: Actions
  readonly onClose: () => void
}): VNode => {
  const element = useRef<HTMLDialogElement>(null)
  const [form, setForm] = useState(initial)
  const adding = useActions(() => {})
  useEffect(() => element.current?.showModal(), [])
  const add = async (): Promise<string> => {
    const { id, isNew } = await json<Added>("queues/add", "POST", toRequest(queue, form))
    if (!isNew && form.id) {
      const message = `the queue already has a job with the id ${id}, or its record; choose another id`
      throw new RequestFailed(409, { message, outcome: "not-applied" })
    }
    element.current?.close()
    actions.run(() => Promise.resolve(`The job ${id} is ${isNew ? "added" : "replaced"}.`))
    return ""
  }
  const input = (name: Exclude<keyof Form, "factor">) => ({
    value: form[name] ?? "",
    onInput: ({ currentTarget: { value } }: { readonly currentTarget: { readonly value: string } }) =>
      setForm((before) => ({ ...before, [name]: value }))
  })
  return (
    <dialog ref={element} class="jobs-add" aria-labelledby="add-title" onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault()
          adding.run(add)
        }}
      >
        <h2 id="add-title" class="jobs-name">Add a job to {queue}</h2>
        <label>
          Payload as JSON
          <textarea class="mono" rows={7} required spellcheck={false} autofocus {...input("payload")} />
        </label>
        <div class="jobs-options">
          {addRows.map(({ hint, name }) => (
            <label key={name}>
              <code>{name}</code>
              <input type="text" placeholder={hint} spellcheck={false} {...input(name)} />
            </label>
          ))}
        </div>
        <ResultNotice result={adding.result} />
        <div class="actions">
          <button class="primary" disabled={adding.isBusy}>Add the job</button>
          <button type="button" onClick={() => element.current?.close()}>Cancel</button>
        </div>
      </form>
    </dialog>
  )
}
