/**
 * Finds mistakes in the `primaryKey` functions of a machine. Most of them give a repetition another
 * idempotency key than its first call, so that it runs again.
 */
import * as Predicate from "effect/Predicate"
import { describe } from "../../services/machine/encoding/Reply.ts"
import { rule, tagOf } from "../../services/machine/keys/KeyedCommands.ts"
import type { Contract } from "../../services/machine/typed/Contract.ts"
import { isUnstable, keyAdvice, unstableKey } from "../../services/machine/typed/KeyChanges.ts"
import { Draws } from "../Draws.ts"
import { attempted } from "../history/Replay.ts"
import type { DrawCommand } from "../versions/AddedKeys.ts"

const commandsToDraw = 300

/** Limits the copy of a command, because a value such as a `Chunk` refers to itself. */
const depthMax = 8

/**
 * Copies a value, with its fields and entries reversed if `isReversed`. Arrays keep their order,
 * which has a meaning. So do the fields of a class, whose constructor orders them.
 */
const copyOf = (value: unknown, isReversed: boolean, depth: number): unknown => {
  if (depth === 0) return value
  const copy = (item: unknown): unknown => copyOf(item, isReversed, depth - 1)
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

const dependsOnOrder = (tag: string): string =>
  `the primaryKey of ${tag} depends on the order of the payload's fields or entries, so a repetition with another `
  + `order can run again. ${keyAdvice}`

/**
 * Returns at most one problem for each procedure. If the commands are derived from the schema, only
 * their outer fields are reversed. Their entries have values such as `NaN`, whose order even a
 * `primaryKey` that sorts them keeps.
 */
export const problemsOf = ({ schemas }: Contract, draw: DrawCommand, isDerived: boolean): Array<string> => {
  const keyOf = schemas[rule]?.keyOf
  if (keyOf === undefined) return []
  const draws = new Draws(1)
  const found = new Map<string, string>()
  const errors = new Map<string, string>()
  const withKey = new Set<string>()
  const keyFor = (command: unknown): unknown => Reflect.apply(keyOf, undefined, [command])
  const keyOfCopy = (command: unknown, isReversed: boolean): unknown =>
    keyFor(copyOf(command, isReversed, isDerived ? 1 : depthMax))
  const inspect = (command: unknown, tag: string): void => {
    if (keyFor(command) === undefined) return
    withKey.add(tag)
    if (isUnstable(() => keyFor(command))) found.set(tag, unstableKey(tag))
    else if (keyOfCopy(command, false) !== keyOfCopy(command, true)) found.set(tag, dependsOnOrder(tag))
  }
  for (let i = 0; i < commandsToDraw; i++) {
    const command = attempted(() => draw(draws))
    // A generator that throws may be slow each time, and the simulation reports it anyway.
    if (command === undefined) break
    const tag = tagOf(command)
    if (found.has(tag)) continue
    attempted(() => inspect(command, tag), (error) => void errors.set(tag, describe(error)))
  }
  // A `primaryKey` may throw on purpose for some payloads.
  for (const [tag, error] of errors) if (!withKey.has(tag)) found.set(tag, `no call of ${tag} has a key: ${error}`)
  return [...found.values()].toSorted()
}
