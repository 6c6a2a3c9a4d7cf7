import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { MachineError } from "../../src/services/Machine.ts"
import { Draws } from "../../src/testing/Draws.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { quietly } from "../layers/storageDirectory.ts"
import type { Command, Edit, Journal, Release, Releases } from "./editedMachines.ts"
import { actions, drawCommand, drawReleases, parts, textOf } from "./editedMachines.ts"

interface Case extends Edit {
  readonly isAlone: boolean
}

interface Reply {
  readonly id: number
}

interface Call {
  readonly release: Release
  readonly command: Command
  readonly outcome: Result.Result<Reply, MachineError | Reply>
}

type Send = (command: Command) => Effect.Effect<Reply, MachineError | Reply>

const hosting = ({ isAlone }: Case, { program }: Release): TestCluster.NodeChanges =>
  isAlone ? { stateMachine: program } : { machines: { edited: program } }

const connect = ({ isAlone }: Case, { program: { definition } }: Release) =>
  definition.client.useSync((client): Send => ({ _tag, ...payload }) => Reflect.get(client, _tag)(payload) as never)
    .pipe(Effect.provide(definition.layerClient({ alone: isAlone })))

const errorOf = ({ outcome }: Call): MachineError | undefined =>
  outcome._tag === "Failure" && outcome.failure instanceof MachineError ? outcome.failure : undefined

/** Returns the steps of an operator, during which the clients of both releases send commands. */
const operate = Effect.fnUntraced(function*(edit: Case, { first, second }: Releases, draws: Draws) {
  const cluster = yield* TestCluster.TestCluster
  const sendFirst = yield* connect(edit, first)
  const sendSecond = yield* connect(edit, second)
  const running = new Map(cluster.ids.map((id) => [id, first]))
  const calls: Array<Fiber.Fiber<Call>> = []
  // A planned stop takes a snapshot, so that the next program finds no old command in the log.
  const plannedShare = draws.pick([0, 0.5, 1])
  const call = Effect.fnUntraced(function*(release: Release) {
    const command = drawCommand(draws, release.shape, calls.length + 1)
    const sent = Effect.delay((release === first ? sendFirst : sendSecond)(command), draws.below(100))
    const fiber = yield* Effect.forkChild(Effect.map(Effect.result(sent), (outcome) => ({ release, command, outcome })))
    calls.push(fiber)
    return fiber
  })
  const load = Effect.gen(function*() {
    for (let count = draws.between(1, 4); count > 0; count--) yield* call(draws.pick([first, second]))
    yield* Effect.sleep(draws.pick([50, 200, 600]))
    assert.ifError(cluster.violation())
  })
  const snapshot = (id: string) => Effect.ignore(cluster.node(id).takeSnapshot)
  /** Returns false if the server refuses the release. It must then start with its former one. */
  const replace = Effect.fnUntraced(function*(id: string, release: Release) {
    if (draws.happens(plannedShare)) yield* snapshot(id)
    yield* cluster.crash(id)
    if (draws.happens(0.5)) yield* load
    const started = yield* Effect.result(cluster.restartWith(id, hosting(edit, release)))
    if (started._tag === "Success") running.set(id, release)
    else {
      assert.match(started.failure.message, /schema|version/)
      yield* cluster.restartWith(id, hosting(edit, running.get(id) ?? first))
    }
    yield* load
    if (draws.happens(0.5)) yield* Effect.ignore(cluster.client.transferLeadership(draws.pick(cluster.ids)))
    if (draws.happens(0.2)) yield* snapshot(draws.pick(cluster.running()))
    yield* load
    return started._tag === "Success"
  })
  const deploy = Effect.fnUntraced(function*(release: Release, count: number = cluster.ids.length) {
    for (const id of draws.shuffled(cluster.ids).filter((one) => running.get(one) !== release).slice(0, count)) {
      if (!(yield* replace(id, release))) return false
    }
    return true
  })
  const assertWorks = Effect.fnUntraced(function*(release: Release) {
    yield* Effect.sleep("2 seconds")
    for (let count = 0; count < 4; count++) assert.ifError(errorOf(yield* Fiber.join(yield* call(release))))
  })
  return { assertWorks, calls, deploy, running }
})

