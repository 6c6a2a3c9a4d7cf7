/** The dialogs that ask for confirmation before a key, or all keys with a prefix, are deleted. */
import type { ComponentChildren, VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import { counted } from "../../../services/text/Wording.ts"
import { type Key, ownerOf } from "../state/KeyNames.ts"
import { RequestFailed } from "../state/Requests.ts"
import { KeyText } from "./KeyText.tsx"
import { pause } from "./Saving.ts"
import { countKeys, deleteKey, deletePrefix, messageOf, readKey, type StoredKey } from "./StoreRequests.ts"
import { write } from "./Writes.ts"

interface DialogProps {
  readonly title: string
  readonly action: string
  readonly problem: string | undefined
  readonly isBusy: boolean
  readonly children: ComponentChildren
  readonly onConfirm: () => void
  readonly onClose: () => void
}

const Dialog = ({ action, children, isBusy, onClose, onConfirm, problem, title }: DialogProps): VNode => {
  const element = useRef<HTMLDialogElement>(null)
  useEffect(() => element.current?.showModal(), [])
  return (
    <dialog ref={element} aria-label={title} onClose={onClose}>
      <div class="fields">
        <h2>{title}</h2>
        {children}
        <div aria-live="assertive">{problem !== undefined && <p class="notice fail">{problem}</p>}</div>
        <div class="actions">
          <button type="button" class="danger" disabled={isBusy} onClick={onConfirm}>
            {isBusy ? "Deleting…" : action}
          </button>
          <button type="button" autofocus onClick={() => element.current?.close()}>Cancel</button>
        </div>
      </div>
    </dialog>
  )
}

const OwnRecordWarning = ({ path }: { readonly path: Key }): VNode | null => {
  const owner = ownerOf(path)
  return owner === undefined
    ? null
    : <p class="notice">Titan’s {owner} use this. Programs that rely on them may fail.</p>
}

interface KeyProps {
  readonly keyName: Key
  readonly stored: StoredKey
  readonly onClose: () => void
}

export const KeyDeletion = ({ keyName, onClose, stored }: KeyProps): VNode => {
  // Delete only the version that was shown when the dialog opened, not one that arrives later.
  const [seen, setSeen] = useState(stored)
  const [problem, setProblem] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  const confirm = async () => {
    setBusy(true)
    const outcome = await write({
      seen,
      wanted: undefined,
      send: () => deleteKey(keyName, seen),
      read: async () => (await readKey(keyName)).stored,
      onUnknown: () => setProblem("No server has confirmed the deletion yet, so its outcome is unknown. Checking…"),
      pause
    })
    setBusy(false)
    if (outcome._tag === "Written" || (outcome._tag === "Conflict" && outcome.stored === undefined)) return onClose()
    if (outcome._tag === "Conflict" && outcome.stored !== undefined) setSeen(outcome.stored)
    setProblem(
      outcome._tag === "Conflict"
        ? "Another client has just changed the key, so it was not deleted. Cancel to see its new value."
        : outcome._tag === "Refused"
        ? `Not deleted: ${outcome.message}`
        : "The answer was lost, and the key still exists. Delete it again."
    )
  }
  return (
    <Dialog
      title="Delete this key?"
      action="Delete"
      problem={problem}
      isBusy={isBusy}
      onConfirm={() => void confirm()}
      onClose={onClose}
    >
      <p class="mono key-name">
        <KeyText path={keyName} />
      </p>
      <OwnRecordWarning path={keyName} />
    </Dialog>
  )
}

interface Counted {
  readonly count: number
  readonly revision: number
}

const failed = (error: unknown): string =>
  error instanceof RequestFailed && error.outcome === "unknown"
    ? "No server has confirmed the deletion, so its outcome is unknown. It may still happen, even if the keys are counted above."
    : `Not deleted: ${error instanceof RequestFailed ? error.reason : messageOf(error)}`

export const PrefixDeletion = ({ onClose, prefix }: { readonly prefix: Key; readonly onClose: () => void }): VNode => {
  const [found, setFound] = useState<Counted>()
  const [problem, setProblem] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  const [hasChanged, setChanged] = useState(false)
  const count = () => countKeys(prefix).then(setFound, (error: unknown) => setProblem(messageOf(error)))
  useEffect(() => void count(), [])
  const confirm = async () => {
    setBusy(true)
    try {
      const deleted = await deletePrefix(prefix, hasChanged ? undefined : found?.revision)
      if (deleted !== undefined) return onClose()
      setChanged(true)
      setProblem(
        "Nothing was deleted, because some of these keys have just changed. Delete them, including later changes?"
      )
      await count()
    } catch (error) {
      setProblem(failed(error))
      await count()
    } finally {
      setBusy(false)
    }
  }
  const number = found === undefined ? "…" : counted(found.count, "key")
  return (
    <Dialog
      title={`Delete ${number}?`}
      action={`Delete ${number}`}
      problem={problem}
      isBusy={isBusy || found === undefined || found.count === 0}
      onConfirm={() => void confirm()}
      onClose={onClose}
    >
      <p>All keys that begin with</p>
      <p class="mono key-name">
        <KeyText path={prefix} />
      </p>
      <OwnRecordWarning path={prefix} />
    </Dialog>
  )
}
