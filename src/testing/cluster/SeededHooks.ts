/** Derives all of a client's random choices, such as its ids and retry pauses, from a seed. */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import * as TestHooks from "../../services/time/TestHooks.ts"
import type { Draws } from "../Draws.ts"
import { aroundCalls } from "./Calls.ts"

export const randomOf = (draws: Draws): typeof Random.Random.Service => ({
  nextDoubleUnsafe: () => draws.unit(),
  nextIntUnsafe: () => draws.below(2 ** 32) - 2 ** 31
})

const uuidOf = (draws: Draws): string => {
  const hex = (digits: number): string => draws.below(16 ** digits).toString(16).padStart(digits, "0")
  return `${hex(8)}-${hex(4)}-4${hex(3)}-8${hex(3)}-${hex(8)}${hex(4)}`
}

/** Returns a function that prints each text once, with `process.emitWarning`. */
export const warningOnce = (): (text: string) => void => {
  const said = new Set<string>()
  return (text) => {
    if (!said.has(text)) process.emitWarning(text)
    said.add(text)
  }
}

/**
 * Returns hooks that take their ids and random numbers from `draws`, and skip no idle time. `pid`
 * tells the simulated programs of one test apart.
 */
export const seededHooks = (draws: Draws, pid = 1): TestHooks.TestHooks => {
  let serial = 0
  return {
    ...TestHooks.none,
    uuid: () => uuidOf(draws),
    random: Effect.sync(() => draws.unit()),
    serial: () => serial++,
    warn: warningOnce(),
    host: { pid, name: "test" }
  }
}

/**
 * Builds a client with `make` and attaches `hooks` to it. The client's random numbers, such as the
 * pauses between retries, come from `draws`.
 */
export const seededClient = <C extends object, R>(
  make: Effect.Effect<C, never, R>,
  hooks: TestHooks.TestHooks,
  draws: Draws
): Effect.Effect<C, never, R> => {
  const random = randomOf(draws)
  const effect = Effect.provideService(Random.Random, random)
  const stream = Stream.provideService(Random.Random, random)
  return Effect.map(effect(make), (client) => TestHooks.attach(aroundCalls(client, { effect, stream }), hooks))
}
