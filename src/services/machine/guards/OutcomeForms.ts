/**
 * Gives equal results and events equal bytes, for their sums (`OutcomeSums.ts`). A harmless release
 * may change the order of keys in JSON, or set an optional field to `undefined` that was absent.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { describe, hasOptionalParts } from "../encoding/SchemaLayout.ts"
import { unordered } from "../encoding/StateEncoding.ts"
import { tagOf } from "../keys/KeyedCommands.ts"
import { make as makeContent, type StateContent } from "../state/StateContent.ts"
import { tagIn } from "../typed/KeyChanges.ts"

/** Returns the bytes to sum up for a value, whose encoded form is `bytes`. */
export type OutcomeForm = (value: unknown, bytes: Uint8Array) => Uint8Array

const hasSeveralForms = (schema: Schema.Constraint): boolean =>
  hasOptionalParts(schema) || describe(schema).nodes.some((node) => node._tag === "Leaf" && node.type === "JSON")

export const make = (schema: Schema.Codec<unknown, unknown>, decode: (bytes: Uint8Array) => unknown): OutcomeForm => {
  const { ast } = schema
  // Sorting takes some microseconds, so do it only for the members of a union that need it.
  const members = ast._tag === "Union" && ast.encoding === undefined ? ast.types : [ast]
  const tags = members.filter((member) => hasSeveralForms(Schema.make(member))).map(tagIn)
  const isSorted = (value: unknown): boolean => tags.some((tag) => typeof tag !== "string" || tag === tagOf(value))
  let content: StateContent<unknown> | undefined
  const sorted = (bytes: Uint8Array): Uint8Array => (content ??= makeContent(schema)).encode(decode(bytes), unordered)
  // The command has changed the state by now, so it must not fail.
  return (value, bytes) => isSorted(value) ? Result.getOrElse(Result.try(() => sorted(bytes)), () => bytes) : bytes
}
