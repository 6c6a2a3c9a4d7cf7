import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { ContactStatus } from "../../../src/layers/peer/ContactStatus.ts"
import { cluster, layers } from "../peerNode.ts"

const hourMs = 3_600_000

it("takes a slow link for a long round trip, but not the pauses of a process", () => {
  const measured = (roundTrips: ReadonlyArray<number>) => {
    let nowMs = 0
    const contacts = new ContactStatus(() => nowMs)
    contacts.reached("n2")
    for (const ms of roundTrips) {
      const answered = contacts.asked("n2")
      nowMs += ms
      answered()
    }
    return [contacts.steadyRoundTripMs("n2"), contacts.of("n2", true).roundTripMs]
  }
  assert.deepStrictEqual(measured([1, 900, 1, 400, 2, 700, 3, 1000]), [1, 3])
  assert.deepStrictEqual(measured([900, 2]), [undefined, 2])
  assert.deepStrictEqual(measured([]), [undefined, undefined])
  assert.deepStrictEqual(measured([1, ...Array.from({ length: 8 }, () => 200)]), [200, 200])
})

describe("the clock of a peer", () => {
  it("differs only by what the round trip can't explain, and is forgotten with the connection", () => {
    const contacts = new ContactStatus(() => 0)
    contacts.reached("n2")
    const ahead = (theirMs: number) => {
      contacts.compareClocks("n2", { askedMs: 10_000, theirMs, answeredMs: 14_000 })
      return contacts.of("n2", true).clockAheadMs
    }
    assert.deepStrictEqual([10_000, 14_000, 15_500, 9000, Number.NaN].map(ahead), [0, 0, 1500, -1000, -1000])
    contacts.lost("n2", undefined, "closed")
    assert.isUndefined(ahead(20_000))
  })

  for (const [kind, layer] of layers) {
    it.live(`is compared over ${kind}, also after it was set`, () =>
      Effect.gen(function*() {
        // An idle connection is pinged once per ping timeout at most.
        const limits = { answerIntervalMs: 10, pingIntervalMs: 10, pingTimeoutMs: 500 }
        const { configuration, start } = yield* cluster({ layer, ...limits })
        const real = yield* Clock.Clock
        let aheadMs = 2 * hourMs
        const currentTimeMillisUnsafe = () => real.currentTimeMillisUnsafe() + aheadMs
        const wrong: Clock.Clock = Object.create(real, {
          currentTimeMillisUnsafe: { value: currentTimeMillisUnsafe },
          currentTimeMillis: { value: Effect.sync(currentTimeMillisUnsafe) }
        })
        const n1 = yield* start("n1")
        yield* Effect.provideService(start("n2"), Clock.Clock, wrong)
        yield* n1.reconfigure(configuration("n1", "n2"))
        const hours = Effect.map(
          n1.contacts ?? Effect.succeed([]),
          ([n2]) => n2?.clockAheadMs === undefined ? undefined : Math.round(n2.clockAheadMs / hourMs)
        )
        const next = (before: number | undefined) =>
          Effect.repeat(hours, { schedule: Schedule.spaced(5), until: (now) => now !== before && now !== undefined })
        yield* next(undefined)
        assert.strictEqual(yield* hours, 2)
        aheadMs = -hourMs
        yield* next(2)
        assert.strictEqual(yield* hours, -1)
      }))
  }
})
