import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as TransportMemory from "../../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import * as Eager from "../../../../src/services/scheduling/Eager.ts"
import { type Committed, StateMachine } from "../../../../src/services/StateMachine.ts"
import { Register } from "../../register.ts"

it.effect("the applier lets other work run during a backlog that needs no fiber", () =>
  Effect.gen(function*() {
    const gate = yield* Deferred.make<void>()
    let applied = 0
    const apply = Eager.lazy((commands: ReadonlyArray<Committed>) => {
      const results = commands.map(({ command }) => command)
      return applied++ === 0 ? Effect.as(Deferred.await(gate), results) : Effect.succeed(results)
    })
    const machine = Layer.effect(StateMachine, Effect.map(StateMachine, (plain) => ({ ...plain, apply })))
    const layer = Layer.provide(RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }), [
      StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c", nodeId: "n1" }) }),
      TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
      Layer.provide(machine, Register.layer)
    ])
    const node = yield* Effect.provide(RaftNode.RaftNode, yield* Layer.build(layer))
    yield* TestClock.adjust("1 second")
    for (let i = 0; i < 300; i++) {
      yield* Effect.forkChild(node.propose(Uint8Array.of(1)), { startImmediately: true })
      yield* Effect.repeat(Effect.yieldNow, { times: 20 })
    }
    yield* Deferred.succeed(gate, undefined)
    let most = 0
    for (let i = 0; i < 100; i++) {
      const before = applied
      yield* Effect.yieldNow
      most = Math.max(most, applied - before)
    }
    assert.strictEqual(applied, 300)
    assert.isAtMost(most, 64)
  }))
