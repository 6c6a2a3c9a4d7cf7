import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type * as Result from "effect/Result"
import type { MachineError } from "../../src/services/Machine.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import type { Status } from "../../src/services/status/NodeStatus.ts"
import * as Readiness from "../../src/services/status/Readiness.ts"
import { Draws } from "../../src/testing/Draws.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { quietly } from "../layers/storageDirectory.ts"
import type { Command, Edit, Release, Releases } from "./editedRules.ts"
import { drawCommand, drawReleases, edits } from "./editedRules.ts"

interface Case {
  readonly edit: Edit
  readonly isVersioned: boolean
  readonly isAlone: boolean
  readonly isLeaderFirst: boolean
}

interface Call {
  readonly command: Command
  readonly outcome: Result.Result<unknown, MachineError>
  readonly sentMs: number
  readonly endedMs: number
}

type Journal = ReadonlyArray<{ readonly id: number; readonly text: string }>

/** Turns off the audit, because it would stop a server that keeps running in production. */
const hosting = ({ isAlone }: Case, { program }: Release): TestCluster.NodeChanges => {
  const unaudited = StateMachine.useSync((machine) => ({ ...machine, audit: () => {} }))
  const layer = Layer.provide(Layer.effect(StateMachine, unaudited), program.layer)
  return isAlone ? { stateMachine: layer } : { machines: { shop: layer } }
}

/** A client of another version may refuse a reply, although the server has done its part. */
const unlessRefusedByClient = <E extends Error>(call: Effect.Effect<unknown, E>): Effect.Effect<unknown, E> =>
  Effect.catchIf(call, ({ message }) => message.includes("the client's schema refuses"), () => Effect.void)

const connect = ({ isAlone }: Case, { program: { definition } }: Release) =>
  definition.client.useSync((client) => ({ _tag, ...payload }: Command): Effect.Effect<unknown, MachineError> =>
    unlessRefusedByClient(Reflect.get(client, _tag)(payload) as Effect.Effect<unknown, MachineError>)
  ).pipe(Effect.provide(definition.layerClient({ alone: isAlone })))

/** Returns the clients of both releases. `load` sends their commands until it is interrupted. */
const clientsOf = Effect.fnUntraced(function*(how: Case, { first, second }: Releases, draws: Draws) {
  const sendFirst = yield* connect(how, first)
  const sendSecond = yield* connect(how, second)
  const calls: Array<Fiber.Fiber<Call>> = []
  const call = Effect.fnUntraced(function*(release: Release) {
    const command = drawCommand(draws, release, calls.length + 1)
    const sent = Effect.result((release === first ? sendFirst : sendSecond)(command))
    const sentMs = yield* Clock.currentTimeMillis
    const fiber = yield* Effect.forkScoped(
      Effect.zipWith(sent, Clock.currentTimeMillis, (outcome, endedMs) => ({ command, outcome, sentMs, endedMs }))
    )
    calls.push(fiber)
    return fiber
  })
  const gapMsMax = draws.pick([100, 300])
  const load = Effect.forever(Effect.gen(function*() {
    yield* call(draws.pick([first, second]))
    yield* Effect.sleep(draws.between(1, gapMsMax))
  }))
  return { call, calls, load }
})

const assertRunning = Effect.gen(function*() {
  const cluster = yield* TestCluster.TestCluster
  assert.ifError(cluster.violation())
  for (const { id, isStopped } of yield* cluster.statuses) assert.isFalse(isStopped, `${id} has stopped`)
  assert.isAtLeast(cluster.running().length, 2)
})

const problemOf = (status: Status): string | undefined => Readiness.firstFailure(Readiness.ready(status))

/** Returns the reason why the server is still not ready after a patient wait. */
const awaitReady = Effect.fnUntraced(function*(id: string) {
  const cluster = yield* TestCluster.TestCluster
  // The first looks come early, because a server must not be ready even for a moment.
  for (let pauseMs = 1;; pauseMs *= 1.5) {
    yield* Effect.sleep(Math.ceil(pauseMs))
    yield* assertRunning
    const problem = problemOf(yield* cluster.node(id).status)
    if (problem === undefined || pauseMs > 1500) return problem
  }
})

