/**
 * Finds the procedures whose idempotency key depends on the order of the payload's fields, or of
 * the entries in a `Map` or `Set`, as the result of `JSON.stringify(payload)` does. A repetition
 * with the same values in another order gets another key, and runs again.
 */
import * as Predicate from "effect/Predicate"
import { rule, tagOf } from "../../services/machine/keys/KeyedCommands.ts"
import type { Contract } from "../../services/machine/typed/Contract.ts"
import { Draws } from "../Draws.ts"
import { attempted } from "../history/Replay.ts"
import type { DrawCommand } from "../versions/AddedKeys.ts"

const commandsToDraw = 300

/**
 * Copies a value, with its fields and entries reversed if `isReversed`. Arrays keep their order,
 * which has a meaning. So do the fields of a class, whose constructor orders them.
 */
const copyOf = (value: unknown, isReversed: boolean): unknown => {
  const copy = (item: unknown): unknown => copyOf(item, isReversed)
  const ordered = <A>(items: Array<A>): Array<A> => isReversed ? items.toReversed() : items
  if (Array.isArray(value)) return value.map(copy)
  if (value instanceof Set) return new Set(ordered([...value].map(copy)))
  if (value instanceof Map) return new Map(ordered([...value].map(([key, item]) => [key, copy(item)] as const)))
  // Bytes and objects without fields, such as dates, keep their content where no copy can reach it.
  if (!Predicate.isObject(value) || ArrayBuffer.isView(value) || Object.keys(value).length === 0) return value
  const fields = Object.entries(value).map(([name, field]) => [name, copy(field)] as const)
  const prototype: object | null = Object.getPrototypeOf(value)
  const isPlain = prototype === Object.prototype || prototype === null
  return Object.setPrototypeOf(Object.fromEntries(isPlain ? ordered(fields) : fields), prototype)
}

/**
 * Tries only the test's own commands. Random ones would have values such as `NaN`, whose order even
 * a `primaryKey` that sorts them would keep.
 */
export const dependingOnOrder = ({ schemas }: Contract, draw: DrawCommand): Array<string> => {
  const keyOf = schemas[rule]?.keyOf
  if (keyOf === undefined) return []
  const draws = new Draws(1)
  const found = new Set<string>()
  for (let i = 0; i < commandsToDraw; i++) {
    // Skip a command for which `primaryKey` throws, because no client can send it.
    attempted(() => {
      const command = draw(draws)
      const keyFor = (isReversed: boolean): unknown => Reflect.apply(keyOf, undefined, [copyOf(command, isReversed)])
      const key = keyFor(false)
      // Compute the first key again, so that a clock or a random number isn't taken for the order.
      if (key !== keyFor(true) && key === keyFor(false)) found.add(tagOf(command))
    })
  }
  return [...found].toSorted()
}
