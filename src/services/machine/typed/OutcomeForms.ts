/**
 * Adds results and events to their sums (`OutcomeSums.ts`), in a form that gives equal values equal
 * bytes. A harmless release may change the order of keys in JSON, or set an optional field to
 * `undefined` that was absent.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { describe, hasOptionalParts } from "../encoding/SchemaLayout.ts"
import { unordered } from "../encoding/StateEncoding.ts"
import type { OutcomeSums } from "../guards/OutcomeSums.ts"
import { hashOf } from "../guards/ResultSum.ts"
import { tagOf } from "../keys/KeyedCommands.ts"
import { make as makeContent, type StateContent } from "../state/StateContent.ts"
import { tagIn } from "./KeyChanges.ts"

/** Adds a value, whose encoded form is `bytes`. */
export type OutcomeForm = (sums: OutcomeSums, value: unknown, bytes: Uint8Array) => void

interface Member {
  readonly layout: number
  /** Sorting takes some microseconds, so only a member with several forms is sorted. */
  readonly isSorted: boolean
}

const memberOf = (schema: Schema.Constraint, seed: number): Member => {
  const layout = describe(schema)
  return {
    layout: hashOf(seed, new TextEncoder().encode(JSON.stringify(layout))),
    isSorted: hasOptionalParts(schema) || layout.nodes.some((node) => node._tag === "Leaf" && node.type === "JSON")
  }
}

export const make = (schema: Schema.Codec<unknown, unknown>, decode: (bytes: Uint8Array) => unknown): OutcomeForm => {
  const { ast } = schema
  const types = ast._tag === "Union" && ast.encoding === undefined ? ast.types : []
  const tagged = new Map(types.map((type) => [tagIn(type), memberOf(Schema.make(type), 1)]))
  // A tag tells the member only if each member has its own.
  if (tagged.size < types.length || tagged.has(undefined)) tagged.clear()
  const whole = memberOf(schema, 0)
  let content: StateContent<unknown> | undefined
  const sorted = (bytes: Uint8Array): Uint8Array => (content ??= makeContent(schema)).encode(decode(bytes), unordered)
  return (sums, value, bytes) => {
    const { isSorted, layout } = tagged.size === 0 ? whole : tagged.get(tagOf(value)) ?? whole
    // The command has changed the state by now, so it must not fail.
    sums.add(isSorted ? Result.getOrElse(Result.try(() => sorted(bytes)), () => bytes) : bytes, layout)
  }
}
