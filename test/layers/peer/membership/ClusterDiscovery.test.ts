/**
 * New servers next to an existing cluster, embedded in programs and over real connections. If a
 * list of voters grows in code, an empty cluster must never replace one that holds data.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import * as ClientHttp from "../../../../src/layers/client-protocol/ClientHttp.ts"
import { PeerInbox } from "../../../../src/layers/peer/connections/PeerInbox.ts"
import * as TransportHttp from "../../../../src/layers/peer/TransportHttp.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as EditedHandlers from "../../../../src/services/node/recovery/EditedHandlers.ts"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as Readiness from "../../../../src/services/status/Readiness.ts"
import { runHere } from "../../../cli/titan.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { type Line, serving, withLog } from "../../peerNode.ts"

const Counter = StateMachine.make({
  command: Schema.Int,
  result: Schema.Finite,
  query: Schema.Void,
  answer: Schema.Finite,
  state: Schema.Finite,
  initial: 0,
  apply: (total, add) => ({ state: total + add, result: total + add }),
  respond: (total) => total
})

/** A later version of the state machine, with a command that the first version does not know. */
const CounterOfLater = StateMachine.make({
  command: Schema.Union([Schema.Int, Schema.Struct({ factor: Schema.Int })]),
  result: Schema.Finite,
  query: Schema.Void,
  answer: Schema.Finite,
  state: Schema.Finite,
  initial: 0,
  apply: (total, command) => {
    const next = typeof command === "number" ? total + command : total * command.factor
    return { state: next, result: next }
  },
  respond: (total) => total
})

const settings = { electionTimeoutMsMin: 500, electionTimeoutMsMax: 1000, heartbeatIntervalMs: 100 }

interface Started {
  readonly node: RaftNode.Service
  readonly stop: Effect.Effect<void>
}

/** Prepares servers n1, n2 and so on. Each keeps its port and its disk across restarts. */
const machines = Effect.fnUntraced(function*(count: number) {
  const port = yield* freePorts(count)
  const ids = Array.from({ length: count }, (_, i) => `n${i + 1}`)
  const urls = new Map(ids.map((id, i) => [id, `http://127.0.0.1:${port + i}`]))
  const disks = new Map(ids.map((id) => [id, StorageMemory.makeDisk({ clusterId: "counter", nodeId: id })]))
  const start = Effect.fnUntraced(
    function*(
      id: string,
      voters: ReadonlyArray<string>,
      program: Layer.Layer<StateMachine.StateMachine> = Counter.layer,
      addresses: ReadonlyMap<string, string> = urls
    ) {
      const scope = yield* Effect.flatMap(Effect.scope, (parent) => Scope.fork(parent))
      const disk = disks.get(id) ?? assert.fail(`there is no ${id}`)
      const given = new Map([...addresses].filter(([one]) => voters.includes(one)))
      const context = yield* Layer.build(
        RaftNode.layer({ configuration: ofVoters(voters), settings }).pipe(
          Layer.provide(program),
          Layer.provideMerge(TransportHttp.layer({ id, urls: given, refusedRetryMs: 50 })),
          Layer.provide(StorageMemory.layer({ disk }))
        )
      ).pipe(Scope.provide(scope))
      const node = Context.get(context, RaftNode.RaftNode)
      const clients = ClientHttp.layer({ urlOf: (one) => urls.get(one) }).pipe(
        Layer.provide(Layer.succeed(RaftNode.RaftNode, node))
      )
      const port = Number(new URL(urls.get(id) ?? "").port)
      yield* serving(Context.get(context, PeerInbox), port, undefined, clients).pipe(Scope.provide(scope))
      const stop = Scope.close(scope, Exit.void)
      return { node, stop } satisfies Started
    }
  )
  return { urls, start }
})

const until = ({ node }: Started, isSo: (status: RaftNode.Status) => boolean) =>
  Effect.repeat(node.status, { until: isSo, schedule: Schedule.spaced(20) })

const leads = (started: Started) => until(started, ({ role }) => role === "Leader")

const hasNoVoters = ({ configuration }: RaftNode.Status): boolean => configuration.voters.length === 0

/** Reads the total from this server, whether it leads or follows. */
const totalAt = ({ node }: Started) =>
  Counter.on({ propose: node.propose, read: (query) => node.read(query, { consistency: "follower" }) }).read()

