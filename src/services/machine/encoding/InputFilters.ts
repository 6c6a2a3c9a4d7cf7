/**
 * Finds the schema filters that a program has written for its commands, such as a test of a mail
 * address. Such a filter should refuse only new commands, but the schema of a result, an event or
 * the state may use it too. If a release makes the filter stricter, the state, results and events
 * may still hold values that the old filter accepted. Those values must stay readable.
 */
import type * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import type * as SchemaIssue from "effect/SchemaIssue"
import * as SchemaParser from "effect/SchemaParser"
import { allParts, findRepresentation } from "./SchemaLayout.ts"
import { type Codec, lenientCodec } from "./ValueCodec.ts"

export type InputFilters = ReadonlySet<SchemaAST.Check<never>>

/**
 * Returns the filters in `check` that the program has written itself. Effect's built-in checks are
 * left out, because servers compare those when they start.
 */
const ownIn = (check: SchemaAST.Check<never>): ReadonlyArray<SchemaAST.Check<never>> => {
  if (findRepresentation(check)?.id !== undefined) return []
  return check._tag === "FilterGroup" ? check.checks.flatMap(ownIn) : [check]
}

const ofParts = (parts: ReadonlyArray<SchemaAST.AST>): InputFilters =>
  new Set(parts.flatMap(({ checks = [] }) => checks.flatMap(ownIn)))

export const of = (command: Schema.Constraint): InputFilters => ofParts(allParts(command.ast))

/**
 * Returns the program's own filters on strings. A handler usually copies a string from its command,
 * so such a filter is meant for the input. But a handler computes numbers and objects, so a filter
 * on those may be meant to refuse a result, such as a negative balance.
 */
export const ofTexts = (command: Schema.Constraint): InputFilters =>
  ofParts(allParts(command.ast).filter(({ _tag }) => _tag === "String"))

const filtersIn = (check: SchemaAST.Check<never>): ReadonlyArray<SchemaAST.Check<never>> =>
  check._tag === "FilterGroup" ? check.checks.flatMap(filtersIn) : [check]

/**
 * Returns all filters, including Effect's built-in ones, such as `isMaxLength`. A starting server
 * compares its built-in filters with those of the other servers. But they can still differ on a
 * server that has joined, or that started while no other server was running.
 */
export const withEffects = (command: Schema.Constraint): InputFilters =>
  new Set(allParts(command.ast).flatMap(({ checks = [] }) => checks.flatMap(filtersIn)))

const isOnlyOf = (filters: InputFilters, issue: SchemaIssue.Issue): boolean => {
  switch (issue._tag) {
    case "Filter":
      return filters.has(issue.filter)
    case "Encoding":
    case "Pointer":
      return isOnlyOf(filters, issue.issue)
    case "Composite":
      return issue.issues.every((one) => isOnlyOf(filters, one))
    case "AnyOf":
      return issue.issues.some((one) => isOnlyOf(filters, one))
    default:
      return false
  }
}

/** Returns true if the schema refuses a value because of these filters, and for no other reason. */
export const refuseAlone = <T>(filters: InputFilters, schema: Schema.Codec<T, unknown>, value: T): boolean => {
  if (filters.size === 0) return false
  const result = SchemaParser.encodeUnknownResult(schema)(value, { errors: "all" })
  return result._tag === "Failure" && isOnlyOf(filters, result.failure)
}

/** Returns the codec with which a client reads results, answers or events. */
export type ForClient = <T>(codec: Codec<T>, schema: Schema.Codec<T, unknown>) => Codec<T>

export const forClient = (command: Schema.Constraint): ForClient => (codec, schema) => {
  const filters = of(command)
  return filters.size === 0 ? codec : lenientCodec(codec, schema, (value) => refuseAlone(filters, schema, value))
}
