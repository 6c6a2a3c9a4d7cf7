import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { MachineError } from "../../src/services/Machine.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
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
}

type Journal = ReadonlyArray<{ readonly id: number; readonly text: string }>

/** Turns off the audit, because it would stop a server that keeps running in production. */
const hosting = ({ isAlone }: Case, { program }: Release): TestCluster.NodeChanges => {
  const unaudited = StateMachine.useSync((machine) => ({ ...machine, audit: () => {} }))
  const layer = Layer.provide(Layer.effect(StateMachine, unaudited), program.layer)
  return isAlone ? { stateMachine: layer } : { machines: { shop: layer } }
}

/** A client dies at a reply that its own checks refuse, although the server has done its part. */
const unlessRefusedByClient = <E>(call: Effect.Effect<unknown, E>): Effect.Effect<unknown, E> =>
  Effect.catchDefect(call, (defect) => Schema.isSchemaError(defect) ? Effect.void : Effect.die(defect))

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
    const fiber = yield* Effect.forkScoped(Effect.map(sent, (outcome) => ({ command, outcome })))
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

/** Returns the steps of an operator, who waits until each restarted server is ready. */
const operate = Effect.fnUntraced(function*(how: Case, first: Release, draws: Draws) {
  const cluster = yield* TestCluster.TestCluster
  const running = new Map(cluster.ids.map((id) => [id, first]))
  // A planned stop takes a snapshot, so that the next program finds no old command in the log.
  const plannedShare = draws.pick([0, 0.5, 1])
  const pauseMs = draws.pick([0, 1000])
  const assertRunning = Effect.gen(function*() {
    assert.ifError(cluster.violation())
    for (const { id, isStopped } of yield* cluster.statuses) assert.isFalse(isStopped, `${id} has stopped`)
    assert.isAtLeast(cluster.running().length, 2)
  })
  /** Returns the reason why the server is still not ready after a patient wait. */
  const awaitReady = Effect.fnUntraced(function*(id: string) {
    for (let waitedMs = 0;; waitedMs += 100) {
      yield* Effect.sleep(100)
      yield* assertRunning
      const problem = Readiness.firstFailure(Readiness.ready(yield* cluster.node(id).status))
      if (problem === undefined || waitedMs >= 10_000) return problem
    }
  })
  /** Returns the reason why the server refuses the release, or is not ready with it. */
  const replace = Effect.fnUntraced(function*(id: string, release: Release) {
    if (cluster.running().includes(id) && draws.happens(plannedShare)) {
      yield* Effect.ignore(cluster.node(id).takeSnapshot)
    }
    if (cluster.running().includes(id)) yield* cluster.crash(id)
    yield* Effect.sleep(draws.pick([0, 500]))
    const started = yield* Effect.result(cluster.restartWith(id, hosting(how, release)))
    if (started._tag === "Failure") return started.failure.message
    running.set(id, release)
    return yield* awaitReady(id)
  })
  /** Returns the server at which the deployment stops, with its place in the order. */
  const deploy = Effect.fnUntraced(function*(release: Release) {
    const leader = yield* cluster.awaitLeader
    const followers = draws.shuffled(cluster.ids.filter((id) => id !== leader))
    for (const [place, id] of (how.isLeaderFirst ? [leader, ...followers] : [...followers, leader]).entries()) {
      const problem = yield* replace(id, release)
      if (problem !== undefined) return { id, place, problem }
      // A looser program does its harm only while it leads.
      if (how.isLeaderFirst && draws.happens(0.7)) yield* Effect.ignore(cluster.client.transferLeadership(id))
      yield* Effect.sleep(pauseMs)
    }
    return undefined
  })
  return { assertRunning, awaitReady, deploy, replace, running }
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

/** Returns true if the deployment got past its first server. */
const run = Effect.fnUntraced(function*(how: Case, releases: Releases, draws: Draws) {
  const { edit, isVersioned } = how
  const { first, second } = releases
  const { call, calls, load } = yield* clientsOf(how, releases, draws.fork())
  const { assertRunning, awaitReady, deploy, replace, running } = yield* operate(how, first, draws)
  for (const id of running.keys()) assert.ifError(yield* awaitReady(id))
  for (let count = draws.between(1, 3); count > 0; count--) yield* Fiber.join(yield* call(first))
  const loading = yield* Effect.forkChild(load)
  const stop = yield* deploy(second)
  const isNoticed = stop?.place === 0
  if (isVersioned || edit.isAllowed) assert.ifError(stop?.problem)
  if (edit.of !== "handler") assert.isTrue(stop === undefined || isNoticed, `a later server: ${stop?.problem}`)
  if (isNoticed) {
    assert.match(stop.problem, /schema|version|handler/)
    assert.ifError(yield* replace(stop.id, first))
  }
  yield* Effect.sleep("2 seconds")
  yield* Fiber.interrupt(loading)
  if (stop === undefined && (isVersioned || edit.isAllowed)) {
    for (let count = 0; count < 4; count++) {
      const { outcome } = yield* Fiber.join(yield* call(second))
      assert.ifError(outcome._tag === "Failure" ? outcome.failure : undefined)
    }
  }
  const ended = yield* Fiber.joinAll(calls)
  yield* Effect.sleep("3 seconds")
  yield* assertRunning
  // An unnoticed handler may leave servers with different states, but never without a command.
  const cluster = yield* TestCluster.TestCluster
  const alive = [...running].filter(([id]) => cluster.running().includes(id))
  const [one, ...others] = yield* Effect.forEach(alive, ([id, release]) => journalAt(how, id, release))
  for (const other of others) assert.deepStrictEqual(other, one)
  for (const sent of ended) checkCall(how, one?.journal ?? [], sent)
  return !isNoticed
}, Effect.scoped)

const both = [false, true]
const cases: ReadonlyArray<Case> = edits.flatMap((edit) =>
  both.flatMap((isVersioned) =>
    both.flatMap((isAlone) => both.map((isLeaderFirst) => ({ edit, isVersioned, isAlone, isLeaderFirst })))
  )
)

const seedsOfCi: ReadonlySet<number> = new Set([3, 17, 42, 44, 145])

describe("a release with edited rules is deployed, or stops at its first server", () => {
  const handlers = new Map<string, Array<boolean>>()
  afterAll(() =>
    Effect.runSync(
      Effect.forEach(handlers, ([name, runs]) =>
        Console.log(`${name}: unnoticed in ${runs.filter(Boolean).length} of ${runs.length} deployments`))
    )
  )

  for (const [seed, how] of [...cases, ...cases].entries()) {
    const { edit, isAlone, isLeaderFirst, isVersioned } = how
    const where = `${isVersioned ? "new" : "same"} version, ${isAlone ? "alone" : "beside the store"}`
    it.effect(
      `seed ${seed}: ${edit.name}, ${where}, leader ${isLeaderFirst ? "first" : "last"}`,
      () =>
        Effect.gen(function*() {
          const draws = new Draws(seed)
          const releases = drawReleases(draws, edit, isVersioned)
          const cluster = TestCluster.layer({ seed, client: { deadlineMs: 30_000 }, ...hosting(how, releases.first) })
          const hasPassed = yield* quietly(Effect.provide(run(how, releases, draws), cluster))
          if (edit.of !== "handler" || isVersioned) return
          handlers.set(edit.name, [...handlers.get(edit.name) ?? [], hasPassed])
        }),
      { tags: seedsOfCi.has(seed) ? ["slow"] : ["long/seeds"] }
    )
  }
})
