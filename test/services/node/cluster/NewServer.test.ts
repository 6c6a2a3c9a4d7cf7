/**
 * Tests a node whose transport finds an existing cluster, other than the one in its configuration.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as TransportMemory from "../../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as SchemaNotes from "../../../../src/services/machine/encoding/SchemaNotes.ts"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { Transport } from "../../../../src/services/Transport.ts"
import { bytes, journal } from "../../journal.ts"
import { Register } from "../../register.ts"

const onNetwork = (change: (transport: Transport["Service"]) => Partial<Transport["Service"]>) =>
  Layer.effect(Transport, Effect.map(Transport, (transport) => ({ ...transport, ...change(transport) }))).pipe(
    Layer.provide(TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }))
  )

/** A transport that tells its node to begin with `configuration`. */
const beginningWith = (configuration: Configuration.Configuration) =>
  onNetwork((transport) => ({
    isNew: () => true,
    inbound: (deliver) =>
      Effect.tap(transport.inbound(deliver), () => Effect.sync(() => deliver({ _tag: "Begins", configuration })))
  }))

describe("a new server whose configuration names voters", () => {
  const voters = Configuration.ofVoters(["n1", "n2", "n3"])

  for (
    const [what, configuration] of [
      ["where it joins a cluster", Configuration.unknown],
      ["where it begins one with others", voters]
    ] as const
  ) {
    it.effect(`does not rely on other leaders having its schemas ${what}`, () =>
      Effect.gen(function*() {
        const disk = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1" }) })
        const node = RaftNode.layer({ configuration: voters }).pipe(
          Layer.provide([disk, beginningWith(configuration), Register.layer])
        )
        yield* Effect.provide(TestClock.adjust("1 second"), node, { local: true })
        const notes = yield* Effect.provide(
          Effect.flatMap(Storage, (storage) => storage.machineNotes?.read ?? Effect.undefined),
          disk,
          {
            local: true
          }
        )
        assert.isTrue(notes && SchemaNotes.notes.decode(notes).isUnsure)
      }))
  }
})

describe("a new server without a leader", () => {
  const isServed = (isWaiting: boolean) =>
    Effect.gen(function*() {
      const transport = onNetwork(() => ({ isWaiting: () => isWaiting }))
      const disk = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1" }) })
      const configuration = Configuration.ofVoters(["n1", "n2"])
      const node = RaftNode.layer({ configuration }).pipe(Layer.provide([disk, transport, Layer.fresh(journal())]))
      return yield* Effect.gen(function*() {
        const { subscribe } = yield* RaftNode.RaftNode
        yield* TestClock.adjust("1 minute")
        const reading = yield* Effect.forkChild(Stream.runDrain(subscribe(bytes("0"))), { startImmediately: true })
        yield* TestClock.adjust("1 minute")
        return reading.pollUnsafe() === undefined
      }).pipe(Effect.provide(node, { local: true }))
    })

  it.effect("keeps subscriptions open until its cluster begins, but not if another cluster exists", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual([yield* isServed(false), yield* isServed(true)], [true, false])
    }))
})
