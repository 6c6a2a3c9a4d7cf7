/**
 * Tests whole nodes over real connections. One node is down while the members change.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { type Change, ofVoters } from "../../../../src/domain/Configuration.ts"
import * as TransportHttp from "../../../../src/layers/peer/TransportHttp.ts"
import * as TransportSocket from "../../../../src/layers/peer/TransportSocket.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import { failuresTolerated } from "../../../../src/server/metrics/FailuresTolerated.ts"
import type * as RaftNode from "../../../../src/services/RaftNode.ts"
import * as Readiness from "../../../../src/services/status/Readiness.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { prepare, statusWhen } from "../../peerCluster.ts"
import { disk, newDisk } from "../../peerDisks.ts"
import { withLog } from "../../peerNode.ts"

const ids = ["n1", "n2", "n3", "n4", "n5"]
const settings = { electionTimeoutMsMin: 300, electionTimeoutMsMax: 600, heartbeatIntervalMs: 50 }
const often = Schedule.spaced(20)

const isConnected = ({ leaderId, peers }: RaftNode.Status): boolean =>
  leaderId !== undefined && peers.length === 4 && peers.every(({ problem }) => problem === undefined)

/** Starts five voters, and waits until each knows the disks of all others. */
const startFive = Effect.fnUntraced(function*(layer = TransportSocket.layer) {
  const port = yield* freePorts(ids.length + 1)
  const urls = new Map(ids.map((id, i) => [id, `http://127.0.0.1:${port + i}`]))
  const disks = new Map(ids.map((id) => [id, newDisk(id)]))
  const running = new Map<string, { readonly node: RaftNode.Service; readonly scope: Scope.Closeable }>()
  const diskOf = (id: string) => disks.get(id) ?? assert.fail(id)
  const nodeOf = (id: string) => running.get(id)?.node ?? assert.fail(id)
  const launch = Effect.fnUntraced(function*(id: string, of = diskOf(id), known = urls) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const { run, transport } = yield* Scope.provide(prepare({ id, urls: known, disk: of, layer }), scope)
    const node = yield* Scope.provide(run(ofVoters(ids, urls), settings), scope)
    return { node, scope, refused: transport.diskRefused }
  })
  const start = (id: string) => Effect.tap(launch(id), (started) => Effect.sync(() => running.set(id, started)))
  const stop = (id: string) =>
    Effect.suspend(() => {
      const { scope } = running.get(id) ?? assert.fail(id)
      running.delete(id)
      return Scope.close(scope, Exit.void)
    })
  const leader = Effect.suspend(() => Effect.forEach(running.values(), ({ node }) => node.status)).pipe(
    Effect.flatMap((all) => Effect.fromNullishOr(all.find(({ role }) => role === "Leader"))),
    Effect.retry(often)
  )
  const change = (one: Change) => Effect.retry(Effect.flatMap(leader, ({ id }) => nodeOf(id).reconfigure([one])), often)
  const allConnected = Effect.forEach(ids, (id) => Effect.suspend(() => statusWhen(nodeOf(id), isConnected)))
  yield* Effect.forEach(ids, start)
  yield* allConnected
  return {
    start,
    stop,
    leader,
    change,
    nodeOf,
    diskOf,
    allConnected,
    /** Starts `id` with this disk at a further address. */
    startBeside: (id: string, of: ReturnType<typeof newDisk>) =>
      launch(id, of, new Map(urls).set(id, `http://127.0.0.1:${port + ids.length}`)),
    loseDisk: (id: string) => Effect.andThen(stop(id), Effect.sync(() => void disks.set(id, newDisk(id)))),
    remove: (id: string) => change({ _tag: "Remove", id }),
    add: (id: string) => change({ _tag: "Add", id, address: urls.get(id) ?? "", becomes: "Voter" })
  }
})

type Five = Effect.Success<ReturnType<typeof startFive>>

const votes = (cluster: Five, id: string) =>
  Effect.suspend(() =>
    statusWhen(
      cluster.nodeOf(id),
      (status) => status.configuration.voters.includes(id) && status.commitIndex > 0 && status.isConfigurationCommitted
    )
  )

/** Gives n1 a new disk, as the manual says. */
const replace = Effect.fnUntraced(function*(cluster: Five) {
  yield* cluster.loseDisk("n1")
  yield* cluster.remove("n1")
  const started = yield* cluster.start("n1")
  yield* cluster.add("n1")
  yield* votes(cluster, "n1")
  return started
})

const quietly = <Step extends Effect.Effect<unknown, unknown, Scope.Scope>>(test: () => Generator<Step, void>) => () =>
  withLog(() => Effect.gen(test))

