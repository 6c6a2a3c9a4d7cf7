/**
 * Tests programs that read the data of an earlier version, on whole clusters whose servers restart
 * with another state machine.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

interface Sent {
  readonly add?: number
  readonly by?: string
  readonly plus?: number
  readonly at?: number
}

/** A machine that adds numbers. Its versions differ in the command schema and the initial state. */
const counter = (command: Schema.Codec<Sent, unknown>, initial = 0) =>
  StateMachine.make({
    command,
    result: Schema.Finite,
    query: Schema.Void,
    answer: Schema.Finite,
    state: Schema.Finite,
    initial,
    apply: (total, { add = 0 }) => ({ state: total + add, result: total + add }),
    respond: (total) => total
  })

const first = counter(Schema.Struct({ add: Schema.Int }))

/** Creates a cluster. `restart` makes its servers run another machine. */
const clusterOf = Effect.fnUntraced(function*(size: number, spares = 0, begun = first.layer) {
  let machine: Layer.Layer<StateMachine.StateMachine> = begun
  const cluster = yield* TestCluster.make({ size, spares, stateMachine: Layer.suspend(() => machine), seed: 1 })
  const restart = Effect.fnUntraced(function*(ids: ReadonlyArray<string>, next: typeof machine) {
    machine = next
    yield* Effect.forEach(ids, (id) => cluster.crash(id))
    return yield* Effect.forEach(ids, (id) => Effect.exit(whileTimePasses(cluster.restart(id))))
  })
  const totalAt = (id: string) => first.on({ ...cluster.client, read: cluster.machine(id).query }).read()
  return { cluster, restart, totalAt, counter: first.on(cluster.client) }
})

const reasonIn = (exit: Exit.Exit<unknown, unknown> | undefined): string =>
  exit !== undefined && Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "it started"

/** The same machine on a server of an earlier version, which doesn't know formats. */
const unaware = (machine: Layer.Layer<StateMachine.StateMachine>) =>
  Layer.effect(
    StateMachine.StateMachine,
    Effect.map(
      StateMachine.StateMachine,
      ({ apply, query, restore, snapshot }) => ({ apply, query, restore, snapshot })
    )
  ).pipe(Layer.provide(machine))

/** The same machine on a server of an earlier version, whose first leader declared no schema. */
const undeclared = (machine: Layer.Layer<StateMachine.StateMachine>) =>
  Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (service) => {
      Object.assign(service.nodeHooks?.versions ?? {}, { declared: () => service.format?.command })
      return service
    })
  ).pipe(Layer.provide(machine))

/** New schemas that can't read the commands of the first one, and the reason in the error. */
const incompatible: ReadonlyArray<readonly [string, Schema.Codec<Sent, unknown>, RegExp]> = [
  ["a new required field", Schema.Struct({ add: Schema.Int, by: Schema.String }), /command\.by is new and required/],
  [
    "another type",
    Schema.Struct({ add: Schema.FiniteFromString }),
    /command\.add was of type whole number and is of type text/
  ],
  ["a stricter check", Schema.Struct({ add: Schema.Int.check(Schema.isGreaterThan(20)) }), /new check: isGreaterThan/],
  ["a renamed field", Schema.Struct({ plus: Schema.optionalKey(Schema.Int) }), /command\.add was removed/]
]