/** Adds the servers in one call, as the documentation shows it. */
const addAll = ({ node }: Started, urls: ReadonlyMap<string, string>, ...ids: ReadonlyArray<string>) =>
  node.reconfigure(ids.map((id) => ({ _tag: "Add", id, address: urls.get(id) ?? "", becomes: "Voter" }))).pipe(
    // A leader refuses a change until it has committed its first entry and the previous change.
    Effect.retry({
      while: (error) => error._tag === "ChangeRefused" && (error.reason === "NotReady" || error.reason === "Pending"),
      schedule: Schedule.spaced(20)
    })
  )

const votes = (started: Started, id: string) => until(started, ({ configuration }) => configuration.voters.includes(id))

/** Waits until each of the servers has logged a reason that matches `text`, in any order. */
const haveSaid = (lines: Queue.Dequeue<Line>, nodes: ReadonlyArray<string>, text: RegExp) => {
  const silent = new Set<unknown>(nodes)
  return Effect.repeat(Queue.take(lines), {
    until: ({ annotations: { node, problem, reason } }) => {
      if (text.test(String(reason ?? problem))) silent.delete(node)
      return silent.size === 0
    }
  })
}

const three = ["n1", "n2", "n3"]

/** Starts n1 in a cluster of its own, brings its total to 42, and stops it. */
const withData = Effect.fnUntraced(function*({ start }: Effect.Success<ReturnType<typeof machines>>) {
  const n1 = yield* start("n1", ["n1"])
  yield* leads(n1)
  assert.strictEqual(yield* Counter.on(n1.node).propose(42), 42)
  yield* n1.stop
})

describe("a list of voters that grows from one to three", () => {
  it.live("makes the new servers wait, and they join without a restart when a member adds them", () =>
    Effect.gen(function*() {
      const all = yield* machines(3)
      yield* withData(all)
      const n2 = yield* all.start("n2", three)
      const n3 = yield* all.start("n3", three)
      // The server with the data starts last.
      const n1 = yield* all.start("n1", three)
      yield* leads(n1)
      for (const one of [n2, n3]) {
        const { term } = yield* until(one, hasNoVoters)
        assert.strictEqual(term, 0)
      }
      yield* addAll(n1, all.urls, "n2", "n3")
      yield* votes(n2, "n2")
      yield* votes(n3, "n3")
      assert.strictEqual(yield* Counter.on(n1.node).propose(1), 43)
      assert.deepStrictEqual(yield* Effect.all([totalAt(n2), totalAt(n3)]), [43, 43])
      yield* n1.stop
      yield* Effect.raceFirst(leads(n2), leads(n3))
    }))

  it.live("makes two clusters that refuse each other if it omits the server with the data, and no data is lost", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const all = yield* machines(3)
        yield* withData(all)
        const n2 = yield* all.start("n2", ["n2", "n3"])
        const n3 = yield* all.start("n3", ["n2", "n3"])
        yield* Effect.raceFirst(leads(n2), leads(n3))
        const n1 = yield* all.start("n1", three)
        yield* leads(n1)
        // Adding a server of the other cluster must not let that cluster's log replace this one's.
        const at1 = all.urls.get("n1") ?? ""
        const at2 = all.urls.get("n2") ?? ""
        const added = yield* runHere(["member", "add", "n2", at2, "--endpoint", at1, "--timeout-ms", "30000"])
        assert.strictEqual(added.code, 1)
        assert.match(
          added.stderr,
          /n2 was added and cannot join: it belongs to another cluster, counter, with the voters n2 n3\. .* --join http/
        )
        yield* haveSaid(lines, ["n1"], /n. is not part of the cluster of n., although .* Decide which one to keep/)
        assert.strictEqual(yield* Counter.on(n1.node).propose(1), 43)
      })
    ))
})

