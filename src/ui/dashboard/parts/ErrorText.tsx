/** Shows the first line of an error. The user can expand it to see the whole text. */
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
