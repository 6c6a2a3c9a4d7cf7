/**
 * Fills the small heaps of three real servers until the leader refuses more. They must then still
 * restart, send and receive a snapshot, grant locks, and let the data be deleted.
 *
 * @module-tag long/memory
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Predicate from "effect/Predicate"
import * as Schedule from "effect/Schedule"
import { join } from "node:path"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import { connect, type TitanClient } from "../../src/promise.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { caughtUp, temporaryDirectory } from "../processes/withCluster.ts"
import { type Data, sorted, type Way, ways } from "./ways.ts"

const nodeOptions = ["--max-old-space-size=96", "--max-semi-space-size=4"]

/** Requests outlast a restart of all servers. */
const deadlineMs = 60_000

/** This many rounds of any way exceed the heap. */
const roundsMax = 3000

const patiently = { schedule: Schedule.spaced(100), times: 300 }

const connected = ({ urls }: LocalCluster.LocalCluster) =>
  Effect.acquireRelease(
    Effect.sync(() => connect({ endpoints: urls, deadlineMs })),
    (titan) => Effect.promise(() => titan.close())
  )

const takeLock = (titan: TitanClient): Effect.Effect<void> =>
  Effect.promise((signal) => titan.lock("bystander", () => {}, { signal, ttl: deadlineMs }))

let names = 0

/** Returns the number of new items, which is 0 after a refusal. */
const grow = (data: Data): Effect.Effect<number> =>
  Effect.promise(() =>
    data.grow(String(names++)).catch((error: unknown) => {
      // A full leader hands over, and the next one may refuse the retry of an unanswered command.
      if (Predicate.isTagged(error, "OutcomeUnknown")) return 0
      if (!Predicate.isTagged(error, "DiskFull")) throw error
      assert.propertyVal(error, "outcome", "not-applied")
      return 0
    })
  )

/** Grows until ten attempts in a row are refused, because a server may find room again. */
const fill = Effect.fnUntraced(function*(data: Data) {
  let acknowledged = 0
  for (let round = 0, refusals = 0; refusals < 10; round++) {
    assert.isBelow(round, roundsMax, "growth is never refused")
    const added = yield* grow(data)
    acknowledged += added
    refusals = added > 0 ? 0 : refusals + 1
    if (added === 0) yield* Effect.sleep(100)
  }
  return acknowledged
})

const kill = (node: LocalCluster.LocalNode): Effect.Effect<unknown> =>
  Effect.suspend(() => {
    assert.isTrue(node.isRunning(), `${node.id} has crashed`)
    return node.stop("SIGKILL")
  })

/** A follower that holds the full state receives another copy of it. Returns that follower. */
const catchUpBySnapshot = Effect.fnUntraced(function*(cluster: LocalCluster.LocalCluster, titan: TitanClient) {
  const leader = yield* cluster.leader
  const follower = cluster.nodes.find((node) => node !== leader) ?? assert.fail("no follower")
  yield* kill(follower)
  const { lastLogIndex } = yield* LocalCluster.status(leader.url)
  yield* Effect.repeat(takeLock(titan), { times: 5 })
  yield* Effect.promise(async () => {
    const response = await fetch(`${leader.url}/v1/snapshot`, { method: "POST" })
    assert.strictEqual(response.status, 200, await response.text())
  })
  const isCompacted = ({ prevLogIndex }: LocalCluster.Status): boolean => prevLogIndex > lastLogIndex
  assert.isTrue(
    isCompacted(yield* Effect.repeat(LocalCluster.status(leader.url), { ...patiently, until: isCompacted }))
  )
  yield* follower.start
  yield* caughtUp(cluster)
  return follower
})

const fillAndFree = Effect.fnUntraced(function*(cluster: LocalCluster.LocalCluster, chosen: ReadonlyArray<Way>) {
  const titan = yield* connected(cluster)
  const raft = yield* RaftClient
  const kinds = chosen.map((way) => way({ titan, raft }))
  const counts = Effect.forEach(kinds, ({ count }) => Effect.promise(count))
  // A command of unknown outcome may still commit after a read, but not after a later write.
  const finalCounts = Effect.andThen(takeLock(titan), counts)

  assert.notInclude(yield* Effect.forEach(kinds, grow), 0)
  const first = yield* counts
  const acknowledged = yield* Effect.forEach(kinds, fill, { concurrency: "unbounded" })
  const full = yield* finalCounts
  for (const [i, count] of acknowledged.entries()) {
    // A refused round may have added some of its items.
    assert.isAtLeast((full[i] ?? 0) - (first[i] ?? 0), count)
  }

  yield* Effect.forEach(cluster.nodes, kill)
  yield* Effect.forEach(cluster.nodes, ({ start }) => start)
  assert.deepStrictEqual(yield* counts, full)
  yield* caughtUp(cluster)

  // A restart must not make the servers forget how full they are.
  yield* Effect.forEach(kinds, fill, { concurrency: "unbounded" })
  const refilled = yield* finalCounts
  const follower = yield* catchUpBySnapshot(cluster, titan)
  yield* Effect.retry(raft.transferLeadership(follower.id), patiently)
  assert.deepStrictEqual(yield* counts, refilled)

  yield* Effect.forEach(kinds, ({ free }) => Effect.promise(free))
  assert.deepStrictEqual(yield* counts, kinds.map(() => 0))
  for (const data of kinds) {
    const added = yield* Effect.repeat(grow(data), { ...patiently, until: (count) => count > 0 })
    assert.isAbove(added, 0, "growth is still refused after all data was deleted")
  }
  yield* caughtUp(cluster)
})

