/** A command that the user can copy. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"

export const Command = ({ text }: { readonly text: string }): VNode => {
  const [isCopied, setCopied] = useState(false)
  // Browsers offer the clipboard only to pages from localhost or over HTTPS.
  const clipboard: Clipboard | undefined = navigator.clipboard
  const copy = () => void clipboard.writeText(text).then(() => setCopied(true), () => undefined)
  return (
    <div class="command">
      <code>{text}</code>
      {clipboard === undefined ? null : (
        <button type="button" onClick={copy}>
          {isCopied ? "Copied" : "Copy"}
          <span class="hidden-label">the command</span>
        </button>
      )}
    </div>
  )
}
