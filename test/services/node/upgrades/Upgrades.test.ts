import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import { combine } from "../../../../src/services/named-machines/Combined.ts"
import * as Replay from "../../../../src/services/node/recovery/Replay.ts"
import * as ReplayContent from "../../../../src/services/node/recovery/ReplayContent.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others } from "../../cluster.ts"
import { failureOf } from "../../named-machines/deployments.ts"

const { whileTimePasses } = TestCluster

type Cluster = Effect.Success<ReturnType<typeof TestCluster.make>>
type Machine = Pick<typeof First, "layer">

const common = { result: Schema.Int, query: Schema.Void, answer: Schema.Int }

const First = StateMachine.make({
  ...common,
  command: Schema.Struct({ add: Schema.Int }),
  state: Schema.Int,
  initial: 0,
  apply: (sum, { add }) => ({ state: sum + add, result: sum + add }),
  respond: (sum) => sum
})

/** Has other types, and counts each command ten times. */
const second = <A>(add: Schema.Codec<A>) =>
  StateMachine.make({
    ...common,
    version: 2,
    command: Schema.Struct({ add }),
    state: Schema.Struct({ total: Schema.Int }),
    initial: { total: 500 },
    apply: (state, command) => {
      const total = state.total + 10 * Number(command.add)
      return { state: { total }, result: total }
    },
    respond: ({ total }) => total
  })

const upgraded = (state: (sum: number) => { readonly total: number }) =>
  StateMachine.upgrade(First, second(Schema.String), { state, command: ({ add }) => ({ add: String(add) }) })

const Second = upgraded((total) => ({ total }))
const OnlySecond = second(Schema.String)
const Throwing = upgraded(() => {
  throw new Error("no such account")
})

/** Never finishes a snapshot, so that the switch stays in the log. */
const Unsaved: Machine = {
  layer: Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (machine) => ({ ...machine, snapshot: Effect.succeed(Stream.never) }))
  ).pipe(Layer.provide(Second.layer))
}

const build = ({ layer }: Machine) =>
  Effect.map(Layer.build(Layer.fresh(layer)), Context.get(StateMachine.StateMachine))

const versionsOf = (cluster: Cluster) =>
  Effect.map(Effect.flatMap(leaderOf(cluster), (id) => cluster.node(id).status), (one) => one.machineVersions?.[0])

