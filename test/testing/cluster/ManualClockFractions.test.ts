import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { databases, uses } from "./uses.ts"

/** Effect's own `TestClock` shows such times after a pause with jitter. */
const withFraction = (clock: Clock.Clock): Clock.Clock => {
  const nowMs = () => Math.floor(clock.currentTimeMillisUnsafe()) - 0.25
  return Object.create(clock, {
    currentTimeMillisUnsafe: { value: nowMs },
    currentTimeMillis: { value: Effect.sync(nowMs) }
  })
}

it.effect("every feature works in a program whose clock has fractions of a millisecond", () =>
  Effect.gen(function*() {
    const problems: Array<string> = []
    yield* Effect.forEach(Object.entries(uses), ([name, use]) => {
      let notes = 0
      const used = use({ name, ms: 4000, note: () => Effect.sync(() => void notes++) }) as Effect.Effect<
        unknown,
        unknown
      >
      return Effect.map(Effect.exit(Effect.timeoutOption(Effect.scoped(used), "90 seconds")), (exit) => {
        if (exit._tag === "Failure" || notes === 0) problems.push(`${name}: ${exit}`)
      })
    }, { concurrency: "unbounded" })
    assert.deepStrictEqual(problems, [])
  }).pipe(Effect.updateService(Clock.Clock, withFraction), Effect.provide(TestCluster.layer({ seed: 1, databases }))))
