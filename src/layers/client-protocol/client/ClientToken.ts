/** Reads the token of a client. */
import * as Redacted from "effect/Redacted"

/**
 * Only the copy of Effect that has hidden a value can show it, and `titan-raft/promise` has a copy
 * of its own. The second function loads the program's copy.
 */
const copies: ReadonlyArray<() => Pick<typeof Redacted, "value">> = [
  () => ({ value: Redacted.value }),
  () => process.getBuiltinModule("node:module").createRequire(`${import.meta.dirname}/`)("effect/Redacted")
]

/** Returns the text of a token, without the line break that a token from a file often ends with. */
export const read = (
  token: string | Redacted.Redacted | undefined
): { readonly text: string | undefined } | { readonly problem: string } => {
  if (token === undefined || typeof token === "string") return { text: token?.trim() }
  if (!Redacted.isRedacted(token)) return { problem: "token must be text, or a Redacted with text" }
  for (const copy of copies) {
    try {
      return { text: copy().value(token).trim() }
    } catch {
      // This copy is not installed, or doesn't know the value.
    }
  }
  return {
    problem: "token: this Redacted has no text that Titan can read, for example because the program is bundled with "
      + "another copy of Effect; pass Redacted.value(token) instead"
  }
}
