/**
 * Tests feature levels in whole clusters whose servers are upgraded one by one.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type { NodeId } from "../../src/domain/NodeId.ts"
import * as Reply from "../../src/services/machine/encoding/Reply.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { randomBelow } from "../domain/Given.ts"
import { type Cluster, during, equalLogs, leaderOf, others, settled } from "./cluster.ts"

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** The state: the commands that were executed, and the calls of `onLevel`. */
interface State {
  readonly commands: ReadonlyArray<string>
  readonly levels: ReadonlyArray<string>
}

/** Commands that begin with a digit need that level. */
const neededFor = (command: Uint8Array): number => Number(/^\d/.exec(decoder.decode(command))?.[0] ?? 0)

/** Returns the state machine of a program that supports `supported`. */
const machineOf = (supported: number): StateMachine.StateMachine["Service"] => {
  let commands: ReadonlyArray<string> = []
  const calls: Array<string> = []
  const levels: StateMachine.Levels = {
    supported,
    neededFor,
    onLevel: (level, index) => void calls.push(`${level} from ${index}`)
  }
  return {
    apply: (committed) =>
      Effect.sync(() =>
        committed.map(({ command }) => {
          if (neededFor(command) > supported) return Reply.unreadable
          commands = [...commands, decoder.decode(command)]
          return encoder.encode("done")
        })
      ),
    query: () => Effect.sync(() => encoder.encode(JSON.stringify({ commands, levels: calls } satisfies State))),
    snapshot: Effect.sync(() => Stream.succeed(encoder.encode(JSON.stringify(commands)))),
    restore: (content) =>
      Effect.map(Stream.mkUint8Array(content), (bytes) => {
        commands = JSON.parse(decoder.decode(bytes))
      }),
    ...(supported === 0 ? {} : { levels })
  }
}

/** A program whose next start has another version. */
class Program {
  supported = 0
  readonly layer = Layer.sync(StateMachine.StateMachine, () => machineOf(this.supported))
}

const stateOf = (cluster: Cluster, id: NodeId) =>
  Effect.map(cluster.machine(id).query(new Uint8Array()), (bytes): State => JSON.parse(decoder.decode(bytes)))

const propose = Effect.fnUntraced(function*(cluster: Cluster, command: string) {
  const result = yield* during(cluster.node(yield* leaderOf(cluster)).propose(encoder.encode(command)), 1000)
  return result._tag === "Success" ? decoder.decode(result.success) : result.failure._tag
})

const restart = Effect.fnUntraced(function*(cluster: Cluster, id: NodeId) {
  yield* cluster.crash(id)
  yield* cluster.restart(id)
  yield* TestClock.adjust("2 seconds")
})

/** Upgrades the servers one by one, the leader last. */
const upgrade = Effect.fnUntraced(function*(cluster: Cluster, program: Program, supported: number) {
  const leader = yield* leaderOf(cluster)
  program.supported = supported
  for (const id of [...others(cluster, leader), leader]) yield* restart(cluster, id)
})

/** Proposes to the leader. Returns the error if the command was refused. */
const refusal = Effect.fnUntraced(function*(cluster: Cluster, command: string) {
  const node = cluster.node(yield* leaderOf(cluster))
  const read = Effect.flatMap(
    node.propose(encoder.encode(command)),
    (reply) => Reply.read(reply, { decode: () => "done" })
  )
  const result = yield* during(read, 1000)
  return result._tag === "Failure" && result.failure._tag === "Malformed" ? result.failure : assert.fail("no refusal")
})

