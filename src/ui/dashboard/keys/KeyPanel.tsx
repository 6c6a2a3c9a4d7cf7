/** The selected key or prefix: its value, history and changes. */
import type { VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import { counted } from "../../../services/text/Wording.ts"
import { WhyDisabled } from "../rights/Rights.tsx"
import { useChanges } from "../state/AllowChanges.ts"
import { type Key, ownerOf, toText } from "../state/KeyNames.ts"
import { KeyDeletion, PrefixDeletion } from "./Deletion.tsx"
import { Details } from "./Details.tsx"
import { begin, type Draft, drafts, listenToDrafts, setDraft } from "./Drafts.ts"
import { Editor } from "./Editor.tsx"
import { HistoryView } from "./HistoryView.tsx"
import type { KeyBrowser } from "./KeyBrowser.ts"
import { KeyText, useMark } from "./KeyText.tsx"
import { type Current, useStored } from "./Stored.ts"
import type { KeyAt } from "./StoreRequests.ts"
import { CopyButton, Value } from "./Value.tsx"

const hint = "Tick “Allow changes” at the top first."

interface Props {
  readonly browser: KeyBrowser
  readonly keyName: Key
}

const Heading = ({ current, keyName }: { readonly keyName: Key; readonly current: Current }): VNode => {
  const isMarked = useMark(current.changedMs)
  const text = toText(keyName)
  const owner = ownerOf(keyName)
  return (
    <>
      <div class="key-heading">
        <h2 class={`mono key-name ${isMarked ? "marked" : ""}`}>
          <KeyText path={keyName} />
        </h2>
        {text !== undefined && <CopyButton text={text}>Copy name</CopyButton>}
      </div>
      <p class="hidden-label" role="status">{isMarked ? "This key has changed." : ""}</p>
      {owner !== undefined && (
        <p class="notice">This belongs to Titan’s {owner}. A change here can break programs that use them.</p>
      )}
      {current.problem !== undefined && <p class="notice fail" role="alert">Not read: {current.problem}</p>}
    </>
  )
}

/**
 * Returns the draft of a key, and its setter. The draft is stored in `Drafts.ts`, so it outlives
 * this component. The hook renders again when other code changes the draft.
 */
const useDraft = (key: Key): readonly [Draft | undefined, (draft: Draft | undefined) => void] => {
  const [, update] = useState(0)
  useEffect(() => listenToDrafts(() => update((count) => count + 1)), [])
  return [drafts.get(key), (draft) => setDraft(key, draft)]
}

interface ValueProps {
  readonly at: KeyAt
  readonly keyName: Key
}

/** The value with the buttons that change it. */
const ShownValue = ({ at, hasFocus, keyName, onEdit }: ValueProps & {
  /** True if the editor has just closed. The "Edit" button then gets the keyboard focus. */
  readonly hasFocus: boolean
  readonly onEdit: () => void
}): VNode => {
  const { isEnabled } = useChanges()
  const [isDeleting, setDeleting] = useState(false)
  const edit = useRef<HTMLButtonElement>(null)
  useEffect(() => {
    if (hasFocus) edit.current?.focus()
  }, [])
  const { stored } = at
  const isMissing = stored === undefined
  useEffect(() => {
    // When the key is deleted, the "Delete" button disappears and loses the focus. Move the focus
    // to the button "Create this key".
    if (isMissing && document.activeElement === document.body) edit.current?.focus()
  }, [isMissing])
  return (
    <>
      {stored !== undefined && <Value keyName={keyName} value={stored.value} />}
      <div class="actions">
        <button ref={edit} type="button" disabled={!isEnabled} onClick={onEdit}>
          {stored === undefined ? "Create this key" : "Edit"}
        </button>
        {stored !== undefined && (
          <button
            type="button"
            class="danger"
            disabled={!isEnabled}
            onClick={() => setDeleting(true)}
          >
            Delete
          </button>
        )}
        <WhyDisabled hint={hint} />
      </div>
      {isDeleting && stored !== undefined && (
        <KeyDeletion
          keyName={keyName}
          stored={stored}
          onClose={() => setDeleting(false)}
        />
      )}
    </>
  )
}

const StoredValue = ({ at, keyName }: ValueProps): VNode => {
  const { isEnabled } = useChanges()
  const [draft, change] = useDraft(keyName)
  // `wasEdited` gives the focus to the "Edit" button when the editor closes. It starts as true if
  // the editor is open from the beginning, as it is for a new key.
  const [wasEdited, setEdited] = useState(draft !== undefined)
  const [hasHistory, showHistory] = useState(false)
  const { stored } = at
  const edit = (value?: Uint8Array<ArrayBuffer>) => {
    setEdited(true)
    change(begin(stored, value))
  }
  return (
    <>
      {stored === undefined ? <p class="muted">There is no key with this name.</p> : <Details stored={stored} />}
      {draft === undefined
        ? <ShownValue at={at} keyName={keyName} hasFocus={wasEdited} onEdit={() => edit()} />
        : (
          <Editor
            keyName={keyName}
            draft={draft}
            stored={stored}
            isAllowed={isEnabled}
            onDraft={change}
          />
        )}
      <details open={hasHistory} onToggle={({ currentTarget }) => showHistory(currentTarget.open)}>
        <summary>History</summary>
        {hasHistory && (
          <HistoryView
            keyName={keyName}
            at={at}
            onRestore={isEnabled && draft?.isChanged !== true ? edit : undefined}
          />
        )}
      </details>
    </>
  )
}

const PrefixActions = ({ browser, keyName: prefix }: Props): VNode => {
  const changes = useChanges()
  const count = browser.listings.get(prefix)?.count
  const [isDeleting, setDeleting] = useState(false)
  return (
    <div class="actions">
      <span>{count === undefined ? "All keys" : counted(count, "key")} with this prefix</span>
      <button
        type="button"
        class="danger"
        disabled={!changes.isEnabled || count === 0}
        onClick={() => setDeleting(true)}
      >
        Delete them…
      </button>
      <WhyDisabled hint={hint} />
      {isDeleting && <PrefixDeletion prefix={prefix} onClose={() => setDeleting(false)} />}
    </div>
  )
}

export const KeyPanel = ({ browser, keyName }: Props): VNode => {
  const current = useStored(browser, keyName)
  const { at } = current
  const isPrefix = keyName.endsWith("/")
  return (
    <>
      <Heading current={current} keyName={keyName} />
      {isPrefix && <PrefixActions browser={browser} keyName={keyName} />}
      {at === undefined
        ? current.problem === undefined && <p class="muted">Loading…</p>
        : (at.stored !== undefined || !isPrefix || drafts.has(keyName)) && (
          <StoredValue key={keyName} at={at} keyName={keyName} />
        )}
    </>
  )
}
