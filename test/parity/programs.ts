/** Scenarios that need Effect's clients or a fault. Each has a server of its own. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as EffectStore from "effect/persistence/KeyValueStore"
import { Persistence } from "../../src/index.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { RaftNode } from "../../src/services/RaftNode.ts"
import { Storage, StorageError } from "../../src/services/Storage.ts"
import { TestCluster } from "../../src/testing.ts"
import { type Scenario, tagged, tagOf } from "./scenario.ts"
import type { Program } from "./targets.ts"

export interface ProgramScenario extends Pick<Scenario, "claim" | "expected" | "isLong"> {
  readonly run: (
    start: (options: TestCluster.LayerOptions, program: Program<unknown>) => Promise<unknown>
  ) => Promise<unknown>
}

type Disk = Storage["Service"]

const storageWith =
  (change: (disk: Disk) => Partial<Disk>) => (_: string, standard: Layer.Layer<Storage, StorageError>) =>
    Layer.provide(Layer.effect(Storage, Effect.map(Storage, (disk) => ({ ...disk, ...change(disk) }))), standard)

/** Returns a storage that writes only while `disk` is open. */
const stalling = () => {
  const disk = Latch.makeUnsafe(true)
  const storage = storageWith(({ persist }) => ({
    persist: (write) => Effect.andThen(disk.await, () => persist(write))
  }))
  return { disk, storage }
}

const put = (value: string) => KeyValueClient.use((store) => store.put("a", value))

const stored = KeyValueClient.use((store) =>
  Effect.map(store.get("a"), (found) => new TextDecoder().decode(Option.getOrThrow(found).value))
)

const ownNode = Effect.gen(function*() {
  const cluster = yield* Effect.serviceOption(TestCluster.TestCluster)
  return Option.isSome(cluster) ? cluster.value.node("n1") : Option.getOrThrow(yield* Effect.serviceOption(RaftNode))
})

const client = { deadlineMs: 30_000 }

export const programs: ReadonlyArray<ProgramScenario> = [
  {
    claim: "a write to a stalled disk has an unknown outcome, and is applied later",
    run: (start) => {
      const { disk, storage } = stalling()
      return start(
        { storage, client: { deadlineMs: 1500 } },
        Effect.gen(function*() {
          yield* Effect.retry(put("early"), { times: 10 })
          yield* disk.close
          const late = yield* tagged(put("late"))
          yield* disk.open
          yield* Effect.retry(KeyValueClient.use((store) => store.put("b", "")), { times: 10 })
          return [late, yield* stored]
        })
      )
    },
    expected: ["OutcomeUnknown", "late"]
  },
  {
    claim: "a repeated write fails in an expired session, and the next write opens another",
    isLong: true,
    run: (start) => {
      const { disk, storage } = stalling()
      return start(
        { storage, client, sessionTimeoutMs: 1500 },
        Effect.gen(function*() {
          yield* put("early")
          yield* Effect.sleep(1600)
          yield* disk.close
          const repeated = yield* Effect.forkChild(tagged(put("late")))
          // The server gives up after 5 seconds, so the client sends the write again.
          yield* Effect.sleep(7000)
          yield* disk.open
          return [yield* Fiber.join(repeated), yield* stored, yield* tagged(put("next"))]
        })
      )
    },
    expected: ["SessionExpired", "early", "ok"]
  },
  {
    claim: "a snapshot fails on a full disk",
    run: (start) => {
      const full = new StorageError({ reason: "DiskFull", path: "data", message: "no room" })
      const storage = storageWith(() => ({ saveSnapshot: () => Effect.fail(full) }))
      return start(
        { storage, client },
        Effect.gen(function*() {
          yield* put("early")
          return [yield* tagged((yield* ownNode).takeSnapshot), yield* stored]
        })
      )
    },
    expected: ["SnapshotFailed", "early"]
  },
  {
    claim: "an update gives up after another writer has overtaken it 100 times",
    isLong: true,
    run: (start) =>
      start(
        { client },
        Effect.gen(function*() {
          const store = yield* KeyValueClient
          const overtake = Effect.orDie(store.put("_titan/values/default/a", "other"))
          const overtaken: typeof store = { ...store, txn: (...given) => Effect.andThen(overtake, store.txn(...given)) }
          const { cause } = yield* EffectStore.KeyValueStore.use((values) => values.modify("a", () => "own")).pipe(
            Effect.provide(Persistence.layerKeyValueStore()),
            Effect.provideService(KeyValueClient, overtaken),
            Effect.flip
          )
          return [tagOf(cause), Object(cause).attempts]
        })
      ),
    expected: ["Contended", 100]
  }
]

/** These need no storage of their own, so `checkService` runs them too. */
export const services: ReadonlyArray<ProgramScenario> = [
  {
    claim: "the options of Raft and of the client apply",
    run: (start) =>
      start(
        { heartbeatMs: 100, client: { ...client, waitingMax: 1 } },
        Effect.gen(function*() {
          const writes = yield* Effect.all([tagged(put("1")), tagged(put("2"))], { concurrency: 2 })
          // The simulation may run either fiber first.
          return [writes.toSorted(), yield* tagged((yield* RaftClient).transferLeadership("n9"))]
        })
      ),
    expected: [["Overloaded", "ok"], "ChangeRefused"]
  },
  {
    claim: "a read ends at the client's deadline",
    run: (start) =>
      start(
        { client: { deadlineMs: 50 } },
        Effect.gen(function*() {
          const store = yield* KeyValueClient
          const error = yield* Effect.flip(store.get("a", { consistency: "stale", minIndex: Number.MAX_SAFE_INTEGER }))
          return [error._tag, Object(error).deadlineMs]
        })
      ),
    expected: ["DeadlineExceeded", 50]
  },
  {
    claim: "the holder of a revoked lease is told",
    run: (start) =>
      start(
        {},
        Effect.gen(function*() {
          const store = yield* KeyValueClient
          const lease = yield* store.lease({ ttl: "3 seconds" })
          yield* store.leases.revoke(lease)
          return yield* tagged(lease.lost)
        })
      ),
    expected: "LeaseLost"
  }
]