const checkCall = (edit: Case, { convert, first, isAddition }: Releases, journal: Journal, call: Call): void => {
  const { command, outcome, release } = call
  const error = errorOf(call)
  const about = `${textOf(command)}: ${error?.message ?? "acknowledged"}`
  const entries = journal.filter(({ id }) => id === command.id)
  assert.lengthOf(entries, command.fails || error !== undefined ? 0 : 1, about)
  if (error === undefined) {
    assert.strictEqual(outcome._tag, command.fails ? "Failure" : "Success", about)
    assert.strictEqual((outcome._tag === "Success" ? outcome.success : outcome.failure as Reply).id, command.id)
  } else {
    assert.match(error.message, /schema|version|upgrade/)
    // Only the reply shows that a handler has chosen an error that the client lacks.
    if (edit.part === "error" && command.fails && error.message.includes("cannot read the result")) return
    assert.strictEqual(error.reason, "Malformed", about)
    assert.strictEqual(error.outcome, "not-applied", about)
    assert.isFalse(isAddition && release === first, `an addition has stopped an old client: ${about}`)
  }
  for (const { text, version } of entries) {
    if (convert === undefined || version === release.program.definition.version) {
      assert.strictEqual(text, textOf(command))
    } else if (release === first) assert.strictEqual(text, textOf(convert(command)))
    else assert.strictEqual(textOf(convert(JSON.parse(text))), textOf(command))
  }
}

/** Returns a server's own state, after a comparison with the events that it keeps. */
const journalAt = Effect.fnUntraced(function*(edit: Case, id: string, { program }: Release) {
  const cluster = yield* TestCluster.TestCluster
  const { events, readStale } = program.on(cluster.node(id), edit.isAlone ? undefined : "edited")
  const journal: Journal = Reflect.get((yield* readStale({ _tag: "Journal" })).answer, "value")
  const ids = Stream.map(events({ after: 0 }), (emitted) => emitted.events[0]?.id)
  const kept = yield* Effect.result(Stream.runCollect(Stream.take(ids, journal.length)))
  if (kept._tag === "Success") assert.deepStrictEqual(kept.success, journal.map((entry) => entry.id))
  else {
    assert.match(edit.part, /^event/, kept.failure.message)
    assert.isFalse(edit.isVersioned && kept.failure._tag === "Compacted", "the switch has dropped events")
  }
  return journal
})

const run = Effect.fnUntraced(function*(edit: Case, releases: Releases, draws: Draws) {
  const { convert, first, isAddition, second } = releases
  const { assertWorks, calls, deploy, running } = yield* operate(edit, releases, draws)
  const isByTheRules = isAddition || convert !== undefined
  yield* assertWorks(first)
  yield* deploy(second, draws.between(1, 2))
  assert.isTrue(yield* deploy(first), "a part of a deployment can be rolled back")
  yield* assertWorks(first)
  const isDeployed = yield* deploy(second)
  if (isByTheRules) {
    assert.isTrue(isDeployed, "every server takes the release")
    yield* assertWorks(second)
  }
  // Servers may refuse this rollback, because it comes too late.
  yield* deploy(first)
  const ended = yield* Fiber.joinAll(calls)
  yield* Effect.sleep("2 seconds")
  const [journal = [], ...others] = yield* Effect.forEach(running, ([id, release]) => journalAt(edit, id, release))
  assert.deepStrictEqual(others, [journal, journal])
  for (const call of ended) checkCall(edit, releases, journal, call)
})

const cases: ReadonlyArray<Case> = parts.flatMap((part) =>
  actions.flatMap((action) =>
    [false, true].flatMap((isVersioned) => [false, true].map((isAlone) => ({ action, part, isVersioned, isAlone })))
  )
)

const seedsOfCi: ReadonlySet<number> = new Set([0, 10, 13, 40, 49, 78])

describe("an edited machine is deployed and rolled back without harm", () => {
  for (const [seed, edit] of [...cases, ...cases, ...cases].entries()) {
    const how = `${edit.isVersioned ? "new" : "same"} version, ${edit.isAlone ? "alone" : "beside the store"}`
    it.effect(`seed ${seed}: ${edit.action} ${edit.part}, ${how}`, () => {
      const draws = new Draws(seed)
      const releases = drawReleases(draws, edit)
      const cluster = TestCluster.layer({ seed, client: { deadlineMs: 30_000 }, ...hosting(edit, releases.first) })
      return quietly(Effect.provide(run(edit, releases, draws), cluster))
    }, { tags: seedsOfCi.has(seed) ? ["slow"] : ["long/seeds"] })
  }
})
