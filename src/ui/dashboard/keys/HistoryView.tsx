/** The earlier versions of a key, and how each differs from another one. */
import type { VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import { counted } from "../../../services/text/Wording.ts"
import type { Key } from "../state/KeyNames.ts"
import { Comparison } from "./Comparison.tsx"
import { historyOf, type PastChange } from "./History.ts"
import { type KeyAt, messageOf, readKey, type StoredKey } from "./StoreRequests.ts"

const changesPerPage = 20

interface Loaded {
  readonly changes: ReadonlyArray<PastChange>
  readonly isComplete: boolean
  readonly problem?: string
}

/** Reads the history of a key page by page, and again when the key has changed. */
const useHistory = (key: Key, { revision, stored }: KeyAt): readonly [Loaded | undefined, more: () => void] => {
  const [loaded, set] = useState<Loaded>()
  const source = useRef<AsyncGenerator<PastChange>>(undefined)
  const reading = useRef<AsyncGenerator<PastChange>>(undefined)
  const read = async (from: AsyncGenerator<PastChange>, before: ReadonlyArray<PastChange>) => {
    // Ignore a second request for more changes while the first is pending. Both would read from the
    // same iterator, and each would get only some of the next changes.
    if (reading.current === from) return
    reading.current = from
    const changes = [...before]
    let isComplete = false
    try {
      while (!isComplete && changes.length < before.length + changesPerPage) {
        const next = await from.next()
        isComplete = next.done === true
        if (next.done !== true) changes.push(next.value)
      }
      if (source.current === from) set({ changes, isComplete })
    } catch (error) {
      if (source.current === from) set({ changes, isComplete: true, problem: messageOf(error) })
    }
    if (reading.current === from) reading.current = undefined
  }
  useEffect(() => {
    source.current = historyOf(key, revision)
    void read(source.current, [])
    return () => void (source.current = undefined)
  }, [key, stored?.revision])
  return [loaded, () => source.current !== undefined && void read(source.current, loaded?.changes ?? [])]
}

const titleOf = (change: PastChange | undefined): string =>
  change === undefined ? "Not in history" : change.type === "delete" ? "Deleted" : `Version ${change.version.version}`

const valueAt = async (key: Key, change: PastChange | undefined): Promise<StoredKey | undefined> =>
  change?.type === "put" ? (await readKey(key, change.revision)).stored : undefined

interface DifferenceProps {
  readonly keyName: Key
  readonly change: PastChange
  /** The key's change before `change`. `undefined` if there is none, or it is not loaded. */
  readonly previous: PastChange | undefined
  readonly present: StoredKey | undefined
  /**
   * Opens an earlier value in the editor. `undefined` if changes are not allowed, or if that would
   * discard unsaved text.
   */
  readonly onRestore: ((value: Uint8Array<ArrayBuffer>) => void) | undefined
}

const Difference = ({ change, keyName, onRestore, present, previous }: DifferenceProps): VNode => {
  const [isPresent, setPresent] = useState(false)
  const [values, setValues] = useState<readonly [StoredKey | undefined, StoredKey | undefined]>()
  const [problem, setProblem] = useState<string>()
  useEffect(() => {
    let isOpen = true
    Promise.all([valueAt(keyName, previous), valueAt(keyName, change)]).then(
      (read) => isOpen && setValues(read),
      (error: unknown) => isOpen && setProblem(messageOf(error))
    )
    return () => void (isOpen = false)
  }, [change.revision, previous?.revision])
  if (problem !== undefined) return <p class="fail" role="alert">{problem}</p>
  if (values === undefined) return <p class="muted">Loading…</p>
  const [before, value] = values
  const [left, right] = isPresent ? [value, present] : [before, value]
  const titles = isPresent
    ? [titleOf(change), present === undefined ? "Now: deleted" : "Now"] as const
    : [titleOf(previous), titleOf(change)] as const
  return (
    <>
      <div class="actions">
        <label>
          Compare with{" "}
          <select
            value={String(isPresent)}
            onChange={({ currentTarget }) => setPresent(currentTarget.value === "true")}
          >
            <option value="false">the version before</option>
            <option value="true">the present value</option>
          </select>
        </label>
        {value !== undefined && value.revision !== present?.revision && (
          <button
            type="button"
            disabled={onRestore === undefined}
            onClick={() => onRestore?.(value.value)}
          >
            Edit this version
          </button>
        )}
      </div>
      {left === undefined && right === undefined
        ? <p class="muted">Neither has a value.</p>
        : <Comparison before={left?.value} after={right?.value} titles={titles} />}
    </>
  )
}

/**
 * Shortens a long revision to its last digits. A cluster's revisions start at a large number, so
 * their leading digits rarely differ.
 */
const shortRevision = (revision: number): string => {
  const digits = String(revision)
  return digits.length > 8 ? `…${digits.slice(-6)}` : digits
}

/** Returns the note below the list, which says whether and why older changes are missing. */
const ending = (last: PastChange | undefined): string => {
  if (last === undefined) return "History has no changes of this key."
  const missing = last.type === "put" ? last.version.version - 1 : 0
  if (missing === 0) return "The servers delete the oldest changes when history is full."
  const versions = counted(missing, "earlier version is", "earlier versions are")
  return `${versions} no longer in history, because it was compacted.`
}

interface Props {
  readonly keyName: Key
  readonly at: KeyAt
  readonly onRestore: DifferenceProps["onRestore"]
}

export const HistoryView = ({ at, keyName, onRestore }: Props): VNode => {
  const [loaded, more] = useHistory(keyName, at)
  const [open, setOpen] = useState<number>()
  if (loaded === undefined) return <p class="muted">Loading…</p>
  const { changes, isComplete, problem } = loaded
  return (
    <>
      <ol class="key-history">
        {changes.map((change, i) => {
          const isOpen = change.revision === open
          return (
            <li key={change.revision}>
              <button
                type="button"
                aria-expanded={isOpen}
                onClick={() => setOpen(isOpen ? undefined : change.revision)}
              >
                <span aria-hidden="true">{isOpen ? "▾" : "▸"}</span> {titleOf(change)}
                {change.revision === at.stored?.revision && <span class="badge">now</span>}
                <span class="muted" title={`Revision ${change.revision}`}>
                  revision {shortRevision(change.revision)}
                </span>
              </button>
              {isOpen && (
                <Difference
                  keyName={keyName}
                  change={change}
                  previous={changes[i + 1]}
                  present={at.stored}
                  onRestore={onRestore}
                />
              )}
            </li>
          )
        })}
      </ol>
      {problem !== undefined && <p class="fail" role="alert">The history is incomplete: {problem}</p>}
      {isComplete
        ? problem === undefined && <p class="muted">{ending(changes.at(-1))}</p>
        : <button type="button" onClick={more}>Show earlier versions</button>}
    </>
  )
}
