/** A server in a worker thread, on the two example Layers. Each message names an action to run. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { join } from "node:path"
import { type MessagePort, parentPort, workerData } from "node:worker_threads"
import { Database, JobQueue, Lock, RaftNode, Server, type Storage } from "titan-raft"
import * as PortTransport from "../../examples/portTransport.ts"
import * as SqliteStorage from "../../examples/sqliteStorage.ts"

export interface Given {
  readonly id: string
  readonly peers: Record<string, string>
  readonly root: string
  readonly port: MessagePort
}

const { id, peers, port, root }: Given = workerData

// #region layers
const layers: Server.WithLayers<Storage.StorageError> = {
  storage: (nodeId, _, { clusterId }) => SqliteStorage.layer(join(root, `${nodeId}.db`), { clusterId, nodeId }),
  transport: (nodeId) => PortTransport.layer(nodeId, port)
}
// #endregion

const server = Server.layer({
  id,
  peers,
  directory: join(root, id),
  databases: { shop: {} },
  settings: { logTailEntriesMax: 1, snapshotChunkBytes: 1024 },
  client: { deadlineMs: 40_000 },
  ...layers
})

const runtime = ManagedRuntime.make(Layer.provideMerge(server, Logger.layer([])))

const receipts = JobQueue.make({ name: "receipts", payload: Schema.Int, result: Schema.String })

const orders = Effect.gen(function*() {
  const shop = yield* Database.named("shop")
  const rows = yield* shop.all<{ number: number }>("select number from orders order by rowid")
  return rows.map(({ number }) => number)
})

const actions = {
  status: Effect.flatMap(RaftNode.RaftNode, (node) => node.status),
  snapshot: Effect.flatMap(RaftNode.RaftNode, (node) => node.takeSnapshot),
  createTable: Effect.flatMap(Database.named("shop"), (shop) => shop.run("create table orders (number integer)")),
  /** Only the lock keeps two servers from taking the same number. */
  order: Lock.withLock(
    "orders",
    Effect.fnUntraced(function*() {
      const number = (yield* orders).length + 1
      yield* (yield* Database.named("shop")).run("insert into orders values (?)", [number])
      yield* (yield* receipts).add(number, { id: `order-${number}` })
      return number
    })
  ),
  /** Runs the jobs of all orders, and returns their results. */
  receipts: Effect.gen(function*() {
    const queue = yield* receipts
    yield* Effect.forkChild(queue.work((number) => Effect.succeed(`${number} by ${id}`)))
    return yield* Effect.forEach(yield* orders, (number) => queue.result(`order-${number}`))
  })
}

export type Actions = typeof actions

// A failed action ends the thread with its error.
parentPort?.on("message", async (name: keyof Actions) => {
  parentPort?.postMessage(await runtime.runPromise<unknown, Error>(actions[name]), [])
})
