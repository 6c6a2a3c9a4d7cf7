/**
 * Gives equal results, events and commands of timers equal bytes, for every comparison and sum. A
 * harmless release may change the order of keys in JSON, or set an optional field to `undefined`
 * that was absent.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { describeForHash, hasOptionalParts } from "../encoding/SchemaLayout.ts"
import { unordered } from "../encoding/StateEncoding.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { OutcomeSums } from "../guards/OutcomeSums.ts"
import { hashOf } from "../guards/ResultSum.ts"
import { tagOf } from "../keys/KeyedCommands.ts"
import { isJsonText, make as makeContent, type StateContent, unorderedJson } from "../state/StateContent.ts"
import type { Definition } from "./Definition.ts"
import { tagIn } from "./KeyChanges.ts"

type Schemas = Definition["schemas"]

/** Encodes an encoded value again, so that equal values have equal bytes on all servers. */
export type Sorter = (bytes: Uint8Array) => Uint8Array

/**
 * Returns the sorter for one of a machine's schemas. The ids of timers' events and the sums in the
 * log cover its bytes, so they must never change.
 */
export const sorterOf = (
  schemas: Schemas,
  kind: "command" | "result" | "event",
  codec: Pick<Codec<unknown>, "decode"> | undefined
): Sorter => {
  const schema = schemas[kind]
  if (schema === undefined || codec === undefined) return (bytes) => bytes
  if (isJsonText(schemas.state)) return (bytes) => unorderedJson(codec.decode(bytes))
  let content: StateContent<unknown> | undefined
  return (bytes) => (content ??= makeContent(schema)).encode(codec.decode(bytes), unordered)
}

export type Sorters = Readonly<Record<"result" | "event", Sorter>>

export const sortersOf = (schemas: Schemas, codecs: Record<keyof Sorters, Codec<unknown> | undefined>): Sorters => ({
  result: sorterOf(schemas, "result", codecs.result),
  event: sorterOf(schemas, "event", codecs.event)
})

/** Returns the sorted bytes, or the given ones if their value can't be sorted. */
export const comparable = (sort: Sorter, bytes: Uint8Array): Uint8Array =>
  Result.getOrElse(Result.try(() => sort(bytes)), () => bytes)

/** Adds a value, whose encoded form is `bytes`, to the sums, and returns the added bytes. */
export type OutcomeForm = (sums: OutcomeSums, value: unknown, bytes: Uint8Array) => Uint8Array

const added = (sums: OutcomeSums, bytes: Uint8Array, layout: number): Uint8Array => {
  sums.add(bytes, layout)
  return bytes
}

interface Member {
  readonly layout: number
  /** Sorting takes some microseconds, so only a member with several forms is sorted. */
  readonly isSorted: boolean
}

const memberOf = (schema: Schema.Constraint, seed: number): Member => {
  const layout = describeForHash(schema)
  const has = (type: string): boolean => layout.nodes.some((node) => node._tag === "Leaf" && node.type === type)
  return {
    layout: hashOf(seed, new TextEncoder().encode(JSON.stringify(layout))),
    // A field of `Schema.optionalKey` can't be `undefined`, so it has only one form.
    isSorted: has("JSON") || (has("nothing") && hasOptionalParts(schema))
  }
}

const formOf = (schema: Schema.Codec<unknown, unknown>, sort: Sorter): OutcomeForm => {
  const { ast } = schema
  const types = ast._tag === "Union" && ast.encoding === undefined ? ast.types : []
  const tagged = new Map(types.map((type) => [tagIn(type), memberOf(Schema.make(type), 1)]))
  // A tag tells the member only if each member has its own.
  if (tagged.size < types.length || tagged.has(undefined)) tagged.clear()
  const whole = memberOf(schema, 0)
  return (sums, value, bytes) => {
    const { isSorted, layout } = tagged.size === 0 ? whole : tagged.get(tagOf(value)) ?? whole
    // The command has changed the state by now, so it must not fail.
    return added(sums, isSorted ? comparable(sort, bytes) : bytes, layout)
  }
}

/** Returns the forms of a machine's results and events. The bytes of a result are its reply. */
export const make = (
  { event = Schema.Never, result, state }: Schemas,
  sorters: Sorters
): Record<keyof Sorters, OutcomeForm> => {
  if (isJsonText(state)) {
    return {
      result: (sums, value, reply) => added(sums, typeof value === "object" ? unorderedJson(value) : reply, 0),
      event: (sums, _, bytes) => added(sums, sorters.event(bytes), 0)
    }
  }
  return { result: formOf(result, (reply) => sorters.result(reply.subarray(1))), event: formOf(event, sorters.event) }
}
