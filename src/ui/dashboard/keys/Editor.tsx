/** The editor for a key's value. Saving never overwrites a change that the user hasn't seen. */
import type { VNode } from "preact"
import { useEffect, useRef } from "preact/hooks"
import { byteSize } from "../../../services/text/Wording.ts"
import { WhyDisabled } from "../rights/Rights.tsx"
import type { Key } from "../state/KeyNames.ts"
import { Comparison } from "./Comparison.tsx"
import { begin, bytesOf, type Draft, isBusy, type State } from "./Drafts.ts"
import { save } from "./Saving.ts"
import type { StoredKey } from "./StoreRequests.ts"

interface Props {
  readonly keyName: Key
  readonly draft: Draft
  /** The key as it is now. */
  readonly stored: StoredKey | undefined
  readonly isAllowed: boolean
  readonly onDraft: (draft: Draft | undefined) => void
}

const Status = ({ state }: { readonly state: State }): VNode | null => {
  switch (state._tag) {
    case "Unknown":
      return <p class="notice">No server has confirmed the change yet, so it may or may not be saved. Checking…</p>
    case "Missing":
      return (
        <p class="notice">
          The answer was lost, and the change is not saved so far. Save it again; it can’t be applied twice.
        </p>
      )
    case "Refused":
      return <p class="notice fail">Not saved: {state.message}</p>
    default:
      return null
  }
}

/**
 * Shows the stored value beside the draft after another client has changed the key. The user can
 * overwrite that change or discard the draft.
 */
const Conflict = ({ draft, onDraft, onOverwrite, stored }: {
  readonly draft: Draft
  readonly stored: StoredKey | undefined
  readonly onDraft: Props["onDraft"]
  readonly onOverwrite: (() => void) | undefined
}): VNode => (
  <section class="key-conflict" aria-label="Conflict">
    <p class="notice" role="alert">
      {stored === undefined
        ? "Another client has deleted this key since you began to edit it."
        : draft.seen === undefined
        ? "Another client has created this key in the meantime."
        : "Another client has changed this key since you began to edit it."} Your text is not saved.
    </p>
    <Comparison
      before={stored?.value}
      after={bytesOf(draft)}
      titles={[stored === undefined ? "Deleted" : "Stored now", "Your text"]}
    />
    <div class="actions">
      <button type="button" class="danger" disabled={onOverwrite === undefined} onClick={onOverwrite}>
        {stored === undefined ? "Create it again with my text" : "Replace it with my text"}
      </button>
      <button type="button" onClick={() => onDraft(undefined)}>Discard my text</button>
    </div>
  </section>
)

const FileInput = ({ draft, onDraft }: Pick<Props, "draft" | "onDraft">): VNode => {
  const choose = async (file: File | undefined) => {
    if (file === undefined) return
    onDraft({ ...draft, isChanged: true, file: { name: file.name, bytes: new Uint8Array(await file.arrayBuffer()) } })
  }
  return (
    <label class="file">
      Use a file instead
      <input
        type="file"
        disabled={isBusy(draft)}
        onChange={({ currentTarget }) => void choose(currentTarget.files?.[0])}
      />
    </label>
  )
}

const Content = ({ draft, onDraft }: Pick<Props, "draft" | "onDraft">): VNode => {
  const { file, isHex, isLong, text } = draft
  const area = useRef<HTMLTextAreaElement>(null)
  useEffect(() => area.current?.focus(), [])
  if (file !== undefined) return <p>The new value is {file.name}, {byteSize(file.bytes.length)}.</p>
  if (isLong) return <p class="muted">This value is too long for an editor. Replace it with a file.</p>
  const isInvalid = bytesOf(draft) === undefined
  return (
    <label>
      {isHex ? "Value in hex" : "Value"}
      <textarea
        ref={area}
        class="mono"
        rows={12}
        spellcheck={false}
        readOnly={isBusy(draft)}
        dir={isHex ? "ltr" : "auto"}
        aria-invalid={isInvalid}
        value={text}
        onInput={({ currentTarget }) => onDraft({ ...draft, isChanged: true, text: currentTarget.value })}
      />
      {isInvalid && <span class="fail">Write two digits from 0 to f for each byte.</span>}
    </label>
  )
}

export const Editor = ({ draft, isAllowed, keyName, onDraft, stored }: Props): VNode => {
  const { state } = draft
  const isSaving = isBusy(draft)
  // `stored` is updated by a watch, which can lag. If a save has reported a conflict that `stored`
  // doesn't show yet, use the newer value from the save's answer.
  const isBehind = state._tag === "Conflict" && stored?.revision === draft.seen?.revision
  const now = isBehind ? state.stored : stored
  const isConflict = !isSaving && now?.revision !== draft.seen?.revision
  useEffect(() => {
    // The key has changed elsewhere, but the user has typed nothing yet, so just load the new
    // value.
    if (isConflict && !draft.isChanged) onDraft(begin(now))
  }, [isConflict, now?.revision])
  return (
    <form
      class="fields editor"
      onSubmit={(event) => {
        event.preventDefault()
        void save(keyName, draft)
      }}
    >
      <Content draft={draft} onDraft={onDraft} />
      <FileInput draft={draft} onDraft={onDraft} />
      <div aria-live="polite">
        <Status state={state} />
      </div>
      {isConflict && draft.isChanged
        ? (
          <Conflict
            draft={draft}
            stored={now}
            onDraft={onDraft}
            onOverwrite={isAllowed ? () => void save(keyName, { ...draft, seen: now }) : undefined}
          />
        )
        : (
          <div class="actions">
            <button class="primary" disabled={!isAllowed || isSaving || bytesOf(draft) === undefined}>
              {isSaving ? "Saving…" : draft.seen === undefined ? "Create" : "Save"}
            </button>
            <button type="button" disabled={isSaving} onClick={() => onDraft(undefined)}>Cancel</button>
          </div>
        )}
      {!isAllowed && <WhyDisabled hint="Tick “Allow changes” at the top to save this." />}
    </form>
  )
}