/** Returns the steps of an operator, who waits until each restarted server is ready. */
const operate = Effect.fnUntraced(function*(how: Case, { first, second }: Releases, draws: Draws) {
  const cluster = yield* TestCluster.TestCluster
  const running = new Map(cluster.ids.map((id) => [id, first]))
  const downtimes: Array<{ readonly fromMs: number; readonly toMs: number }> = []
  // A planned stop takes a snapshot, so that the next program finds no old command in the log.
  const plannedShare = draws.pick([0, 0.5, 1])
  const pauseMs = draws.pick([0, 1000])
  const snapshot = (id: string) => Effect.ignore(cluster.node(id).takeSnapshot)
  const start = Effect.fnUntraced(function*(id: string, release: Release) {
    const started = yield* Effect.result(cluster.restartWith(id, hosting(how, release)))
    if (started._tag === "Failure") return started.failure.message
    running.set(id, release)
    return yield* awaitReady(id)
  })
  /** Returns the server that refuses the second release, or is not ready with it. */
  const deploy = Effect.gen(function*() {
    const leader = yield* cluster.awaitLeader
    const followers = draws.shuffled(cluster.ids.filter((id) => id !== leader))
    for (const id of how.isLeaderFirst ? [leader, ...followers] : [...followers, leader]) {
      if (draws.happens(plannedShare)) yield* snapshot(id)
      yield* cluster.crash(id)
      const fromMs = yield* Clock.currentTimeMillis
      yield* Effect.sleep(draws.pick([0, 500]))
      downtimes.push({ fromMs, toMs: yield* Clock.currentTimeMillis })
      const problem = yield* start(id, second)
      if (problem !== undefined) return { id, isFirst: downtimes.length === 1, problem }
      // A looser program does its harm only while it leads.
      if (how.isLeaderFirst && draws.happens(0.7)) {
        yield* Effect.ignore(cluster.client.transferLeadership(id))
        yield* Effect.sleep(1500)
      }
      yield* Effect.sleep(pauseMs)
    }
    return undefined
  })
  /** Follows the manual. A server that has run the release needs the leader's state. */
  const putBack = Effect.fnUntraced(function*(id: string) {
    if (running.get(id) === second) {
      yield* Effect.forEach(cluster.running(), snapshot)
      yield* cluster.crash(id)
      // A damaged snapshot counts like one that was moved away.
      cluster.disks.get(id)?.damageSnapshot()
    }
    return yield* start(id, first)
  })
  return { deploy, downtimes, putBack, running }
})

const journalAt = Effect.fnUntraced(function*({ isAlone }: Case, id: string, { program }: Release) {
  const cluster = yield* TestCluster.TestCluster
  const { readStale } = program.on(cluster.node(id), isAlone ? undefined : "shop")
  const journal: Journal = Reflect.get((yield* readStale({ _tag: "Journal" })).answer, "value")
  // A stricter program may refuse to answer with older orders, but then all its servers must.
  const orders = yield* Effect.match(unlessRefusedByClient(readStale({ _tag: "Orders" })), {
    onFailure: ({ message }) => message,
    onSuccess: () => "answered"
  })
  return { journal, orders }
})

const checkCall = ({ isVersioned }: Case, journal: Journal, { command, outcome }: Call): void => {
  const error = outcome._tag === "Failure" ? outcome.failure : undefined
  const about = `${JSON.stringify(command)}: ${error?.message ?? "acknowledged"}`
  const entries = journal.filter(({ id }) => id === command.id)
  if (error?.outcome === "unknown") assert.isAtMost(entries.length, 1, about)
  else assert.lengthOf(entries, error === undefined ? 1 : 0, about)
  if (command._tag === "Ship") {
    assert.lengthOf(journal.filter(({ id }) => id === -command.id), entries.length, `the reminder of ${about}`)
  } else if (!isVersioned) {
    for (const { text } of entries) assert.strictEqual(text, `${command.cents} ${command.mail}`)
  }
}

const hasChangedHandler = ({ edit, isVersioned }: Case): boolean => edit.shows !== undefined && !isVersioned

/** Tells where a changed handler has shown. */
type Ending = "at the first server" | "later" | "never"

