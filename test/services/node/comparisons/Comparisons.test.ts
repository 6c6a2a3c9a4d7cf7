import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import type { CommandContext } from "../../../../src/services/named-machines/PlainContext.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as Backup from "../../../../src/services/node/Backup.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstFailure, ready } from "../../../../src/services/status/Readiness.ts"
import { levelMax } from "../../../../src/support/Features.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import {
  alarms,
  assertAgreed,
  byNode,
  type Cluster,
  compared,
  inCluster,
  layer,
  Letters,
  letters,
  type Machine,
  type Roles,
  settings,
  verdictOn
} from "../comparedCluster.ts"

describe.each([
  { name: undefined, machine: "state machine", options: { stateMachine: layer } },
  { name: "letters", machine: "letters", options: { machines: { letters: { layer } } } }
])("a server that differs in $machine", ({ machine, name, options }) => {
  it.effect(
    "stops leading and serving within 6 seconds",
    inCluster({ ...options, settings: {} }, function*(cluster, { leader }) {
      yield* Letters.on(cluster.client, name).propose({ [leader]: "x" })
      const node = cluster.node(leader)
      assert.strictEqual((yield* node.status).titanLevel, name === undefined ? levelMax : undefined)
      // The sum of the command's results follows it in the log.
      const index = (yield* node.status).lastLogIndex + 1
      yield* Effect.sleep(6000)
      assert.deepStrictEqual(yield* alarms(cluster), [`${leader} diverged: ${machine}`])
      assert.include(firstFailure(ready(yield* node.status)), `at index ${index}; to repair it`)
      assert.notStrictEqual(yield* cluster.awaitLeader, leader)
      const own = Letters.on(node, name)
      assert.include((yield* Effect.flip(own.readStale(undefined))).message, "differs")
      assert.strictEqual((yield* Effect.flip(own.read(undefined, { consistency: "follower" })))._tag, "NotLeader")
      assert.include((yield* Effect.flip(Effect.scoped(Backup.open(node)))).message, "differs")
      assert.include((yield* Effect.flip(cluster.client.transferLeadership(leader))).message, "differs")
      for (const _ of cluster.ids) {
        assert.strictEqual((yield* Letters.on(cluster.client, name).readStale(undefined)).answer, "ab")
      }
      if (name === undefined) return
      assert.include((yield* Effect.flip(Stream.runDrain(node.subscribe(new Uint8Array())))).message, "differs")
    })
  )

  it.effect(
    "does not serve after a restart",
    inCluster(options, function*(cluster, { odd }) {
      yield* Letters.on(cluster.client, name).propose({ [odd]: "x" })
      yield* compared
      yield* cluster.crash(odd)
      yield* compared
      yield* cluster.restart(odd)
      assert.include((yield* Effect.flip(Letters.on(cluster.node(odd), name).readStale(undefined))).message, "differs")
      assert.deepStrictEqual(yield* alarms(cluster), [`${odd} diverged: ${machine}`])
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), [`${odd} diverged: ${machine}`])
    })
  )

  for (const role of ["leader", "odd"] as const) {
    it.effect(
      `only in order raises no alarm, and all get the leader's (${role})`,
      inCluster(options, function*(cluster, roles) {
        yield* Letters.on(cluster.client, name).propose({ [roles[role]]: "ba" })
        yield* compared
        yield* assertAgreed(cluster)
        for (const id of cluster.ids) {
          const { answer } = yield* Letters.on(cluster.node(id), name).readStale(undefined)
          assert.strictEqual(answer, role === "leader" ? "ba" : "ab")
        }
      })
    )
  }
})

it.effect("a follower warns each time that it takes the leader's order, and once when it gives up", () => {
  const warnings: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => logLevel === "Warn" && warnings.push(String(message)))
  return Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const leader = yield* cluster.awaitLeader
    const odd = cluster.ids.find((id) => id !== leader) ?? assert.fail()
    for (const [a, b] of ["ab", "cd", "ef", "gh", "ij"]) {
      yield* Letters.on(cluster.client).propose(
        Object.fromEntries(cluster.ids.map((id) => [id, id === odd ? `${b}${a}` : `${a}${b}`]))
      )
      yield* compared
    }
    assert.lengthOf(warnings.filter((line) => line.includes("values may change")), 3)
    assert.lengthOf(warnings.filter((line) => line.includes("after 3 attempts")), 1)
  }).pipe(Effect.provide(Layer.provide(TestCluster.layer({ stateMachine: layer, settings }), Logger.layer([logger]))))
})

