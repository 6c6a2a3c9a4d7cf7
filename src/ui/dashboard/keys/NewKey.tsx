/** Asks for the name of a new key. */
import type { VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import { type Key, ofText, toRoute, toText } from "../state/KeyNames.ts"
import { linkTo } from "../state/Route.ts"
import { permits, tokenLimits } from "../state/TokenRights.ts"
import { begin, drafts, setDraft } from "./Drafts.ts"
import { messageOf, readKey } from "./StoreRequests.ts"

const keyBytesMax = 4096

const problemOf = (text: string): string | undefined => {
  if (text === "") return "Enter a name."
  if (!permits(tokenLimits.get(), "write", { prefix: ofText(text) })) {
    return "Your token may not write this key. The header lists its rights."
  }
  const { length } = ofText(text)
  return length > keyBytesMax ? `This name has ${length} bytes. The limit is ${keyBytesMax}.` : undefined
}

export const NewKey = ({ onClose, prefix }: { readonly prefix: Key; readonly onClose: () => void }): VNode => {
  const [text, setText] = useState(toText(prefix) ?? "")
  const [problem, setProblem] = useState<string>()
  const area = useRef<HTMLTextAreaElement>(null)
  useEffect(() => area.current?.focus(), [])
  const submit = async () => {
    const found = problemOf(text)
    setProblem(found)
    if (found !== undefined) return
    const key = ofText(text)
    try {
      if ((await readKey(key)).stored !== undefined) return setProblem("This key exists already. Select it to edit it.")
    } catch (error) {
      return setProblem(messageOf(error))
    }
    if (!drafts.has(key)) setDraft(key, begin(undefined))
    location.hash = linkTo("keys", toRoute(key))
    onClose()
  }
  return (
    <form
      class="fields new-key"
      onSubmit={(event) => {
        event.preventDefault()
        void submit()
      }}
      onKeyDown={(event) => event.key === "Escape" && onClose()}
    >
      <label>
        Name of the new key
        <textarea
          ref={area}
          class="mono"
          rows={Math.min(6, text.split("\n").length)}
          spellcheck={false}
          dir="auto"
          value={text}
          aria-describedby="new-key-problem"
          onInput={({ currentTarget }) => setText(currentTarget.value)}
          onKeyDown={(event) => {
            // Enter submits the form. Shift+Enter adds a line break, because a key can contain one.
            if (event.key !== "Enter" || event.shiftKey || event.isComposing) return
            event.preventDefault()
            void submit()
          }}
        />
      </label>
      <p id="new-key-problem" class={problem === undefined ? "muted" : "fail"} aria-live="polite">
        {problem ?? (text.includes("\n") ? "The name contains a line break." : "Use / to group keys.")}
      </p>
      <div class="actions">
        <button class="primary">Continue</button>
        <button type="button" onClick={onClose}>Cancel</button>
      </div>
    </form>
  )
}