describe("a server whose program has a new command schema", () => {
  for (const [change, command, named] of incompatible) {
    it.effect(`refuses to start if it would lose commands: ${change}`, () =>
      Effect.gen(function*() {
        const { cluster, counter: total, restart } = yield* clusterOf(1)
        yield* whileTimePasses(Effect.andThen(total.propose({ add: 10 }), total.propose({ add: 32 })))
        const [exit] = yield* restart(["n1"], counter(command).layer)
        assert.match(reasonIn(exit), /does not fit the log: the command of entry \d+ .*Nothing was changed/s)
        assert.match(reasonIn(exit), named)
        // The following steps are those that the error advises.
        assert.match(reasonIn(exit), /start all servers with the version that ran here last.* take a snapshot on every/)
        yield* restart(["n1"], first.layer)
        assert.strictEqual(yield* whileTimePasses(total.read()), 42)
        yield* whileTimePasses(cluster.node("n1").takeSnapshot)
        const next = counter(command)
        assert.strictEqual(reasonIn((yield* restart(["n1"], next.layer))[0]), "it started")
        assert.strictEqual(yield* whileTimePasses(next.on(cluster.client).read()), 42)
      }))

    it.effect(`starts if a snapshot covers all old commands, and does not send these to others: ${change}`, () =>
      Effect.gen(function*() {
        const { cluster, counter: total, restart, totalAt } = yield* clusterOf(3)
        yield* whileTimePasses(total.propose({ add: 42 }))
        yield* TestClock.adjust("1 second")
        for (const id of cluster.ids) yield* whileTimePasses(cluster.node(id).takeSnapshot)
        const next = counter(command)
        const exits = yield* restart(cluster.ids, next.layer)
        assert.isTrue(exits.every(Exit.isSuccess), exits.map(reasonIn).join())
        assert.strictEqual(yield* whileTimePasses(next.on(cluster.client).read()), 42)
        yield* whileTimePasses(next.on(cluster.client).propose({ add: 21, by: "ada" }))
        yield* TestClock.adjust("1 second")
        for (const id of cluster.ids) assert.strictEqual(yield* totalAt(id), yield* totalAt("n1"))
      }))
  }

  it.effect("starts with a new optional field, and keeps every command", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart } = yield* clusterOf(3)
      yield* whileTimePasses(total.propose({ add: 42 }))
      const second = counter(Schema.Struct({ add: Schema.Int, by: Schema.optionalKey(Schema.String) }))
      yield* restart(cluster.ids, second.layer)
      yield* whileTimePasses(second.on(cluster.client).propose({ add: 1, by: "ada" }))
      const third = counter(Schema.Struct({
        add: Schema.Int,
        by: Schema.optionalKey(Schema.String),
        at: Schema.optionalKey(Schema.Finite)
      }))
      const exits = yield* restart(cluster.ids, third.layer)
      assert.isTrue(exits.every(Exit.isSuccess), exits.map(reasonIn).join())
      assert.strictEqual(yield* whileTimePasses(total.read()), 43)
    }))

  it.effect("may return to the earlier version as long as no new kind of command was sent", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart } = yield* clusterOf(1)
      yield* whileTimePasses(total.propose({ add: 1 }))
      const second = counter(Schema.Struct({ add: Schema.Int, by: Schema.optionalKey(Schema.String) }))
      yield* restart(["n1"], second.layer)
      yield* whileTimePasses(total.propose({ add: 2 }))
      assert.strictEqual(reasonIn((yield* restart(["n1"], first.layer))[0]), "it started")
      assert.strictEqual(yield* whileTimePasses(total.read()), 3)
      yield* restart(["n1"], second.layer)
      yield* whileTimePasses(second.on(cluster.client).propose({ add: 3, by: "ada" }))
      assert.match(
        reasonIn((yield* restart(["n1"], first.layer))[0]),
        /would be read only in part: command\.by was removed/
      )
    }))

  it.effect("checks data of an earlier version, which has no schema notes", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart } = yield* clusterOf(1, 0, undeclared(first.layer))
      yield* whileTimePasses(total.propose({ add: 42 }))
      const [, command] = incompatible[0] ?? []
      assert.isDefined(command)
      // A disk of an earlier version has no notes.
      Object.assign(cluster.disks.get("n1") ?? {}, { machineNotes: undefined })
      assert.match(
        reasonIn((yield* restart(["n1"], counter(command).layer))[0]),
        /cannot be read: its schema refuses it/
      )
      yield* restart(["n1"], first.layer)
      assert.strictEqual(yield* whileTimePasses(total.read()), 42)
      assert.match(reasonIn((yield* restart(["n1"], counter(command).layer))[0]), /command\.by is new and required/)
    }))

  it.effect("does not apply a command that the earlier version refused", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart, totalAt } = yield* clusterOf(3)
      const second = counter(Schema.Struct({ add: Schema.Finite }))
      yield* whileTimePasses(total.propose({ add: 42 }))
      const early = yield* whileTimePasses(Effect.flip(second.on(cluster.client).propose({ add: 0.5 })))
      assert.strictEqual(early._tag, "Malformed")
      yield* TestClock.adjust("1 second")
      yield* restart(["n3"], second.layer)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* totalAt("n3"), 42)
      assert.isUndefined(yield* cluster.takeViolation)
    }))

  it.effect("starts on earlier data even if a client once sent invalid bytes as a command", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart } = yield* clusterOf(1)
      yield* restart(["n1"], unaware(first.layer))
      yield* whileTimePasses(total.propose({ add: 42 }))
      for (const text of ["", "add 10", "{\"add\":10}"]) {
        yield* whileTimePasses(cluster.client.propose(new TextEncoder().encode(text)))
      }
      Object.assign(cluster.disks.get("n1") ?? {}, { machineNotes: undefined })
      assert.strictEqual(reasonIn((yield* restart(["n1"], first.layer))[0]), "it started")
      assert.strictEqual(yield* whileTimePasses(total.read()), 42)
    }))

  it.effect("stops before it applies incompatible commands from a leader of the earlier version", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart, totalAt } = yield* clusterOf(3)
      yield* whileTimePasses(total.propose({ add: 42 }))
      yield* TestClock.adjust("1 second")
      const leader = yield* cluster.leader
      const follower = cluster.ids.find((id) => id !== leader) ?? "none"
      yield* whileTimePasses(cluster.node(follower).takeSnapshot)
      const [, command] = incompatible[1] ?? []
      assert.isDefined(command)
      // A server that reaches the others would refuse to start.
      cluster.network.partition([[follower], cluster.ids.filter((id) => id !== follower)])
      yield* restart([follower], counter(command).layer)
      cluster.network.heal()
      yield* whileTimePasses(total.propose({ add: 1 }))
      yield* TestClock.adjust("1 second")
      assert.match(
        String(yield* cluster.takeViolation),
        /would be read as a different command: command\.add was of type whole number/
      )
      assert.strictEqual(yield* totalAt(follower), 42)
    }))
})