describe("a diverged server", () => {
  const tail = (logTailEntriesMax: number) => ({ stateMachine: layer, settings: { ...settings, logTailEntriesMax } })

  const leaveAhead = Effect.fnUntraced(function*(cluster: Cluster, { leader, odd, other }: Roles) {
    yield* Letters.on(cluster.client).propose({ [odd]: "x" })
    yield* compared
    yield* cluster.crash(other)
    yield* Letters.on(cluster.client).propose({ n1: "c", n2: "c", n3: "c" })
    yield* compared
    yield* cluster.node(odd).takeSnapshot
    yield* cluster.crash(leader)
    yield* cluster.restart(other)
    yield* Effect.sleep(3000)
  })

  it.effect(
    "passes on the entries that it alone has",
    inCluster(tail(100), function*(cluster, roles) {
      yield* leaveAhead(cluster, roles)
      assert.strictEqual(yield* cluster.leader, roles.other)
      assert.strictEqual(yield* Letters.on(cluster.client).read(undefined), "abc")
      assert.deepStrictEqual(yield* alarms(cluster), [`${roles.odd} diverged: state machine`])
    })
  )

  it.effect(
    "never passes on its snapshot",
    inCluster(tail(0), function*(cluster, roles) {
      yield* leaveAhead(cluster, roles)
      assert.strictEqual((yield* Effect.flip(Letters.on(cluster.node(roles.odd)).propose({})))._tag, "NotLeader")
      yield* cluster.restart(roles.leader)
      yield* compared
      assert.strictEqual((yield* Letters.on(cluster.node(roles.other)).readStale(undefined)).answer, "abc")
    })
  )

  it.effect(
    "refuses a stale read that has waited since before the verdict",
    inCluster({ stateMachine: layer }, function*(cluster, { leader, odd }) {
      yield* Letters.on(cluster.client).propose({ [odd]: "x" })
      const minIndex = (yield* cluster.node(leader).status).lastLogIndex + 1
      yield* Effect.forkChild(Effect.andThen(compared, Letters.on(cluster.client).propose({})))
      const refusal = yield* Effect.flip(Letters.on(cluster.node(odd)).readStale(undefined, { minIndex }))
      assert.include(refusal.message, "differs")
    })
  )

  it.effect(
    "that leads in a partition is found once the partition heals",
    inCluster({ stateMachine: layer }, function*(cluster, { leader, odd }) {
      yield* cluster.isolate(odd)
      yield* Letters.on(cluster.node(leader)).propose({ [leader]: "x" })
      yield* compared
      assert.include(yield* alarms(cluster), `${leader} disputed: state machine`)
      yield* cluster.heal
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), [`${leader} diverged: state machine`])
      yield* cluster.isolate(yield* cluster.awaitLeader)
      yield* compared
      assert.notStrictEqual(yield* cluster.awaitLeader, leader)
      assert.strictEqual(yield* Letters.on(cluster.client).read(undefined), "ab")
    })
  )

  it.effect(
    "serves again once it agrees",
    inCluster({ stateMachine: layer }, function*(cluster, { odd }) {
      yield* Letters.on(cluster.client).propose({ [odd]: "a" })
      yield* compared
      assert.lengthOf(yield* alarms(cluster), 1)
      yield* Letters.on(cluster.client).propose({})
      yield* compared
      yield* assertAgreed(cluster)
      yield* cluster.client.transferLeadership(odd)
      assert.strictEqual(yield* Letters.on(cluster.node(odd)).read(undefined), "ab")
    })
  )
})

