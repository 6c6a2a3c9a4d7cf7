/**
 * Finds timers whose command belongs to a procedure with an idempotency key. Such a command runs
 * without its key, because `apply` never computes keys. It would therefore run beside a call with
 * the same key.
 */
import * as Predicate from "effect/Predicate"
import type { Applied } from "../encoding/TypedForms.ts"
import { tagOf } from "./KeyedCommands.ts"

type Changes<C> = NonNullable<Applied<unknown, C, unknown>["timers"]>

const problemOf = (tag: string): string =>
  `a handler sets a timer with the command ${tag}, but timers ignore its idempotency key. So the timer and a call `
  + `with the same primaryKey both run. Give the timer a procedure without a primaryKey, and let both handlers `
  + "check in the state whether the work is done"

/** Describes the changed timers whose commands have a key. */
export const problemsOf = <C>(changes: Changes<C>, keyedTags: ReadonlySet<string>): ReadonlyArray<string> => {
  const timers: ReadonlyArray<unknown> = changes instanceof Map ? [...changes.values()] : Object.values(changes ?? {})
  return timers.flatMap((timer) => {
    const tag = Predicate.hasProperty(timer, "command") ? tagOf(timer.command) : ""
    return keyedTags.has(tag) ? [problemOf(tag)] : []
  })
}
