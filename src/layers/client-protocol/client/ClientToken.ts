/** Reads the token of a client. */
import * as Redacted from "effect/Redacted"
import * as TextFile from "../../wire/TextFile.ts"

/**
 * The copies of Effect with which to try reading a `Redacted` token: first Titan's, then the
 * application's. A `Redacted` can only be read by the copy that created it, and
 * `titan-raft/promise` bundles a copy of its own.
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
      // Try the next copy of Effect. This one is not installed, or didn't create the token.
    }
  }
  return {
    problem: "token: this Redacted has no text that Titan can read, for example because the program is bundled with "
      + "another copy of Effect; pass Redacted.value(token) instead"
  }
}

/**
 * Returns the token in a file. An error's text omits the path, because a user may have given the
 * token itself as the path by mistake.
 */
export const readFile = (path: string): { readonly text: string } | { readonly problem: string } => {
  try {
    const text = TextFile.decode(process.getBuiltinModule("node:fs").readFileSync(path))?.trim()
    if (text === undefined) return { problem: "its file is not text in UTF-8; save it as UTF-8" }
    return /^[!-~]+$/.test(text) ? { text } : { problem: "its file must hold one token, and nothing else" }
  } catch (error) {
    return {
      problem: `its file cannot be read (${error instanceof Error && "code" in error ? error.code : "unknown"})`
    }
  }
}
