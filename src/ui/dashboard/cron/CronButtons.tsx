/** The buttons that change a scheduled job. */
import type { VNode } from "preact"
import type { ScheduledJobView } from "../../../server/ui/jobs/Messages.ts"
import { ActionButton, type Actions, ConfirmedButton } from "../parts/Actions.tsx"
import { json } from "../state/Requests.ts"

const texts = {
  run: "runs now, if a program has it and no run lasts.",
  pause: "is paused. It begins no more runs.",
  resume: "goes on.",
  delete: "and its past runs are deleted."
}

export const CronButtons = ({ actions, job: { isPaused, name, programs } }: {
  readonly job: ScheduledJobView
  readonly actions: Actions
}): VNode => {
  const change = (action: keyof typeof texts) => async () => {
    await json(`jobs/${action}`, "POST", { name })
    return `${name} ${texts[action]}`
  }
  const button = (action: keyof typeof texts, text: string) => (
    <ActionButton
      actions={actions}
      label={`${text}: ${name}`}
      onClick={() => actions.run(change(action))}
    >
      {text}
    </ActionButton>
  )
  return (
    <div class="actions jobs-buttons">
      {isPaused ? button("resume", "Resume") : (
        <>
          {button("run", "Run now")}
          {button("pause", "Pause")}
        </>
      )}
      <ConfirmedButton
        actions={actions}
        class="danger"
        text="Delete"
        label={`Delete ${name}`}
        title={`Delete ${name}?`}
        action="Delete the job"
        change={change("delete")}
      >
        This deletes its schedule and its past runs.{" "}
        {programs?.length === 0 ? "" : "Programs that still have the job create it again."}
      </ConfirmedButton>
    </div>
  )
}
