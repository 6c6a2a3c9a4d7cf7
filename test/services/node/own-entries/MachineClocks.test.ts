import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as TransportMemory from "../../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { Holds } from "../../../simulation/holds.ts"

it.effect("a machine's time follows a clock that jumps ahead, and goes on when that is corrected", () =>
  Effect.gen(function*() {
    const clock = yield* Clock.Clock
    let aheadMs = 0
    const wrong = { ...clock, currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe() + aheadMs }
    const built = yield* RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(
      Layer.provide([
        StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "clock", nodeId: "n1" }) }),
        TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
        Holds.layer
      ]),
      Layer.build,
      Effect.provideService(Clock.Clock, wrong)
    )
    const { propose, read } = Holds.on(Context.get(built, RaftNode.RaftNode))
    const expiredAfter = (ms: number) => Effect.andThen(TestClock.adjust(ms), whileTimePasses(read()))
    yield* TestClock.adjust(1000)
    yield* whileTimePasses(propose({ _tag: "Hold", seat: "A1", forMs: 3_600_000 }))
    aheadMs = 86_400_000
    assert.strictEqual(yield* expiredAfter(1000), 1)
    aheadMs = 0
    assert.isAbove(yield* whileTimePasses(propose({ _tag: "Hold", seat: "A2", forMs: 2000 })), 86_400_000)
    assert.deepStrictEqual([yield* expiredAfter(1900), yield* expiredAfter(400)], [1, 2])
  }))