const run = Effect.fnUntraced(function*(how: Case, releases: Releases, draws: Draws) {
  const cluster = yield* TestCluster.TestCluster
  const { first, second } = releases
  const isByTheRules = how.isVersioned || how.edit.isAllowed === true
  const { call, calls, load } = yield* clientsOf(how, releases, draws.fork())
  const { deploy, downtimes, putBack, running } = yield* operate(how, releases, draws)
  for (const id of cluster.ids) assert.ifError(yield* awaitReady(id))
  for (let count = draws.between(1, 3); count > 0; count--) yield* Fiber.join(yield* call(first))
  const loading = yield* Effect.forkChild(load)
  const stop = yield* deploy
  const isUnnoticed = hasChangedHandler(how) && stop?.isFirst !== true
  const mayStop = !isByTheRules && (stop?.isFirst === true || isUnnoticed)
  if (!mayStop) assert.ifError(stop?.problem)
  if (stop !== undefined) assert.match(stop.problem, /schema|version|handler/)
  // After a later stop, the operator must first choose between the old state and the new one.
  if (stop?.isFirst) assert.ifError(yield* putBack(stop.id))
  yield* Effect.sleep("2 seconds")
  yield* Fiber.interrupt(loading)
  for (let count = isByTheRules ? 4 : 0; count > 0; count--) {
    const { outcome } = yield* Fiber.join(yield* call(second))
    assert.ifError(outcome._tag === "Failure" ? outcome.failure : undefined)
  }
  const ended = yield* Fiber.joinAll(calls)
  yield* Effect.sleep("3 seconds")
  yield* assertRunning
  const statuses = yield* cluster.statuses
  const ready = statuses.filter((status) => problemOf(status) === undefined).map(({ id }) => id)
  // The first server may diverge after it was ready, and the second one is then not ready either.
  assert.isAtLeast(ready.length, isUnnoticed ? 1 : 3, statuses.map(problemOf).join("\n"))
  const [one, ...others] = yield* Effect.forEach(ready, (id) => journalAt(how, id, running.get(id) ?? first))
  for (const other of others) assert.deepStrictEqual(other, one)
  for (const sent of ended) checkCall(how, one?.journal ?? [], sent)
  const { fromMs = 0, toMs = 0 } = downtimes[0] ?? {}
  const missed = ended.filter(({ command, endedMs, outcome, sentMs }) =>
    outcome._tag === "Success" && sentMs > fromMs && endedMs < toMs && how.edit.shows?.(command)
  )
  if (isUnnoticed) assert.isEmpty(missed, "the first server has applied a changed command, and become ready")
  const ending: Ending = stop?.isFirst ? "at the first server" : ready.length < 3 ? "later" : "never"
  return ending
}, Effect.scoped)

const both = [false, true]
const cases: ReadonlyArray<Case> = edits.flatMap((edit) =>
  both.flatMap((isVersioned) =>
    both.flatMap((isAlone) => both.map((isLeaderFirst) => ({ edit, isVersioned, isAlone, isLeaderFirst })))
  )
)

/** Chance decides whether a handler is noticed, so these cases get more seeds. */
const more = Array.from({ length: 8 }, () => cases.filter(hasChangedHandler)).flat()

const seedsOfCi: ReadonlySet<number> = new Set([3, 18, 42, 44, 146, 186])

describe("a release with edited rules is deployed, or stops at its first server", () => {
  const endings = new Map<string, ReadonlyArray<Ending>>()
  afterAll(() => {
    for (const [name, all] of endings) {
      const counts = [...new Set(all.toSorted())].map((one) => `${all.filter((other) => other === one).length} ${one}`)
      Effect.runSync(Console.log(`${name}, ${all.length} deployments, noticed: ${counts.join(", ")}`))
    }
  })

  for (const [seed, how] of [...cases, ...cases, ...more].entries()) {
    const { edit, isAlone, isLeaderFirst, isVersioned } = how
    const where = `${isVersioned ? "new" : "same"} version, ${isAlone ? "alone" : "beside the store"}`
    const title = `seed ${seed}: ${edit.name}, ${where}, leader ${isLeaderFirst ? "first" : "last"}`
    const test = Effect.fnUntraced(function*() {
      const draws = new Draws(seed)
      const releases = drawReleases(draws, edit, isVersioned)
      const cluster = TestCluster.layer({ seed, client: { deadlineMs: 30_000 }, ...hosting(how, releases.first) })
      const ending = yield* quietly(Effect.provide(run(how, releases, draws), cluster))
      if (hasChangedHandler(how)) endings.set(edit.name, [...endings.get(edit.name) ?? [], ending])
    })
    it.effect(title, test, { tags: seedsOfCi.has(seed) ? ["slow"] : ["long/seeds"] })
  }
})
