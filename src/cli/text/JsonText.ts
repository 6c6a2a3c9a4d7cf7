/**
 * Parses JSON more strictly than `JSON.parse`, which silently keeps the last of two fields with the
 * same name.
 */
import * as Result from "effect/Result"

/** Returns the position after the string that begins at `start`. */
const endOfString = (json: string, start: number): number => {
  let at = start + 1
  while (json[at] !== "\"") at += json[at] === "\\" ? 2 : 1
  return at + 1
}

/** Returns a name that occurs twice in one object of valid JSON. */
const duplicateIn = (json: string): string | undefined => {
  const objects: Array<Set<string>> = []
  for (let at = 0; at < json.length; at++) {
    if (json[at] === "{") objects.push(new Set())
    else if (json[at] === "}") objects.pop()
    else if (json[at] === "\"") {
      const end = endOfString(json, at)
      const isName = /^\s*:/.test(json.slice(end, end + 100))
      const name = isName ? String(JSON.parse(json.slice(at, end))) : ""
      if (isName && objects.at(-1)?.has(name)) return name
      if (isName) objects.at(-1)?.add(name)
      at = end - 1
    }
  }
  return undefined
}

/** Appends `syntaxAdvice` to the problem of a text that is no JSON at all. */
export const parse = (text: string, syntaxAdvice = ""): Result.Result<unknown, string> => {
  let parsed: unknown
  try {
    parsed = JSON.parse(text)
  } catch (error) {
    return Result.fail(`not valid JSON: ${error instanceof Error ? error.message : String(error)}${syntaxAdvice}`)
  }
  const duplicate = duplicateIn(text)
  return duplicate === undefined
    ? Result.succeed(parsed)
    : Result.fail(`${JSON.stringify(duplicate)} occurs twice in the same object`)
}
