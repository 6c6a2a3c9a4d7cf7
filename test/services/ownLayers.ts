/** A storage and a transport with only the required members, and a use of every feature. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { Database, JobQueue, Lock, RaftClient, StateMachine, StorageMemory } from "../../src/index.ts"
import type { OwnStorage, OwnTransport } from "../../src/services/adapters/OwnLayers.ts"
import { Storage, type StorageError } from "../../src/services/Storage.ts"
import { type Inbound, Transport } from "../../src/services/Transport.ts"

export const bareStorage = Layer.effect(Storage)(Effect.map(Storage, (storage) => {
  const optional = new Set([
    "begin",
    "checkSnapshot",
    "machineNotes",
    "prepareSnapshot",
    "space",
    "trialNotes",
    "verdictNotes",
    "writes"
  ])
  return Object.fromEntries(Object.entries(storage).filter(([name]) => !optional.has(name))) as typeof storage
}))

export const bareTransport = Layer.effect(Transport)(
  Effect.map(Transport, ({ contacts, inbound, reconfigure, send }) => ({ contacts, inbound, reconfigure, send }))
)

interface Layers {
  readonly storage: OwnStorage<StorageError>
  readonly transport: OwnTransport
}

export const decorated: Layers = {
  storage: (_, standard) => Layer.provide(bareStorage, standard),
  transport: (_, standard) => Layer.provide(bareTransport, standard)
}

/** Returns the options of one cluster that uses no standard Layer. */
export const replaced = (): Layers => {
  const disks = new Map<string, StorageMemory.Disk>()
  const inboxes = new Map<string, (event: Inbound) => void>()
  return {
    storage: (nodeId, _, { clusterId }) => {
      const disk = disks.get(nodeId) ?? StorageMemory.makeDisk({ clusterId, nodeId })
      disks.set(nodeId, disk)
      return Layer.provide(bareStorage, StorageMemory.layer({ disk }))
    },
    transport: (from) =>
      Layer.succeed(Transport, {
        send: (to, message) => Effect.sync(() => inboxes.get(to)?.({ _tag: "Received", from, message })),
        reconfigure: () => Effect.void,
        inbound: (deliver) =>
          Effect.acquireRelease(
            Effect.sync(() => void inboxes.set(from, deliver)),
            () => Effect.sync(() => inboxes.delete(from))
          ),
        contacts: Effect.succeed([])
      })
  }
}

export const Visits = StateMachine.reducer({
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => total + add
})

export const features = {
  machines: { visits: Visits },
  databases: { shop: { migrations: { orders: "create table orders (item text)" } } }
}

/** Uses a lock, a queue, a database and a named machine, for the `count`th time. */
export const useFeatures = Effect.fnUntraced(function*(count: number) {
  const client = yield* RaftClient.RaftClient
  const shop = Database.make(client, "shop")
  yield* Lock.withLock("report", () => shop.run("insert into orders values ('tea')"))
  yield* (yield* JobQueue.make({ name: "emails", payload: Schema.String })).add("hello")
  assert.lengthOf(yield* shop.all("select item from orders"), count)
  assert.strictEqual(yield* Visits.on(client, "visits").propose(1), count)
})
