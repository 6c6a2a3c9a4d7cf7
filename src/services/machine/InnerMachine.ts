/** Lets a node find a machine with schemas inside a program's wrapper (`WrappedMachine.ts`). */
import * as Effect from "effect/Effect"
import { bound } from "../BoundService.ts"
import type { Service } from "./Machine.ts"
import type { Gate } from "./WrapperHooks.ts"

/** Registered, because a program may load two copies of this module. */
const owner = Symbol.for("titan/InnerMachine")

/** A wrapper that has one of these members of a machine unchanged has that machine's state. */
const stateMembers = ({ apply, restore, snapshot }: Service): ReadonlyArray<object> => [snapshot, restore, apply]

/** Returns the same machine with a gate. */
export const wrappable = (given: Service): Service => {
  if (given.format === undefined) return given
  const gate: Gate = { admit: undefined }
  const apply: Service["apply"] = (commands) =>
    gate.admit === undefined ? given.apply(commands) : Effect.flatMap(gate.admit(commands), given.apply)
  const machine: Service = {
    ...given,
    apply,
    // These get a mark, and the given ones may belong to the program.
    snapshot: Effect.suspend(() => given.snapshot),
    restore: (content) => given.restore(content),
    format: { ...given.format, apply, gate }
  }
  for (const member of stateMembers(machine)) Object.defineProperty(member, owner, { value: machine })
  return machine
}

/**
 * Gives a wrapper the optional members that it has not copied. It gets no `levels`, because its log
 * may have new commands before their level, and these would be refused at the next start.
 */
export const completed = (given: Service): Service => {
  const machine = bound(given)
  if (machine.format !== undefined) return machine
  const inner = stateMembers(machine)
    .map((member): Service | undefined => Reflect.get(Object(member), owner))
    .find((found) => found !== undefined)
  if (inner === undefined) return machine
  // Tests leave out `audit` on purpose.
  const { audit: _audit, levels: _levels, subscribe, ...inherited } = inner
  return {
    ...inherited,
    // A subscription would show the answers that another `query` hides.
    ...(subscribe !== undefined && machine.query === inner.query ? { subscribe } : {}),
    ...machine,
    // Always counts as replaced, because the log may have commands that no leader has checked.
    apply: (commands, store) => machine.apply(commands, store)
  }
}
