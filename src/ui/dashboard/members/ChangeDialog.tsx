/** Previews a change of the cluster's members, and makes the change if the user confirms it. */
import type { ComponentChildren, VNode } from "preact"
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks"
import { useChanges } from "../state/AllowChanges.ts"
import { type RequestFailed, toFailure } from "../state/Requests.ts"
import { doneText, titleOf } from "./ChangeEffects.ts"
import { isInForce, make, type MemberChange } from "./MemberChange.ts"
import { failureText, PreviewText, usePreview } from "./PreviewText.tsx"
import type { Members } from "./useSituation.ts"

export const ChangeDialog = ({ change, children, close, done, situation, title }: {
  /** `undefined` as long as the fields in `children` are not complete. */
  readonly change: MemberChange | undefined
  readonly title: string
  readonly situation: Members
  readonly close: () => void
  readonly done: (text: string) => void
  readonly children?: ComponentChildren
}): VNode => {
  const dialog = useRef<HTMLDialogElement>(null)
  const [failed, setFailed] = useState<{ readonly change: MemberChange; readonly error: RequestFailed }>()
  const [isBusy, setBusy] = useState(false)
  const { enable, isEnabled } = useChanges()
  // Keep showing the checkbox "Allow changes" after the user ticks it, because it has the focus.
  const [wasEnabled] = useState(isEnabled)
  const heading = useId()
  const asked = usePreview(change, situation.members, isBusy)
  useLayoutEffect(() => {
    const element = dialog.current
    element?.showModal()
    // Closing the dialog returns the focus to the button that opened it. This must be a layout
    // effect, because `useEffect` would clean up only after the dialog has left the page.
    return () => element?.close()
  }, [])
  const isMade = failed?.error.outcome === "unknown" && isInForce(failed.change, situation)
  useEffect(() => {
    if (isMade) done(doneText(failed.change, situation))
  }, [isMade])
  const isReady = isEnabled && !isBusy && change !== undefined && asked.state === "possible"
  const confirm = async (event: Event) => {
    event.preventDefault()
    if (!isReady) return
    setBusy(true)
    setFailed(undefined)
    await make(change).then(
      () => done(doneText(change, situation)),
      (error: unknown) => setFailed({ change, error: toFailure(error) })
    )
    setBusy(false)
  }
  return (
    <dialog ref={dialog} onClose={close} aria-labelledby={heading}>
      <form onSubmit={(event) => void confirm(event)}>
        <h2 id={heading}>{title}</h2>
        {children}
        <div class="fields" aria-live="polite">
          {change === undefined ? null : <PreviewText asked={asked} change={change} situation={situation} />}
          {failed === undefined ? null : <p class="notice fail" role="alert">{failureText(failed.error)}</p>}
        </div>
        {wasEnabled ? null : (
          <label class="check">
            <input
              type="checkbox"
              checked={isEnabled}
              onChange={({ currentTarget }) => enable(currentTarget.checked)}
            />
            Allow changes on this page. Without them, you only see the effect.
          </label>
        )}
        <div class="actions">
          <button type="submit" class={change?.kind === "remove" ? "danger" : "primary"} disabled={!isReady}>
            {change === undefined ? title : titleOf(change)}
          </button>
          <button type="button" onClick={close}>Cancel</button>
        </div>
      </form>
    </dialog>
  )
}
