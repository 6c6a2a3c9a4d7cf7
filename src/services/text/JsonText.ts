/**
 * Parses JSON more strictly than `JSON.parse`. That function silently keeps the last of two fields
 * with the same name, and silently rounds long integers.
 */
import * as Result from "effect/Result"

const shown = (text: string): string => text.length > 100 ? `${text.slice(0, 100)}…` : text

export const givenTwice = (name: string): string => `${JSON.stringify(shown(name))} occurs twice in the same object`

/** Returns the significant digits of a number, without leading and trailing zeros. */
const digitsOf = (number: string): string => /[1-9](?:\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ""))?.[0] ?? ""

/** Some programs print a double with up to 17 digits, even if fewer would identify it. */
const doubleDigitsMax = 17

/**
 * Returns a message if parsing would change this number, and otherwise `undefined`. Rounding a
 * fraction such as `0.1` to the nearest double is accepted, unless the result is a whole number.
 */
export const roundingOf = (number: string): string | undefined => {
  const parsed = Number(number)
  if (Number.isFinite(parsed) && !Number.isInteger(parsed)) return undefined
  const digits = digitsOf(number)
  const isDouble = /e/i.test(number) && digits.length <= doubleDigitsMax && Number.isFinite(parsed) && parsed !== 0
  return isDouble || digits === digitsOf(String(parsed))
    ? undefined
    : `the number ${shown(number)} would become ${parsed}; send it as text, to a field that takes its digits`
}

/** Returns the position after the string that begins at `start`. */
const endOfString = (json: string, start: number): number => {
  let at = start + 1
  while (json[at] !== "\"") at += json[at] === "\\" ? 2 : 1
  return at + 1
}

const beforeColon = /\s*:/y
const restOfNumber = /[-+.\de]*/iy

/** Returns the position after a match that begins at `start`, or 0. */
const endOf = (pattern: RegExp, json: string, start: number): number => {
  pattern.lastIndex = start
  pattern.test(json)
  return pattern.lastIndex
}

export interface Strictness {
  /**
   * If true, a number that parsing would change is refused too. Callers that pass the text on
   * unparsed don't need that.
   */
  readonly hasExactNumbers?: boolean
}

/** Returns a description of the first part of valid JSON that `JSON.parse` would lose. */
export const lossIn = (json: string, { hasExactNumbers = false }: Strictness = {}): string | undefined => {
  const objects: Array<Set<string>> = []
  for (let at = 0; at < json.length; at++) {
    const first = json.charAt(at)
    if (first === "{") objects.push(new Set())
    else if (first === "}") objects.pop()
    else if (first === "\"") {
      const end = endOfString(json, at)
      if (endOf(beforeColon, json, end) > 0) {
        const written = json.slice(at + 1, end - 1)
        const name = written.includes("\\") ? String(JSON.parse(`"${written}"`)) : written
        if (objects.at(-1)?.has(name)) return givenTwice(name)
        objects.at(-1)?.add(name)
      }
      at = end - 1
    } else if (hasExactNumbers && (first === "-" || (first >= "0" && first <= "9"))) {
      const number = json.slice(at, endOf(restOfNumber, json, at))
      // Check only long numbers and those with an exponent, because a double keeps any 15 digits.
      const rounding = number.length > 15 || /e/i.test(number) ? roundingOf(number) : undefined
      if (rounding !== undefined) return rounding
      at += number.length - 1
    }
  }
  return undefined
}

/** Parses strictly, or describes the problem. A syntax error gets `syntaxAdvice` appended. */
export const parse = (text: string, syntaxAdvice = ""): Result.Result<unknown, string> => {
  let parsed: unknown
  try {
    parsed = JSON.parse(text)
  } catch (error) {
    return Result.fail(`not valid JSON: ${error instanceof Error ? error.message : String(error)}${syntaxAdvice}`)
  }
  const loss = lossIn(text)
  return loss === undefined ? Result.succeed(parsed) : Result.fail(loss)
}
