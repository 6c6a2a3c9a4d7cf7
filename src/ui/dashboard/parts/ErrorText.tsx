/** An error: its first line, and all of it on request. */
import type { VNode } from "preact"

export const ErrorText = ({ text }: { readonly text: string }): VNode => {
  const [first = "", ...more] = text.trimEnd().split("\n")
  return more.length === 0
    ? <span class="fail jobs-line">{first}</span>
    : (
      <details class="jobs-error">
        <summary class="fail">{first}</summary>
        <pre>{text}</pre>
      </details>
    )
}
