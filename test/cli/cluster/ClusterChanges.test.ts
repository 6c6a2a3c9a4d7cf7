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

describe("a change of the members", () => {
  it.effect("waits for a voter that is silent for a moment, if it may take long", () =>
    Effect.gen(function*() {
      let refusals = 0
      const reconfigure = () =>
        Effect.suspend(() =>
          refusals++ < 3
            ? Effect.fail(new ChangeRefused({ reason: "QuorumLost", message: "n1 does not answer" }))
            : Effect.succeed(unknown)
        )
      const client = Layer.mock(RaftClient, { reconfigure })
      const patient = yield* Effect.forkChild(Effect.provide(ClusterChanges.change(flags, [], "any"), client))
      yield* TestClock.adjust("30 seconds")
      assert.strictEqual(yield* Fiber.join(patient), unknown)
      refusals = 0
      const refused = yield* Effect.flip(Effect.provide(ClusterChanges.change(flags, []), client))
      assert.strictEqual(refused.message, "n1 does not answer")
    }))
})