describe("comparisons", () => {
  const timed = byNode((id) =>
    PlainMachine.make({
      initial: {},
      usesTime: true,
      apply: (_, odd, at: CommandContext) => at.setTimer("later", at.timeMs + (id === odd ? 60_001 : 60_000), null)
    }).layer
  )
  it.effect(
    "cover timers",
    inCluster({ machines: { timed: { layer: timed } } }, function*(cluster) {
      yield* PlainMachine.on(cluster.client, "timed").propose("none")
      yield* compared
      yield* assertAgreed(cluster)
      yield* PlainMachine.on(cluster.client, "timed").propose("n2")
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), ["n2 diverged: timed"])
    })
  )

  it.effect(
    "only report if no majority agrees",
    inCluster({ stateMachine: layer }, function*(cluster) {
      yield* Letters.on(cluster.client).propose({ n1: "x", n2: "y" })
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), cluster.ids.map((id) => `${id} disputed: state machine`))
      for (const status of yield* cluster.statuses) assert.isUndefined(firstFailure(ready(status)))
    })
  )

  it.effect(
    "never stop a majority",
    inCluster({ machines: { a: { layer }, b: { layer } } }, function*(cluster) {
      yield* Letters.on(cluster.client, "a").propose({ n1: "x" })
      yield* compared
      yield* Letters.on(cluster.client, "b").propose({ n2: "x" })
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), ["n1 diverged: a", "n2 disputed: b"])
    })
  )

  const mixed = byNode((id) => letters(id, id === "n3" ? Schema.NullOr(Schema.Boolean) : Schema.Boolean).layer)
  it.effect(
    "cover a server whose schema has an addition",
    inCluster({ stateMachine: mixed }, function*(cluster) {
      yield* Letters.on(cluster.client).propose({})
      yield* compared
      yield* assertAgreed(cluster)
      yield* Letters.on(cluster.client).propose({ n3: "x" })
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), ["n3 diverged: state machine"])
    })
  )

  const plain = byNode((id) =>
    PlainMachine.make({ initial: {}, apply: (state) => void Object.assign(state, { is: id === "n2" }) }).layer
  )
  it.effect(
    "cover plain objects",
    inCluster({ machines: { plain: { layer: plain } } }, function*(cluster) {
      yield* PlainMachine.on(cluster.client, "plain").propose(1)
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), ["n2 diverged: plain"])
    })
  )

  const handwritten = (
    snapshotOf: (id: string) => Effect.Effect<Stream.Stream<Uint8Array>>,
    isHashed = true
  ): Machine =>
    byNode((id) =>
      Layer.succeed(StateMachine.StateMachine, {
        apply: (commands) => Effect.succeed(commands.map(() => new Uint8Array())),
        query: Effect.succeed,
        snapshot: snapshotOf(id),
        restore: Stream.runDrain,
        ...(isHashed && { stateHashing: { version: "1", capture: snapshotOf(id) } })
      })
    )
  const oddBytes = (id: string) => Effect.succeed(Stream.make(Uint8Array.of(id === "n2" ? 1 : 0)))
  const cases: ReadonlyArray<readonly [string, TestCluster.LayerOptions, ReadonlyArray<string>]> = [
    ["cover a machine that opts in", { stateMachine: handwritten(oddBytes) }, ["n2 diverged: state machine"]],
    ["leave out a machine that doesn't", { stateMachine: handwritten(oddBytes, false) }, []],
    ["can be turned off", { stateMachine: handwritten(oddBytes), settings: { compareIntervalMs: 0 } }, []],
    [
      "leave out a failing copy",
      { stateMachine: handwritten((id) => id === "n2" ? Effect.die("no") : oddBytes(id)) },
      []
    ]
  ]
  for (const [title, options, expected] of cases) {
    it.effect(
      title,
      inCluster(options, function*(cluster) {
        yield* compared
        assert.deepStrictEqual(yield* alarms(cluster), expected)
      })
    )
  }

  it.effect("pause by the size of the state, and end in an idle cluster", () => {
    let copies = 0
    const stateMachine = handwritten(() =>
      Effect.sync(() => {
        copies++
        return Stream.make(new Uint8Array(3_000_000))
      })
    )
    return inCluster({ stateMachine }, function*(cluster) {
      for (let i = 0; i < 10; i++) yield* Effect.delay(cluster.client.propose(Uint8Array.of(1)), 250)
      assert.strictEqual(copies, 3)
      yield* Effect.sleep(10_000)
      assert.strictEqual(copies, 6)
    })()
  })

  const damaged = ({ command, ...at }: StateMachine.Committed): StateMachine.Committed => ({
    ...at,
    command: Buffer.from(Buffer.from(command).toString("latin1").replace("right", "wrong"), "latin1")
  })
  const damaging = Effect.map(StateMachine.StateMachine, (store): StateMachine.StateMachine["Service"] => ({
    ...store,
    apply: (commands) => store.apply(commands.map(damaged))
  }))
  const stores = byNode((id) =>
    id === "n2"
      ? Layer.provide(Layer.effect(StateMachine.StateMachine, damaging), KeyValueStore.layer)
      : KeyValueStore.layer
  )
  it.effect(
    "cover the store while writes go on",
    inCluster({ stateMachine: stores }, function*(cluster) {
      const store = KeyValueClient.make(cluster.client)
      yield* store.put("key", "right")
      for (let i = 0; i < 60; i++) yield* Effect.delay(store.put("count", `${i}`), 20)
      assert.deepStrictEqual(yield* alarms(cluster), ["n2 diverged: key-value store"])
    })
  )

  it.effect(
    "find no difference in a store with leases, jobs, compactions and restarts",
    inCluster({}, function*(cluster) {
      const store = KeyValueClient.make(cluster.client)
      const jobs = yield* Effect.provideService(JobQueue.make({ name: "mail" }), KeyValueClient.KeyValueClient, store)
      for (const id of cluster.ids) {
        for (const ttl of ["1 hour", "2 seconds"] as const) {
          const lease = yield* store.leases.grant({ ttl })
          for (const key of ["z", "a", "z"]) yield* store.put(`${key} ${ttl}`, id, { lease })
        }
        yield* jobs.add(id)
        yield* jobs.add(id, { delay: "1 second" })
        yield* store.compact()
        yield* cluster.node(id).takeSnapshot
        yield* cluster.crash(id)
        yield* store.put("missed", id)
        yield* cluster.restart(id)
        yield* Effect.sleep(5000)
        yield* assertAgreed(cluster)
      }
      for (const disk of cluster.disks.values()) assert.isUndefined(verdictOn(disk))
    })
  )
})