describe("feature levels", () => {
  it.effect("rise when the last server is upgraded, and only then do new commands change the state", () =>
    Effect.gen(function*() {
      const program = new Program()
      const cluster = yield* settled({ stateMachine: program.layer })
      const leader = yield* leaderOf(cluster)
      program.supported = 1
      assert.strictEqual(yield* propose(cluster, "a"), "done")
      for (const id of others(cluster, leader)) yield* restart(cluster, id)
      // The leader does not know this command, and appends it.
      assert.strictEqual(yield* leaderOf(cluster), leader)
      assert.strictEqual(yield* propose(cluster, "1b"), decoder.decode(Reply.unreadable))
      yield* restart(cluster, leader)
      assert.strictEqual(yield* propose(cluster, "1c"), "done")
      yield* TestClock.adjust("1 second")
      yield* equalLogs(cluster)
      for (const id of cluster.ids) {
        const { commands, levels } = yield* stateOf(cluster, id)
        assert.deepStrictEqual(commands, ["a", "1c"])
        assert.lengthOf(levels, 1)
        assert.match(levels[0] ?? "", /^1 from \d+$/)
      }
    }))

  it.effect("are the same on servers that have applied the whole log, or started from a snapshot", () =>
    Effect.gen(function*() {
      const program = new Program()
      const cluster = yield* settled({ stateMachine: program.layer, settings: { logTailEntriesMax: 0 } })
      yield* upgrade(cluster, program, 1)
      yield* upgrade(cluster, program, 3)
      const leader = yield* leaderOf(cluster)
      const [away = "", restarted = ""] = others(cluster, leader)
      yield* cluster.crash(away)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* propose(cluster, "3a"), "done")
      for (const id of [restarted, leader]) yield* during(cluster.node(id).takeSnapshot, 1000)
      assert.strictEqual(yield* propose(cluster, "2b"), "done")
      yield* restart(cluster, restarted)
      yield* restart(cluster, away)
      const expected = yield* stateOf(cluster, leader)
      assert.deepStrictEqual(expected.commands, ["3a", "2b"])
      for (const id of [away, restarted]) {
        const { commands, levels } = yield* stateOf(cluster, id)
        assert.deepStrictEqual(commands, expected.commands, id)
        assert.deepStrictEqual(levels, expected.levels.slice(-1), id)
      }
    }))

  it.effect("keep a new command out of the log, and name the servers to upgrade", () =>
    Effect.gen(function*() {
      const program = new Program()
      const cluster = yield* settled({ stateMachine: program.layer })
      program.supported = 1
      const [first = "", second = "", third = ""] = cluster.ids
      for (const id of [first, second]) yield* restart(cluster, id)
      const leader = yield* leaderOf(cluster)
      if (leader === third) yield* during(cluster.node(third).transferLeadership(first), 1000)
      const before = yield* cluster.node(first).status
      assert.deepInclude(yield* refusal(cluster, "1a"), { reason: "TooNew", outcome: "not-applied", servers: [third] })
      yield* cluster.crash(third)
      assert.match((yield* refusal(cluster, "1a")).message, new RegExp(`connect ${third}, which this leader`))
      assert.strictEqual((yield* cluster.node(first).status).lastLogIndex, before.lastLogIndex)
    }))

  it.effect("stop a program that does not support the level in force", () =>
    Effect.gen(function*() {
      const program = new Program()
      const cluster = yield* settled({ stateMachine: program.layer })
      yield* upgrade(cluster, program, 2)
      const [first = "", second = ""] = cluster.ids
      yield* during(cluster.node(second).takeSnapshot, 1000)
      program.supported = 1
      for (const id of [first, second]) {
        yield* cluster.crash(id)
        const { message, reason } = yield* Effect.flip(cluster.restart(id))
        assert.strictEqual(reason, "Unsupported")
        assert.match(message, /has used feature level 2 since entry \d+, and this program supports only level 1/)
      }
    }))

  it.effect("keep out a new server that does not support the level in force, until it is upgraded", () =>
    Effect.gen(function*() {
      const program = new Program()
      program.supported = 1
      const cluster = yield* settled({ stateMachine: program.layer, spares: 1 })
      assert.strictEqual(yield* propose(cluster, "1a"), "done")
      program.supported = 0
      yield* restart(cluster, "n4")
      const leader = cluster.node(yield* leaderOf(cluster))
      yield* during(leader.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Learner" }]), 1000)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual((yield* leader.status).peers.find(({ id }) => id === "n4")?.problem, "Unwanted")
      assert.strictEqual((yield* cluster.node("n4").status).lastLogIndex, 0)
      program.supported = 1
      yield* restart(cluster, "n4")
      assert.deepStrictEqual((yield* stateOf(cluster, "n4")).commands, ["1a"])
    }))
})

describe("servers of three versions that crash, take snapshots and lose messages", () => {
  /** Each server runs a random version, as long as it supports the level in force. */
  const walk = Effect.fnUntraced(function*(seed: number) {
    const below = randomBelow(seed)
    const program = new Program()
    const settings = { snapshotEntries: 8, snapshotGrowthPercent: 0, logTailEntriesMax: 2 }
    const network = { delayMsMin: 1, delayMsMax: 9, lossProbability: 0.02 }
    const cluster = yield* settled({ stateMachine: program.layer, seed, settings, network })
    for (let i = 0; i < 60; i++) {
      const id = cluster.ids[below(cluster.ids.length)] ?? ""
      const { level = 0 } = yield* cluster.node(id).status
      if (below(6) === 0) {
        program.supported = Math.max(level, Math.min(2, below(4) + Math.floor(i / 30)))
        yield* cluster.crash(id)
        // A server whose log has a higher level than this program supports does not start.
        const started = yield* Effect.result(cluster.restart(id))
        program.supported = 2
        if (Result.isFailure(started)) yield* cluster.restart(id)
      }
      const command = encoder.encode(`${["a", "1", "2"][below(3)]}-${i}`)
      yield* Effect.forkChild(Effect.ignore(cluster.node(id).propose(command)))
      yield* TestClock.adjust(below(300))
    }
    cluster.network.setFaults({ lossProbability: 0 })
    for (const id of cluster.ids) yield* restart(cluster, id)
    yield* TestClock.adjust("5 seconds")
    assert.strictEqual(yield* propose(cluster, "2-last"), "done")
    yield* TestClock.adjust("1 second")
    yield* equalLogs(cluster)
    const states = yield* Effect.forEach(cluster.ids, (id) => stateOf(cluster, id))
    for (const { commands, levels } of states) {
      assert.deepStrictEqual(commands, states[0]?.commands)
      assert.strictEqual(levels.at(-1), states[0]?.levels.at(-1))
    }
    return states[0]?.commands.length ?? 0
  })

  for (let seed = 1; seed <= 5; seed++) {
    it.effect(
      `reach the same state (seed ${seed})`,
      () => Effect.map(walk(seed), (executed) => assert.isAbove(executed, 1)),
      { tags: seed <= 2 ? [] : ["long/seeds"] }
    )
  }
})

