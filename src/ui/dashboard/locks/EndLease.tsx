/**
 * The dialog that ends a lease. It lists the locks and keys that would be lost, and asks the user
 * to confirm.
 */
import type { VNode } from "preact"
import { useLayoutEffect, useRef, useState } from "preact/hooks"
import { VisibleText } from "../keys/KeyText.tsx"
import { json, type RequestFailed, toFailure } from "../state/Requests.ts"
import type { Lock } from "./LockIndex.ts"
import { type KeyFields, keyText, ownerIn } from "./LockKeys.ts"
import { effectOn } from "./Words.ts"

const keysMax = 10

const Effects = ({ keys, lease, locks }: {
  readonly keys: ReadonlyArray<KeyFields>
  readonly lease: string
  readonly locks: ReadonlyArray<Lock>
}): VNode => {
  const touched = locks.filter(({ holders, waiters }) =>
    [...holders, ...waiters].some((one) => String(one.lease) === lease)
  )
  const prefixes = new Set(touched.map(({ prefix }) => prefix))
  const others = keys.map(keyText).filter((key) => !prefixes.has(ownerIn(key, lease)?.prefix ?? ""))
  const loses = touched.some(({ holders }) => holders.some((one) => String(one.lease) === lease))
  return (
    <>
      {keys.length === 0
        ? <p>The lease has no keys, so nothing is released.</p>
        : <p>All keys of the lease are deleted:</p>}
      <ul class="effects">
        {touched.slice(0, keysMax).map((lock) => (
          <li key={lock.prefix}>
            <VisibleText text={effectOn(lock, lease)} />
          </li>
        ))}
        {touched.length > keysMax ? <li>{touched.length - keysMax} more locks</li> : null}
        {others.slice(0, keysMax).map((key) => (
          <li key={key}>
            key <VisibleText text={key} />
          </li>
        ))}
        {others.length > keysMax ? <li>{others.length - keysMax} more keys</li> : null}
      </ul>
      {loses
        ? (
          <p class="notice">
            The program may still be working. It notices the loss within about a second if it reaches the cluster. Until
            it has stopped, its work and that of the next holder can overlap.
          </p>
        )
        : null}
    </>
  )
}

const resultText = ({ outcome, reason, tag }: RequestFailed): string => {
  if (tag === "LeaseNotFound") return "The lease has already ended."
  return outcome === "unknown"
    ? `It is unknown whether the lease has ended: ${reason}. You can end it again; that does no harm.`
    : `The lease was not ended: ${reason}`
}

export const EndLease = ({ close, lease, locks }: {
  readonly lease: string
  readonly locks: ReadonlyArray<Lock>
  readonly close: () => void
}): VNode => {
  const dialog = useRef<HTMLDialogElement>(null)
  const [keys, setKeys] = useState<ReadonlyArray<KeyFields>>()
  const [problem, setProblem] = useState<RequestFailed>()
  const [isBusy, setBusy] = useState(false)
  useLayoutEffect(() => {
    const element = dialog.current
    element?.showModal()
    json<{ readonly keys: ReadonlyArray<KeyFields> }>(`v1/leases/${lease}`).then(
      (found) => setKeys(found.keys),
      (error: unknown) => setProblem(toFailure(error))
    )
    // Closing the dialog returns the focus to the button that opened it. This must be a layout
    // effect, because `useEffect` would clean up only after the dialog has left the page.
    return () => element?.close()
  }, [lease])
  const end = async () => {
    setBusy(true)
    setProblem(undefined)
    await json(`v1/leases/${lease}`, "DELETE").then(close, (error: unknown) => setProblem(toFailure(error)))
    setBusy(false)
  }
  const hasEnded = problem?.tag === "LeaseNotFound"
  return (
    <dialog ref={dialog} onClose={close} aria-labelledby="end-lease">
      <div class="fields">
        <h2 id="end-lease">End lease {lease}?</h2>
        {keys === undefined ? null : <Effects keys={keys} lease={lease} locks={locks} />}
        {keys === undefined && problem === undefined ? <p class="muted">Reads the keys of the lease…</p> : null}
        {problem === undefined ? null : <p class="notice fail" role="alert">{resultText(problem)}</p>}
        <div class="actions">
          {hasEnded ?
            null :
            (
              <button type="button" class="danger" disabled={keys === undefined || isBusy} onClick={() => void end()}>
                End the lease
              </button>
            )}
          <button type="button" onClick={close}>{hasEnded ? "Close" : "Cancel"}</button>
        </div>
      </div>
    </dialog>
  )
}
