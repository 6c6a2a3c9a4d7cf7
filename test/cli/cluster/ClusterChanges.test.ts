import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as ClusterChanges from "../../../src/cli/cluster/ClusterChanges.ts"
import { unknown } from "../../../src/domain/Configuration.ts"
import { ChangeRefused } from "../../../src/services/errors/RaftErrors.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"

const flags = { endpoints: [], timeoutMs: 60_000, json: false, ca: Option.none(), tokenFile: Option.none() }

/** A client whose first `count` changes are refused, because the leader lacks a quorum. */
const refusing = (count: number) =>
  Layer.mock(RaftClient, {
    reconfigure: () =>
      Effect.suspend(() =>
        count-- > 0
          ? Effect.fail(new ChangeRefused({ reason: "QuorumLost", message: "n1 does not answer" }))
          : Effect.succeed(unknown)
      )
  })

describe("a change of the members", () => {
  it.effect.each(["soon", "any"] as const)(
    "waits for a leader with a quorum, with the patience %s",
    (patience) =>
      Effect.gen(function*() {
        const change = yield* Effect.forkChild(Effect.provide(ClusterChanges.change(flags, [], patience), refusing(3)))
        yield* TestClock.adjust("1 second")
        assert.strictEqual(yield* Fiber.join(change), unknown)
      })
  )

  it.effect("ends with the leader's refusal and the code 3 if the quorum stays lost", () =>
    Effect.gen(function*() {
      const change = ClusterChanges.change({ ...flags, timeoutMs: 1000 }, [])
      const refused = yield* Effect.forkChild(Effect.flip(Effect.provide(change, refusing(Infinity))))
      yield* TestClock.adjust("1 second")
      const { exitCode, message } = yield* Fiber.join(refused)
      assert.deepStrictEqual([exitCode, message], [3, "n1 does not answer"])
    }))
})
