/**
 * Three processes with disks that stall, fail or are full (`faultyDisk.ts`).
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import { join } from "node:path"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { run } from "../cli/titan.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { type Faults, faultyDisk, setFaults } from "./powerLoss.ts"
import { bytes, caughtUp, withCluster } from "./withCluster.ts"

type Cluster = LocalCluster.LocalCluster

const controlOf = (node: LocalCluster.LocalNode) => `${node.dataDir}-disk`

/** Gives every node its own disk, with faults that the test controls. */
const disks = (root: string) => ({
  nodeOptions: faultyDisk(root).nodeOptions,
  envOf: (id: string) => faultyDisk(join(root, `${id}-disk`)).env
})

/**
 * Timeouts that are longer than the pauses of servers on a busy machine, so that leaders stay long
 * enough for the test.
 */
const patient = ["--election-timeout-ms", "2000-4000"]

/**
 * Limits the number of simultaneous clusters. These tests mostly wait for elections and disks, so
 * three clusters leave the machine idle enough for these timeouts.
 */
const places = Semaphore.makeUnsafe(3)

const withDisks = <A, E>(use: (cluster: Cluster) => Effect.Effect<A, E, RaftClient>) =>
  places.withPermit(withCluster(use, patient, disks))

const faults = (nodes: ReadonlyArray<LocalCluster.LocalNode>, wanted: Faults) =>
  Effect.sync(() => nodes.forEach((node) => setFaults(controlOf(node), wanted)))

/**
 * Retries a write. That may be needed on a busy machine, and writing the same value twice does no
 * harm.
 */
const put = (key: string, value: Uint8Array = bytes(key)) =>
  Effect.flatMap(RaftClient, (client) => Protocol.wire.on(client).propose({ _tag: "Put", key, value })).pipe(
    Effect.retry({ times: 4, while: (error) => error._tag !== "DiskFull" })
  )

const areThere = (keys: ReadonlyArray<string>) =>
  Effect.gen(function*() {
    const store = Protocol.wire.on(yield* RaftClient)
    for (const key of keys) assert.strictEqual((yield* store.read({ _tag: "Get", key }))._tag, "Found", key)
  })

const until = <A, E>(seen: Effect.Effect<A, E>, is: (value: A) => boolean) =>
  seen.pipe(
    Effect.filterOrFail(is, (value) => new LocalCluster.NotReady({ message: JSON.stringify(value) })),
    Effect.retry({ schedule: Schedule.spaced(50), times: 600 })
  )

const othersOf = (cluster: Cluster, node: LocalCluster.LocalNode) => cluster.nodes.filter((one) => one !== node)

describe.concurrent("a leader whose disk stalls", () => {
  it.live(
    "is replaced while writes continue, acknowledges nothing meanwhile, and follows once its disk works again",
    () =>
      withDisks((cluster) =>
        Effect.gen(function*() {
          const leader = yield* cluster.leader
          yield* put("before")
          yield* caughtUp(cluster)
          const { lastApplied } = yield* LocalCluster.status(leader.url)
          yield* faults([leader], { stall: true })
          // The disk stalls only at the next write, so the leader cannot be replaced before one.
          for (let i = 0; i < 20; i++) yield* put(`during-${i}`)
          const next = yield* until(
            LocalCluster.status(othersOf(cluster, leader)[0]?.url ?? ""),
            (status) => status.leader !== null && status.leader.id !== leader.id
          )
          const stalled = yield* LocalCluster.status(leader.url)
          assert.deepStrictEqual([stalled.role === "Leader", stalled.lastApplied], [false, lastApplied])
          assert.isTrue(leader.isRunning())
          const { followers } = yield* LocalCluster.status(next.leader?.url ?? "")
          const matchIndex = followers.find(({ id }) => id === leader.id)?.matchIndex ?? -1
          assert.isAtMost(matchIndex, lastApplied)
          yield* faults([leader], {})
          yield* caughtUp(cluster)
          yield* areThere(["before", ...Array.from({ length: 20 }, (_, i) => `during-${i}`)])
        })
      ),
    300_000
  )
})