describe("a server that was down while a disk was replaced", () => {
  for (const [kind, layer] of [["Effect RPC", TransportHttp.layer], ["frames", TransportSocket.layer]] as const) {
    it.live(
      `accepts the disk from the new server alone, after two replacements, over ${kind}`,
      quietly(function*() {
        const cluster = yield* startFive(layer)
        yield* cluster.stop("n5")
        yield* replace(cluster)
        const n1 = yield* replace(cluster)
        for (const id of ["n2", "n3", "n4"]) yield* cluster.stop(id)
        const n5 = yield* cluster.start("n5")
        const hasN1 = ({ peers }: RaftNode.Status) => peers.some(({ id, problem }) => id === "n1" && !problem)
        const { peers } = yield* Effect.raceFirst(statusWhen(n5.node, hasN1), n1.refused)
        assert.strictEqual(peers[0]?.diskId, cluster.diskOf("n1").identity.diskId)
      })
    )
  }

  it.live(
    "doesn't spread the former disk before the new server has started",
    quietly(function*() {
      const cluster = yield* startFive()
      yield* cluster.stop("n5")
      yield* cluster.loseDisk("n1")
      yield* cluster.remove("n1")
      yield* cluster.add("n1")
      const n5 = yield* cluster.start("n5")
      yield* statusWhen(n5.node, ({ configuration }) => configuration.learners.includes("n1"))
      const n1 = yield* cluster.start("n1")
      yield* Effect.raceFirst(Effect.andThen(votes(cluster, "n1"), cluster.allConnected), n1.refused)
      assert.strictEqual((yield* n5.node.status).peers[3]?.diskId, cluster.diskOf("n1").identity.diskId)
    })
  )

  it.live(
    "doesn't stop the new server when it returns during the removal",
    quietly(function*() {
      const cluster = yield* startFive()
      yield* cluster.stop("n5")
      yield* cluster.loseDisk("n1")
      yield* cluster.remove("n1")
      // n5 can't catch up, because only n2 runs beside it.
      for (const id of ["n3", "n4"]) yield* cluster.stop(id)
      yield* statusWhen(cluster.nodeOf("n2"), ({ leaderId }) => leaderId === undefined)
      yield* cluster.start("n5")
      const n1 = yield* cluster.start("n1")
      yield* Effect.raceFirst(
        n1.refused,
        Effect.gen(function*() {
          yield* statusWhen(n1.node, ({ peers }) => peers.some(({ reason }) => reason?.includes("another disk")))
          for (const id of ["n3", "n4"]) yield* cluster.start(id)
          yield* cluster.add("n1")
          assert.lengthOf((yield* votes(cluster, "n1")).configuration.voters, 5)
          yield* cluster.allConnected
        })
      )
    })
  )
})

it.live(
  "a server that has lost its disk without a removal stops, although another server is down",
  quietly(function*() {
    const cluster = yield* startFive()
    for (const id of ["n3", "n4", "n5"]) yield* cluster.stop(id)
    yield* cluster.loseDisk("n1")
    yield* statusWhen(cluster.nodeOf("n2"), ({ leaderId }) => leaderId === undefined)
    const { refused } = yield* cluster.start("n1")
    assert.include((yield* Effect.flip(refused)).message, "n2 knows n1 with another disk")
  })
)

describe("a server that was removed while it was down", () => {
  const saysSo = Effect.fnUntraced(function*(node: RaftNode.Service) {
    const status = yield* statusWhen(node, ({ removedBy }) => removedBy !== undefined)
    assert.include(Readiness.firstFailure(Readiness.ready(status)), "n1 was removed from its cluster. Stop it")
  })

  it.live(
    "says so, and takes part when it is added again",
    quietly(function*() {
      const cluster = yield* startFive()
      yield* cluster.stop("n1")
      yield* cluster.remove("n1")
      // Only the leader that has removed a server goes on sending to it, for a while.
      yield* cluster.change({ _tag: "Demote", id: (yield* cluster.leader).id })
      yield* cluster.change({ _tag: "Remove", id: "n1" })
      const n1 = yield* cluster.start("n1")
      yield* saysSo(n1.node)
      yield* cluster.add("n1")
      yield* cluster.allConnected
      assert.isUndefined((yield* n1.node.status).removedBy)
    })
  )

  it.live(
    "says so if its id belongs to a new disk, which stays the member",
    quietly(function*() {
      const cluster = yield* startFive()
      const former = cluster.diskOf("n1")
      yield* replace(cluster)
      yield* saysSo((yield* cluster.startBeside("n1", former)).node)
      const known = (yield* cluster.allConnected).flatMap(({ peers }) => peers.filter(({ id }) => id === "n1"))
      assert.deepStrictEqual([...new Set(known.map(({ diskId }) => diskId))], [cluster.diskOf("n1").identity.diskId])
    })
  )
})

it.live(
  "the leader counts one failure less while two followers refuse each other",
  quietly(function*() {
    const cluster = yield* startFive()
    const tolerates = (count: number) =>
      Effect.repeat(cluster.leader, { until: (status) => failuresTolerated({ status }) === count, schedule: often })
    const { id: leader } = yield* tolerates(2)
    const [one = "", other = ""] = ids.filter((id) => id !== leader)
    yield* cluster.stop(one)
    yield* Effect.gen(function*() {
      const { knownDisks, rememberDisks } = yield* Storage
      yield* rememberDisks({ isAdmitted: true, disks: new Map(knownDisks.disks).set(other, disk("a")) })
    }).pipe(Effect.provide(StorageMemory.layer({ disk: cluster.diskOf(one) })))
    // A server in its first life would stop.
    yield* cluster.stop(other)
    for (const id of [other, one]) yield* cluster.start(id)
    const status = yield* Effect.repeat(cluster.leader, {
      until: ({ followers, refusals }) => refusals?.length === 2 && followers.every((one) => one.matchIndex > 0),
      schedule: often
    }).pipe(Effect.andThen(tolerates(1)))
    assert.sameMembers(status.refusals?.map(({ id }) => id) ?? [], [one, other])
  })
)