describe("a typed state machine whose second version has added a command and a field", () => {
  const schemas = { state: Schema.Int, initial: 0 }
  const First = StateMachine.reducer({
    ...schemas,
    command: Schema.TaggedUnion({ Add: { by: Schema.Int } }),
    apply: (total, { by }) => total + by
  })
  const Second = StateMachine.reducer({
    ...schemas,
    command: Schema.TaggedUnion({ Add: { by: Schema.Int, times: Schema.optionalKey(Schema.Int) }, Reset: {} }),
    apply: (total, command) => command._tag === "Add" ? total + command.by * (command.times ?? 1) : 0,
    levels: [(command) => command._tag === "Reset" || command.times !== undefined]
  })
  /** The first version behind a wrapper that hides its schemas. */
  const Earliest = Layer.effect(
    StateMachine.StateMachine,
    Effect.map(
      StateMachine.StateMachine,
      ({ apply, query, restore, snapshot }) => ({ apply, query, restore, snapshot })
    )
  ).pipe(Layer.provide(First.layer))

  it.effect("takes the command once all servers run that version", () =>
    Effect.gen(function*() {
      let program = First.layer
      const cluster = yield* settled({ stateMachine: Layer.unwrap(Effect.sync(() => program)) })
      const asked = (command: Parameters<ReturnType<typeof Second.on>["propose"]>[0]) =>
        during(Second.on(cluster.client).propose(command), 2000)
      assert.deepStrictEqual(yield* asked({ _tag: "Add", by: 3 }), Result.succeed(3))
      program = Second.layer
      const [first = "", ...rest] = cluster.ids
      yield* restart(cluster, first)
      const refused = yield* asked({ _tag: "Reset" })
      assert.strictEqual(Result.isFailure(refused) && refused.failure._tag, "Malformed")
      for (const id of rest) yield* restart(cluster, id)
      assert.deepStrictEqual(yield* asked({ _tag: "Reset" }), Result.succeed(0))
      assert.deepStrictEqual(yield* asked({ _tag: "Add", by: 2 }), Result.succeed(2))
      assert.deepStrictEqual(yield* asked({ _tag: "Add", by: 2, times: 3 }), Result.succeed(8))
      assert.strictEqual((yield* cluster.node(yield* leaderOf(cluster)).status).level, 1)
    }))

  for (
    const [name, earlier] of [["with schemas", First.layer], ["without schemas", Layer.fresh(Earliest)]] as const
  ) {
    it.effect(`refuses both while servers ${name} run the first version, whichever server leads`, () =>
      Effect.gen(function*() {
        let program: Layer.Layer<StateMachine.StateMachine> = earlier
        const cluster = yield* settled({ stateMachine: Layer.unwrap(Effect.sync(() => program)) })
        const asked = (command: Parameters<ReturnType<typeof Second.on>["propose"]>[0]) =>
          during(Second.on(cluster.client).propose(command), 2000)
        assert.deepStrictEqual(yield* asked({ _tag: "Add", by: 3 }), Result.succeed(3))
        const leader = yield* leaderOf(cluster)
        const [upgraded = ""] = others(cluster, leader)
        program = Second.layer
        yield* restart(cluster, upgraded)
        for (const id of [leader, upgraded]) {
          const leading = yield* leaderOf(cluster)
          if (leading !== id) yield* during(cluster.node(leading).transferLeadership(id), 1000)
          for (const command of [{ _tag: "Reset" }, { _tag: "Add", by: 5, times: 2 }] as const) {
            const refused = yield* asked(command)
            assert.strictEqual(
              Result.isFailure(refused) && refused.failure._tag,
              "Malformed",
              `${command._tag} at ${id}`
            )
          }
        }
        assert.deepStrictEqual(yield* asked({ _tag: "Add", by: 1 }), Result.succeed(4))
        yield* TestClock.adjust("1 second")
        yield* equalLogs(cluster)
        for (const id of cluster.ids) {
          const total = yield* First.on({ ...cluster.client, read: cluster.machine(id).query }).read()
          assert.strictEqual(total, 4, id)
        }
      }))
  }
})