describe("a new server whose list lacks the leader", () => {
  const ledByN2 = Effect.gen(function*() {
    const all = yield* machines(3)
    yield* withData(all)
    const n1 = yield* all.start("n1", ["n1"])
    const n2 = yield* all.start("n2", ["n1", "n2"])
    yield* leads(n1)
    yield* addAll(n1, all.urls, "n2")
    yield* votes(n2, "n2")
    yield* n1.node.transferLeadership("n2").pipe(
      Effect.retry({ while: (error) => error._tag === "ChangeRefused", schedule: Schedule.spaced(20) })
    )
    yield* leads(n2)
    return { ...all, n2 }
  })

  for (const isAddedFirst of [false, true]) {
    it.live(`joins if it is added ${isAddedFirst ? "before" : "after"} its start`, () =>
      Effect.gen(function*() {
        const { n2, start, urls } = yield* ledByN2
        if (isAddedFirst) yield* addAll(n2, urls, "n3")
        const n3 = yield* start("n3", ["n1", "n3"])
        if (!isAddedFirst) yield* Effect.andThen(until(n3, hasNoVoters), addAll(n2, urls, "n3"))
        yield* votes(n3, "n2")
        const { configuration } = yield* votes(n3, "n3")
        assert.deepStrictEqual(configuration.voters, three)
        assert.strictEqual(yield* totalAt(n3), 42)
      }))
  }

  it.live("joins although no other server of its list answers", () =>
    Effect.gen(function*() {
      const all = yield* machines(3)
      yield* withData(all)
      const n1 = yield* all.start("n1", ["n1"])
      yield* leads(n1)
      const n3 = yield* all.start("n3", ["n2", "n3"])
      yield* addAll(n1, all.urls, "n3")
      yield* votes(n3, "n1")
      assert.strictEqual(yield* totalAt(n3), 42)
    }))
})

describe("a new cluster", () => {
  it.live("names its absent voter, and begins once that has started", () =>
    Effect.gen(function*() {
      const { start } = yield* machines(3)
      const n1 = yield* start("n1", three)
      yield* start("n2", three)
      const waiting = yield* until(n1, ({ peers }) => peers.some(({ problem }) => problem === undefined))
      assert.match(Readiness.firstFailure(Readiness.ready(waiting)) ?? "", /needs every server .* waits for n3$/)
      yield* start("n3", three)
      const { configuration } = yield* until(n1, ({ leaderId }) => leaderId !== undefined)
      assert.deepStrictEqual(configuration.voters, three)
    }))

  it.live("keeps its connections while it waits for a voter", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { start } = yield* machines(3)
        yield* start("n1", three)
        yield* start("n2", three)
        // The servers have pinged each other by the time of this line.
        const next = Effect.map(Queue.take(lines), ({ text }) => text)
        const text = yield* Effect.repeat(next, { until: (text) => /lost the connection|waits for every/.test(text) })
        assert.include(text, "waits for every voter")
      })
    ))

  it.live("includes a server that can't reach one of the voters, once another voter has begun", () =>
    Effect.gen(function*() {
      const { start, urls } = yield* machines(3)
      const unused = `http://127.0.0.1:${yield* freePorts(1)}`
      const n1 = yield* start("n1", three, Counter.layer, new Map(urls).set("n3", unused))
      yield* start("n2", three)
      yield* until(n1, ({ peers }) => peers.some(({ problem }) => problem === undefined))
      yield* start("n3", three, Counter.layer, new Map(urls).set("n3", unused))
      yield* until(n1, ({ leaderId }) => leaderId !== undefined)
    }))

  it.live("begins on the same disks after a mistake in the first list is corrected", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { start } = yield* machines(3)
        const wrong = [yield* start("n1", ["n1", "n2", "n3"]), yield* start("n2", ["n1", "n2"])]
        yield* haveSaid(lines, ["n1"], /have different lists of voters: n1 n2, and n1 n2 n3/)
        for (const { stop } of wrong) yield* stop
        const n1 = yield* start("n1", ["n1", "n2"])
        const n2 = yield* start("n2", ["n1", "n2"])
        const { configuration } = yield* Effect.raceFirst(leads(n1), leads(n2))
        assert.deepStrictEqual(configuration.voters, ["n1", "n2"])
      })
    ))

  it.live("stops its servers rather than misread commands of a server with a later version", () =>
    Effect.gen(function*() {
      const { start } = yield* machines(3)
      const old = [yield* start("n1", three), yield* start("n2", three)]
      const later = yield* start("n3", three, CounterOfLater.layer)
      const { leaderId } = yield* until(later, ({ leaderId }) => leaderId !== undefined)
      const leader = old.find((_, i) => `n${i + 1}` === leaderId)
      if (leader !== undefined) {
        yield* leader.node.transferLeadership("n3").pipe(
          Effect.retry({ while: (error) => error._tag === "ChangeRefused", schedule: Schedule.spaced(20) })
        )
      }
      yield* leads(later)
      yield* Effect.forkChild(CounterOfLater.on(later.node).propose({ factor: 2 }))
      for (const one of old) yield* until(one, ({ isStopped }) => isStopped)
      // The leader would otherwise refuse the command, because its `apply` has another text.
    }).pipe(Effect.provideService(EditedHandlers.AreRefused, false)))
})
