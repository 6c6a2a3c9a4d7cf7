/**
 * Finds the procedures whose idempotency key depends on the order of the entries in a record, `Map`
 * or `Set` of the payload, as the result of `JSON.stringify(payload)` does. A repetition with the
 * same entries in another order gets another key, and runs again.
 */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import { rule, tagOf } from "../../services/machine/keys/KeyedCommands.ts"
import type { Contract } from "../../services/machine/typed/Contract.ts"
import { type DrawCommand, forSamples } from "../versions/SampleCommands.ts"

/** Copies a value with all entries in reverse order. Arrays keep theirs, which has a meaning. */
const reversed = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(reversed)
  if (value instanceof Set) return new Set([...value].map(reversed).toReversed())
  if (value instanceof Map) return new Map([...value].map(([key, item]) => [key, reversed(item)] as const).toReversed())
  if (!Predicate.isObject(value) || Object.getPrototypeOf(value) !== Object.prototype) return value
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, reversed(field)]).toReversed())
}

export const dependingOnOrder = (contract: Contract, given: DrawCommand): Array<string> => {
  const { keyOf } = contract.schemas[rule] ?? {}
  if (keyOf === undefined) return []
  // A client parses its payload first, which puts the fields of each struct in the schema's order.
  const parse = Schema.decodeUnknownSync(Schema.toType(contract.schemas.command))
  const keyFor = (command: unknown): string | undefined => Reflect.apply(keyOf, undefined, [parse(command)])
  const found = new Set<string>()
  forSamples(contract, [given], (command) => {
    const key = keyFor(command)
    // Compute the first key again, so that a clock or a random number isn't taken for the order.
    if (key !== keyFor(reversed(command)) && key === keyFor(command)) found.add(tagOf(command))
  })
  return [...found].toSorted()
}