describe.each([{ name: undefined }, { name: "sum" }])(
  "the versions of the machine $name",
  { tags: "slow" },
  ({ name }) => {
    const program = (machine: Machine) =>
      name === undefined ? { stateMachine: machine.layer } : { machines: { [name]: machine } }
    const begun = Effect.tap(
      TestCluster.make({ size: 3, seed: 1, ...program(First) }),
      ({ client }) => whileTimePasses(First.on(client, name).propose({ add: 1 }))
    )
    const deploy = Effect.fnUntraced(
      function*(cluster: Cluster, machine: Machine, ids = cluster.ids, holdUpgrades = false) {
        for (const id of ids) {
          yield* whileTimePasses(cluster.restartWith(id, { ...program(machine), holdUpgrades }))
          yield* TestClock.adjust("2 seconds")
        }
      }
    )
    const addFirst = ({ client }: Cluster) => whileTimePasses(First.on(client, name).propose({ add: 1 }))
    const addSecond = ({ client }: Cluster) => whileTimePasses(Second.on(client, name).propose({ add: "1" }))
    const refusalOf = (cluster: Cluster, id: string, machine: Machine) =>
      Effect.map(failureOf(cluster.restartWith(id, program(machine))), ({ message }) => message)

    it.effect("switch once all members have the new one, and the old one can then leave", () =>
      Effect.gen(function*() {
        const cluster = yield* begun
        yield* deploy(cluster, Second, ["n1", "n2"])
        assert.strictEqual(yield* addFirst(cluster), 2)
        assert.deepInclude((yield* cluster.node("n1").status).machineVersions?.[0], { running: 1, waitsFor: ["n3"] })
        assert.include(yield* refusalOf(cluster, "n3", OnlySecond), "needs version 1")
        yield* deploy(cluster, Second, ["n3"])
        assert.strictEqual(yield* addSecond(cluster), 12)
        assert.deepInclude(yield* versionsOf(cluster), { running: 2, needed: 2, waitsFor: [] })
        assert.include(yield* refusalOf(cluster, "n1", First), "needs version 2")
        assert.include(yield* refusalOf(cluster, "n1", second(Schema.Int)), "a different command")
        yield* deploy(cluster, OnlySecond)
        assert.strictEqual(yield* addSecond(cluster), 22)
      }))

    it.effect("apply the entries of their time after a crash, and in a restore", () =>
      Effect.gen(function*() {
        const cluster = yield* begun
        const { last } = yield* whileTimePasses(cluster.node("n1").takeSnapshot)
        const base = yield* Stream.runCollect((yield* cluster.node("n1").openSnapshot)?.content ?? Stream.empty)
        yield* addFirst(cluster)
        yield* deploy(cluster, Unsaved)
        assert.strictEqual(yield* addSecond(cluster), 12)
        assert.deepInclude(yield* versionsOf(cluster), { running: 2, needed: 1 })
        assert.match(yield* refusalOf(cluster, "n1", First), /entry \d+ needs version 2/)
        assert.include(yield* refusalOf(cluster, "n1", OnlySecond), "needs version 1")
        yield* deploy(cluster, Unsaved)
        assert.strictEqual(yield* whileTimePasses(Second.on(cluster.client, name).read()), 12)

        const entries = cluster.disks.get("n1")?.durable().entries.filter(({ index }) => index > last.index) ?? []
        const head = { base: last.index, last: last.index + entries.length, levelMin: 0 }
        const content = ReplayContent.write(head, Stream.fromIterable(base), Stream.succeed(Uint8Array.of(0)))
        const own = yield* build(Second)
        const fresh = name === undefined ? own : combine(yield* build(KeyValueStore), { [name]: own })
        yield* Replay.apply(fresh, { content, decodeEntries: () => entries })
        assert.deepStrictEqual(own.inspect?.state()(), { total: 12 })
      }))

    it.effect("stay as they are if the conversion throws or is impure, until it is corrected", () =>
      Effect.gen(function*() {
        const cluster = yield* begun
        yield* deploy(cluster, Throwing)
        assert.include((yield* versionsOf(cluster))?.failure, "no such account")
        assert.strictEqual(yield* addFirst(cluster), 2)
        let calls = 0
        yield* deploy(cluster, upgraded(() => ({ total: calls++ })))
        // A leader doesn't notice a restart that takes no time.
        yield* Effect.andThen(cluster.crash("n3"), TestClock.adjust("2 seconds"))
        yield* Effect.andThen(whileTimePasses(cluster.restart("n3")), TestClock.adjust("2 seconds"))
        assert.include((yield* versionsOf(cluster))?.failure, "pure")
        assert.isUndefined((yield* versionsOf(cluster))?.retriesSoon)
        const follower = (yield* leaderOf(cluster)) === "n1" ? "n2" : "n1"
        yield* Effect.andThen(cluster.crash(follower), TestClock.adjust("2 seconds"))
        assert.isTrue((yield* versionsOf(cluster))?.retriesSoon)
        yield* whileTimePasses(cluster.restart(follower))
        yield* deploy(cluster, First)
        yield* deploy(cluster, Second)
        assert.strictEqual(yield* addSecond(cluster), 12)
      }))

    it.effect("wait for a member that holds upgrades, and for no entry of a client", () =>
      Effect.gen(function*() {
        const cluster = yield* begun
        yield* deploy(cluster, Second, ["n1"], true)
        yield* deploy(cluster, Second, ["n2", "n3"])
        const entry = VersionEntries.encode(2)
        const forged = cluster.client.propose(name === undefined ? entry : NamedRequests.encode(name, entry))
        assert.deepStrictEqual(yield* whileTimePasses(forged), Reply.unreadable)
        assert.strictEqual(yield* addFirst(cluster), 2)
        yield* deploy(cluster, Second, ["n1"])
        assert.strictEqual(yield* addSecond(cluster), 12)
      }))

    it.effect.each([1, 3])("begin with the newest in a new cluster of %i", (size) =>
      Effect.gen(function*() {
        for (const machine of [Throwing, OnlySecond]) {
          const cluster = yield* TestCluster.make({ size, seed: 1, ...program(machine) })
          assert.strictEqual(yield* whileTimePasses(Second.on(cluster.client, name).read()), 500)
          assert.strictEqual(yield* addSecond(cluster), 510)
          yield* deploy(cluster, machine)
          assert.strictEqual(yield* addSecond(cluster), 520)
        }
      }))

    it.effect.each(["leader", "followers"])(
      "keep the leader while a conversion blocks the %s",
      (blocked) =>
        Effect.gen(function*() {
          const cluster = yield* begun
          yield* deploy(cluster, Second, cluster.ids, true)
          yield* deploy(cluster, Second, ["n1", "n2"])
          yield* cluster.crash("n3")
          yield* TestClock.adjust("2 seconds")
          const leader = yield* leaderOf(cluster)
          const { term } = yield* cluster.node(leader).status
          const ids = blocked === "leader" ? [leader] : others(cluster, leader)
          const seen = { isConverting: false }
          yield* cluster.restartWith(
            "n3",
            program(upgraded((total) => {
              if (!seen.isConverting) Effect.runSync(Effect.forEach(ids, cluster.pause))
              seen.isConverting = true
              return { total }
            }))
          )
          for (let ms = 0; ms < 5000 && !seen.isConverting; ms += 50) yield* TestClock.adjust(50)
          const added = yield* Effect.forkChild(Second.on(cluster.client, name).propose({ add: "1" }))
          yield* TestClock.adjust("4 seconds")
          yield* Effect.forEach(ids, cluster.resume)
          assert.strictEqual(yield* whileTimePasses(Fiber.join(added)), 11)
          yield* TestClock.adjust("3 seconds")
          assert.deepStrictEqual((yield* cluster.statuses).map((status) => status.term), [term, term, term])
        })
    )
  }
)