describe.concurrent("a server whose disk fails to sync", () => {
  it.live(
    "stops with exit code 1 and names the file and the remedy; the others continue, and it can start again",
    () =>
      withDisks((cluster) =>
        Effect.gen(function*() {
          const leader = yield* cluster.leader
          yield* put("before")
          yield* faults([leader], { failSync: true })
          for (let i = 0; i < 10; i++) yield* put(`during-${i}`)
          assert.strictEqual(yield* leader.ended, 1)
          const said = leader.output()
          assert.match(said, /could not write to \S+\/000000000000001\.wal: EIO.*The node must stop.*next start/)
          assert.notMatch(said, /a defect/)
          yield* faults([leader], {})
          yield* leader.start
          yield* caughtUp(cluster)
          yield* areThere(["before", ...Array.from({ length: 10 }, (_, i) => `during-${i}`)])
        })
      ),
    300_000
  )

  it.live(
    "refuses to start with a reason while its files cannot be read, and starts once they can",
    () =>
      withDisks((cluster) =>
        Effect.gen(function*() {
          const leader = yield* cluster.leader
          yield* put("before")
          yield* leader.stop("SIGKILL")
          yield* faults([leader], { failRead: true })
          for (const _ of [1, 2]) {
            const before = leader.output().length
            yield* leader.start
            assert.strictEqual(yield* leader.ended, 1)
            assert.match(leader.output().slice(before), /could not read \S+\.wal: EIO/)
          }
          yield* faults([leader], {})
          yield* leader.start
          yield* caughtUp(cluster)
          yield* areThere(["before"])
        })
      ),
    300_000
  )

  it.live(
    "continues after short writes",
    () =>
      withDisks((cluster) =>
        Effect.gen(function*() {
          yield* cluster.leader
          yield* caughtUp(cluster)
          yield* faults(cluster.nodes, { shortWrites: true })
          for (let i = 0; i < 5; i++) yield* put(`short-${i}`)
          yield* caughtUp(cluster)
          for (const node of cluster.nodes) yield* node.stop("SIGKILL")
          yield* faults(cluster.nodes, {})
          for (const node of cluster.nodes) yield* node.start
          yield* cluster.leader
          yield* areThere(Array.from({ length: 5 }, (_, i) => `short-${i}`))
        })
      ),
    300_000
  )
})

const mebibyte = new Uint8Array(1 << 20)

/**
 * Writes more than half a segment, so that the next segment is created, or less if the disks are
 * full before. Returns the written keys.
 */
const fill = Effect.gen(function*() {
  const keys: Array<string> = []
  for (let i = 0; i < 9; i++) {
    const outcome = yield* Effect.result(put(`large-${i}`, mebibyte))
    if (outcome._tag === "Success") keys.push(`large-${i}`)
    else if (outcome.failure._tag === "DiskFull") break
    else return yield* outcome.failure
  }
  return keys
})

const isFull = (node: LocalCluster.LocalNode, expected: boolean) =>
  until(
    Effect.promise(async () => (await (await fetch(`${node.url}/readyz`)).json()) as { readonly disk: string }),
    ({ disk }) => (disk === "full") === expected
  )

describe.concurrent("servers whose disks are full", () => {
  it.live(
    "hand over leadership, follow the new leader while writes continue, and report the full disk",
    () =>
      withDisks((cluster) =>
        Effect.gen(function*() {
          const leader = yield* cluster.leader
          yield* caughtUp(cluster)
          yield* faults([leader], { full: true })
          yield* fill
          yield* isFull(leader, true)
          yield* put("after")
          const next = yield* cluster.leader
          assert.notStrictEqual(next.id, leader.id)
          // More data than the current log segment can hold. The server with the full disk waits,
          // and the other two are a majority without it.
          yield* fill
          yield* put("much later")
          assert.isTrue(leader.isRunning())
          yield* faults([leader], {})
          yield* isFull(leader, false)
          yield* caughtUp(cluster)
          yield* areThere(["after", "much later"])
        })
      ),
    300_000
  )

  it.live(
    "refuse writes with 507 and exit code 4, answer reads, and accept writes again once there is space",
    () =>
      withDisks((cluster) =>
        Effect.gen(function*() {
          yield* cluster.leader
          yield* caughtUp(cluster)
          yield* faults(cluster.nodes, { full: true })
          const keys = yield* fill
          for (const node of cluster.nodes) yield* isFull(node, true)
          const refused = yield* until(
            Effect.promise(async () => {
              const response = await fetch(`${(cluster.nodes[0]?.url)}/v1/kv/refused`, { method: "PUT", body: "x" })
              return {
                status: response.status,
                body: (await response.json()) as { readonly _tag: string; readonly outcome: string }
              }
            }),
            ({ status }) => status === 507
          )
          assert.deepInclude(refused.body, { _tag: "DiskFull", outcome: "not-applied" })
          assert.isAtLeast(keys.length, 4)
          yield* areThere(keys)
          const endpoints = cluster.urls.flatMap((url) => ["--endpoint", url])
          const ended = yield* run(["put", "refused", "x", "--timeout-ms", "1500", ...endpoints])
          assert.strictEqual(ended.code, 4)
          assert.match(ended.stderr, /not applied: (the disk of the server that leads is full|no server could answer)/)
          yield* faults(cluster.nodes, {})
          for (const node of cluster.nodes) yield* isFull(node, false)
          yield* put("accepted")
          yield* areThere(["accepted"])
          assert.isTrue(cluster.nodes.every((node) => node.isRunning()))
          assert.strictEqual(
            cluster.nodes.flatMap((node) => node.output().match(/the disk is full: this/g) ?? []).length,
            3
          )
        })
      ),
    300_000
  )
})
