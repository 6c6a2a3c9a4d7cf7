/** Refuses payloads that a schema would take, but that would stall the server or be misread. */
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import { allParts } from "../../../services/machine/encoding/SchemaLayout.ts"
import { payloadDigitsMax } from "../Limits.ts"

const isBigNumber = (ast: SchemaAST.AST): boolean =>
  ast._tag === "BigInt" || Object(ast.annotations?.representation).id === "effect/schema/BigDecimal"

export const hasBigNumbers = (ast: SchemaAST.AST): boolean => allParts(ast).some(isBigNumber)

/** The lookbehind keeps the search linear. */
const longNumber = new RegExp(`(?<!\\d)\\d{${payloadDigitsMax + 1}}`)

/** The time to encode a bigint grows with the square of its length: seconds for 100,000 digits. */
export const numberProblem = (json: object): string | undefined =>
  longNumber.test(JSON.stringify(json))
    ? `body: has a number of more than ${payloadDigitsMax} digits; send a shorter one`
    : undefined

const writtenDate = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}(?:Z|[+-]\d\d:\d\d(?:\[.+\])?)$/
const isoDate = /^(\d{4}-\d\d-\d\d)(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)(?:\[.+\])?)?$/i

const isClearDate = (text: string): boolean => {
  const day = isoDate.exec(text)?.[1]
  return day !== undefined && new Date(day).toJSON()?.startsWith(day) === true
}

const textsIn = (json: unknown): ReadonlyArray<unknown> =>
  Predicate.isObjectOrArray(json) ? Object.values(json).flatMap(textsIn) : [json]

/**
 * JavaScript guesses the meaning of `01/02/2024`, moves 30 February to March, and reads a time
 * without an offset in the server's zone. `again` is the decoded field as JSON again, which
 * shows the texts that have become dates.
 */
export const dateProblem = (field: string, json: unknown, again: unknown): string | undefined => {
  // A hash collection writes its entries in another order, so a plain text may meet a date.
  const unchanged = new Set(textsIn(again))
  const find = (given: unknown, written: unknown, path: string): string | undefined => {
    if (typeof given === "string" && typeof written === "string") {
      return unchanged.has(given) || !writtenDate.test(written) || isClearDate(given)
        ? undefined
        : `${path}: must be a date that exists, written like 2024-01-31, 2024-01-31T10:00:00Z `
          + "or 2024-01-31T10:00:00+01:00"
    }
    if (!Predicate.isObjectOrArray(given) || !Predicate.isObjectOrArray(written)) return undefined
    for (const [name, value] of Object.entries(given)) {
      const problem = find(value, Reflect.get(written, name), `${path}.${name}`)
      if (problem !== undefined) return problem
    }
    return undefined
  }
  return find(json, again, field)
}
