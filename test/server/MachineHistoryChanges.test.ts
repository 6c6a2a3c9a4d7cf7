/** Replays under a next version that has other checks or events. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { replay } from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { counting, handlers, procedures as ofTill, Till, TillLive } from "../services/procedures/till.ts"
import { all, clientOf, inCluster } from "./bank.ts"

const uploaded = TestClock.adjust("3 seconds")

describe("a replay with upgrade", { tags: "slow" }, () => {
  it.effect("shows a command that a stricter check of the next version refuses", () =>
    Effect.gen(function*() {
      const emitUpTo = (most: number) =>
        Rpc.make("Emit", {
          payload: { events: Schema.Array(Schema.String).check(Schema.makeFilter((all) => all.length <= most)) }
        })
      const Loose = Machine.make("till", { commands: [emitUpTo(2)], queries: ofTill.queries, event: Schema.String })
      const Tight = Machine.make("till", {
        commands: [emitUpTo(1)],
        queries: ofTill.queries,
        event: Schema.String,
        version: 2,
        previous: Loose
      })
      const both = { Emit: handlers.Emit, Total: handlers.Total }
      const LooseLive = Loose.implement(counting)(both)
      const archive = yield* inCluster(
        { machines: { till: LooseLive } },
        ({ archive, cluster }) =>
          Effect.gen(function*() {
            const till = yield* clientOf(Loose, cluster.client)
            for (const events of [["a"], ["b", "c"]]) {
              yield* till.Emit({ events })
            }
            return yield* Effect.as(uploaded, archive)
          })
      )
      const upgraded = Machine.upgrade(LooseLive, Tight.implement(counting)(both), {})
      const steps = yield* all(replay(upgraded, { archive, upgrade: true }))
      assert.deepStrictEqual(
        steps.map(({ isChanged }) => isChanged),
        [false, true]
      )
      assert.deepInclude((yield* all(replay(upgraded, { archive })))[1], { events: ["b", "c"] })
    }))

  it.effect("compares events after their conversion", () =>
    Effect.gen(function*() {
      const archive = yield* inCluster(
        { machines: { till: TillLive } },
        ({ archive, cluster }) =>
          Effect.gen(function*() {
            const till = yield* clientOf(Till, cluster.client)
            for (const events of [["a"], ["b"], [], ["c", "d"]]) {
              yield* till.Emit({ events })
            }
            return yield* Effect.as(uploaded, archive)
          })
      )
      const Next = Machine.make("till", {
        ...ofTill,
        event: Schema.Struct({ text: Schema.String }),
        version: 2,
        previous: Till
      })
      const NextLive = Next.implement(counting)({
        ...handlers,
        Pay: (state) => Result.succeed({ state, result: 0 }),
        Emit: (state, { events }) =>
          Result.succeed({ state, events: events.slice(0, 1).map((one) => ({ text: one.replace("b", "B") })) })
      })
      const upgraded = Machine.upgrade(TillLive, NextLive, { event: (text) => ({ text }) })
      const steps = yield* all(replay(upgraded, { archive, upgrade: true }))
      assert.deepStrictEqual(
        steps.map(({ isChanged }) => isChanged),
        [false, true, false, true]
      )
      assert.deepInclude(steps[1], { events: [{ text: "B" }], recordedEvents: ["b"] })
      assert.deepInclude((yield* all(replay(TillLive, { archive })))[3], { events: ["c", "d"] })
    }))
})