describe("a server whose program has another initial state", () => {
  it.effect("keeps the state that the log began with", () =>
    Effect.gen(function*() {
      const { counter: total, restart } = yield* clusterOf(1)
      yield* whileTimePasses(total.propose({ add: 2 }))
      yield* restart(["n1"], counter(Schema.Struct({ add: Schema.Int }), 1000).layer)
      assert.strictEqual(yield* whileTimePasses(total.read()), 2)
    }))

  it.effect("joins a cluster with the state of that cluster", () =>
    Effect.gen(function*() {
      const { cluster, counter: total, restart, totalAt } = yield* clusterOf(1, 1)
      yield* whileTimePasses(total.propose({ add: 2 }))
      yield* restart(["n2"], counter(Schema.Struct({ add: Schema.Int }), 1000).layer)
      yield* whileTimePasses(
        cluster.client.reconfigure([{ _tag: "Add", id: "n2", address: undefined, becomes: "Voter" }])
      )
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* totalAt("n2"), 2)
    }))

  interface Sum {
    readonly total?: number
    readonly sum?: number
  }

  /** A machine that counts in the field `name`. */
  const counting = (name: keyof Sum, state: Schema.Codec<Sum, unknown>) =>
    StateMachine.make({
      command: Schema.Struct({ add: Schema.Int }),
      result: Schema.Void,
      query: Schema.Void,
      answer: Schema.Finite,
      state,
      initial: { [name]: 0 },
      apply: (before, { add }) => ({ state: { [name]: (before[name] ?? 0) + add }, result: undefined }),
      respond: (present) => present[name] ?? -1
    })

  const renamed: ReadonlyArray<readonly [string, Schema.Codec<Sum, unknown>, RegExp]> = [
    ["cannot read", Schema.Struct({ sum: Schema.Finite }), /cannot read the stored state.*Missing key/],
    [
      "would lose",
      Schema.Struct({ sum: Schema.optionalKey(Schema.Finite) }),
      /read only in part: state\.total was removed/
    ]
  ]
  for (const [problem, state, named] of renamed) {
    it.effect(`always refuses to start with a program that ${problem} a field of the stored state`, () =>
      Effect.gen(function*() {
        const before = counting("total", Schema.Struct({ total: Schema.Finite }))
        const { cluster, restart } = yield* clusterOf(1, 0, before.layer)
        yield* whileTimePasses(before.on(cluster.client).propose({ add: 42 }))
        yield* whileTimePasses(cluster.node("n1").takeSnapshot)
        for (const _ of [1, 2]) {
          assert.match(reasonIn((yield* restart(["n1"], counting("sum", state).layer))[0]), named)
        }
        yield* restart(["n1"], before.layer)
        assert.strictEqual(yield* whileTimePasses(before.on(cluster.client).read()), 42)
      }))
  }

  it.effect("refuses to start with a state schema that would misread the stored state", () =>
    Effect.gen(function*() {
      const { counter: total, restart } = yield* clusterOf(1)
      yield* whileTimePasses(total.propose({ add: 2 }))
      const other = StateMachine.make({
        command: Schema.Struct({ add: Schema.Int }),
        result: Schema.Finite,
        query: Schema.Void,
        answer: Schema.Finite,
        state: Schema.Struct({ total: Schema.Finite }),
        initial: { total: 0 },
        apply: ({ total }, { add }) => ({ state: { total: total + add }, result: total + add }),
        respond: ({ total }) => total
      })
      assert.match(
        reasonIn((yield* restart(["n1"], other.layer))[0]),
        /schema of the state does not fit.*state was of type number/
      )
    }))
})