const program = join(import.meta.dirname, "server.ts")

const start = Effect.flatMap(temporaryDirectory, (root) => LocalCluster.make({ size: 3, root, nodeOptions, program }))

const logsOnError = ({ nodes }: LocalCluster.LocalCluster) =>
  Effect.onError(() => Effect.logError(nodes.map((node) => node.output().slice(-3000)).join("\n")))

const check = Effect.fnUntraced(function*(chosen: ReadonlyArray<Way>) {
  const cluster = yield* start
  const bystander = yield* connected(cluster)
  yield* Effect.gen(function*() {
    yield* takeLock(bystander)
    const work = yield* Effect.forkChild(fillAndFree(cluster, chosen))
    // The bystander awaits each lock, so one that never comes fails the test too.
    while (work.pollUnsafe() === undefined) {
      yield* takeLock(bystander)
      yield* Effect.timeoutOption(Fiber.join(work), 1000)
    }
    yield* Fiber.join(work)
  }).pipe(
    Effect.provide(RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs })),
    logsOnError(cluster)
  )
}, Effect.scoped)

describe("servers grant locks, restart, catch up and become free again", { timeout: 240_000 }, () => {
  for (const [name, way] of Object.entries(ways)) it.live(`with a heap full of ${name}`, () => check([way]))

  it.live("with a heap full of a mixture", () => check(Object.values(ways)))
})

describe("servers keep running", { timeout: 240_000 }, () => {
  it.live("with more watches than they allow", () =>
    Effect.gen(function*() {
      const cluster = yield* start
      const watcher = yield* connected(cluster)
      yield* Effect.andThen(takeLock(watcher), caughtUp(cluster))
      for (let i = 0; i < 6500; i++) void watcher.watch(`users/${i}/`).next().catch(() => {})
      const isFull = Effect.promise(() => fetch(`${cluster.urls[0]}/v1/status`).then((answer) => answer.text())).pipe(
        Effect.map((text) => /"subscriptions","used":(\d+),"max":\1\b/.test(text))
      )
      assert.isTrue(yield* Effect.repeat(isFull, { ...patiently, until: Boolean }))
      yield* takeLock(yield* connected(cluster))
      yield* Effect.forEach(cluster.nodes, kill)
    }))

  // Alone, a server applies commands faster than its snapshots can tell the size of the map.
  it.live("after a bulk import into a sorted map, and restart", () =>
    Effect.gen(function*() {
      const cluster = yield* LocalCluster.make({ size: 1, root: yield* temporaryDirectory, nodeOptions, program })
      const titan = yield* connected(cluster)
      yield* Effect.gen(function*() {
        const raft = yield* RaftClient
        const data = sorted({ titan, raft })
        const importAndRestart = Effect.gen(function*() {
          yield* Effect.all(Array.from({ length: 16 }, () => fill(data)), { concurrency: "unbounded" })
          const count = yield* Effect.promise(data.count)
          yield* Effect.andThen(takeLock(titan), raft.takeSnapshots)
          for (const node of cluster.nodes) yield* Effect.andThen(kill(node), node.start)
          assert.strictEqual(yield* Effect.promise(data.count), count)
          return count
        })
        // An entry and its copy take over 110 bytes, and the rest of the server over 20 MB.
        for (let i = 0; i < 2; i++) assert.isBelow(yield* importAndRestart, 500_000)
      }).pipe(Effect.provide(RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs })), logsOnError(cluster))
    }))

  it.live.each([1, 3])(
    "if the program leaks on %i of them, and refuse writes only without a majority",
    (count) =>
      Effect.gen(function*() {
        const cluster = yield* start
        const titan = yield* connected(cluster)
        const put = (key: string) =>
          Effect.promise(() => titan.put(key, "x".repeat(500_000)).then(() => "ok", ({ _tag }) => _tag))
        yield* Effect.forEach("abcdefghijklmn", put)
        const leak = Effect.fnUntraced(function*(node: LocalCluster.LocalNode) {
          process.kill(node.pid() ?? assert.fail("no process"), "SIGUSR2")
          yield* Effect.sleep(50)
          return Object(yield* LocalCluster.status(node.url)).withoutMemory?.includes(node.id) === true
        })
        const leaking = count === 1 ? [yield* cluster.leader] : cluster.nodes
        yield* Effect.forEach(leaking, (node) => Effect.repeat(leak(node), { times: 200, until: Boolean }), {
          concurrency: 3
        })
        assert.strictEqual(yield* put("z"), count === 1 ? "ok" : "DiskFull")
        yield* takeLock(titan)
      })
  )
})
