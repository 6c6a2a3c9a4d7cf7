import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import * as Log from "../../../../src/domain/Log.ts"
import * as TransportMemory from "../../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as BatchTimes from "../../../../src/services/node/own-entries/BatchTimes.ts"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"

/** A single server whose machine takes any bytes. `run` ends with a planned stop. */
const prepare = (clock: BatchTimes.BatchClock | undefined) => {
  const disk = StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1" })
  const seen: Array<string> = []
  const machine = Layer.succeed(StateMachine, {
    apply: (commands) => Effect.sync(() => commands.map(({ command }) => Uint8Array.of(seen.push(command.join())))),
    query: Effect.succeed,
    snapshot: Effect.succeed(Stream.make(Uint8Array.of(1))),
    restore: Stream.runDrain
  })
  const run = <E>(work: (node: RaftNode.Service) => Effect.Effect<unknown, E>) =>
    Effect.gen(function*() {
      const node = yield* RaftNode.RaftNode
      yield* TestClock.adjust("2 seconds")
      yield* whileTimePasses(work(node))
      yield* TestClock.adjust("2 seconds")
      const { log, snapshot } = node.watching?.state() ?? assert.fail()
      const entries = Log.entriesFrom(log, Log.firstIndex(log), { entriesMax: 100, bytesMax: 1 << 20 })
      return { snapshot, times: entries.flatMap(({ payload }) => BatchTimes.timeIn(payload) ?? []) }
    }).pipe(Effect.provide(
      Layer.provide(RaftNode.layer({ configuration: ofVoters(["n1"]), settings: { logTailEntriesMax: 1 } }), [
        StorageMemory.layer({ disk }),
        TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
        Layer.succeed(BatchTimes.BatchClock, clock),
        machine
      ])
    ))
  return { seen, run }
}

const write = (node: RaftNode.Service) => Effect.forEach([1, 2, 3], (byte) => node.propose(Uint8Array.of(byte)))

describe("the times of batches", () => {
  it.effect("are written once for each batch, and reach no machine", () =>
    Effect.gen(function*() {
      const { run, seen } = prepare(() => 77)
      assert.deepStrictEqual((yield* run(write)).times, [77, 77, 77])
      assert.deepStrictEqual(seen, ["1", "2", "3"])
    }))

  it.effect("are not written without an archive", () =>
    Effect.map(prepare(undefined).run(write), ({ times }) => assert.isEmpty(times)))

  it.effect("can't be written by a client", () =>
    Effect.gen(function*() {
      const { bytes, sequenced } = BatchTimes.entry(5)
      const { times } = yield* prepare(() => 77).run((node) => Effect.flip(node.proposeInSession(bytes, sequenced)))
      assert.isEmpty(times)
    }))

  it.effect("stay in the log through the snapshots of planned stops", () =>
    Effect.gen(function*() {
      const { run } = prepare(() => 77)
      yield* Effect.andThen(run(write), run(write))
      const { snapshot, times } = yield* run(() => Effect.void)
      assert.isAbove(snapshot.last.index, 12)
      assert.lengthOf(times, 6)
    }))
})
