import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../../../src/services/Machine.ts"
import { adopted } from "../../../../src/services/machine/decorators/WrappedMachine.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { warnings } from "../../../layers/warnings.ts"

const run = TestCluster.whileTimePasses

const Loose = Schema.String.check(Schema.makeFilter((mail: string) => mail.includes("@")))
const Strict = Schema.String.check(Schema.makeFilter((mail: string) => /@.+\./.test(mail)))

const schemasOf = (Mail: typeof Loose) => ({
  command: Schema.Struct({ mail: Mail, isReminder: Schema.Boolean }),
  result: Mail,
  query: Schema.Void,
  answer: Schema.Array(Schema.String)
})

/** The address is in the result, in an event and in a timer. */
const shop = (Mail: typeof Loose) =>
  StateMachine.make({
    ...schemasOf(Mail),
    event: Mail,
    state: Schema.Array(Schema.String),
    initial: [],
    usesTime: true,
    apply: (mails, { isReminder, mail }, { timeMs }) => ({
      state: [...mails, mail],
      result: mail,
      events: [mail],
      timers: isReminder ? {} : { [mail]: { atMs: timeMs + 1000, command: { mail, isReminder: true } } }
    }),
    respond: (mails) => mails
  })

/** The audit of a test cluster would stop a server whose state doesn't fit its schema. */
const unaudited = (layer: Layer.Layer<StateMachine.StateMachine>) => {
  const machine = StateMachine.StateMachine.useSync((inner) => ({ ...inner, audit: () => {} }))
  return Layer.provide(Layer.effect(StateMachine.StateMachine, machine), layer)
}

const order = { mail: "cy@intranet", isReminder: false }
const orderBytes = StateMachine.codec(schemasOf(Loose).command).encode(order)

describe.each([{ name: undefined }, { name: "shop" }])("an edited filter of the machine $name", ({ name }) => {
  const hosting = (Mail: typeof Loose) =>
    name === undefined ? { stateMachine: shop(Mail).layer } : { machines: { [name]: shop(Mail).layer } }
  const mailsAt = (cluster: TestCluster.TestCluster, id: string) =>
    Effect.map(run(shop(Loose).on(cluster.node(id), name).readStale()), ({ answer }) => answer)

  it.effect("loses no command that the leader has accepted, with its event and its timer", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...hosting(Loose) })
      const { propose } = shop(Loose).on(cluster.client, name)
      yield* run(propose({ mail: "ada@example.org", isReminder: true }))
      const { lines, logged } = warnings()
      for (const id of ["n2", "n3"]) yield* logged(cluster.restartWith(id, hosting(Strict)))
      yield* TestClock.adjust("2 seconds")
      yield* run(cluster.client.transferLeadership("n1"))
      assert.strictEqual(yield* run(propose(order)), order.mail)
      yield* TestClock.adjust("10 seconds")
      assert.lengthOf(lines.filter((line) => line.includes("another release may accept it")), 2)
      // The replay of the log has the command too.
      yield* quietly(cluster.restartWith("n1", hosting(Strict)))
      yield* TestClock.adjust("10 seconds")
      for (const id of cluster.ids) {
        assert.deepStrictEqual(yield* mailsAt(cluster, id), ["ada@example.org", order.mail, order.mail])
        const kept = yield* run(
          Stream.runCollect(Stream.take(shop(Loose).on(cluster.node(id), name).events({ after: 0 }), 3))
        )
        assert.deepStrictEqual(kept.at(-1)?.events, [order.mail])
        assert.deepStrictEqual((yield* cluster.node(id).status).comparison?.diverged, [])
      }
    }))

  it.effect("fails no later command that repeats the value, also after a snapshot of the other program", () =>
    quietly(Effect.gen(function*() {
      const repeating = (Mail: typeof Loose) =>
        StateMachine.make({
          command: Schema.NullOr(Mail),
          result: Mail,
          query: Schema.Void,
          answer: Mail,
          event: Mail,
          state: Mail,
          initial: "ada@example.org",
          apply: (last, mail) => ({ state: mail ?? last, result: last, events: [last] }),
          respond: (last) => last
        })
      const host = ({ layer }: ReturnType<typeof repeating>) =>
        name === undefined ? { stateMachine: unaudited(layer) } : { machines: { [name]: unaudited(layer) } }
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...host(repeating(Loose)) })
      yield* run(repeating(Loose).on(cluster.client, name).propose(order.mail))
      yield* TestClock.adjust("1 second")
      const strict = repeating(Strict).on(cluster.client, name)
      for (const id of cluster.ids) {
        yield* run(cluster.node(id).takeSnapshot)
        yield* cluster.restartWith(id, host(repeating(Strict)))
        assert.strictEqual(yield* run(strict.propose(null)), order.mail)
        yield* TestClock.adjust("3 seconds")
        for (const { comparison } of yield* cluster.statuses) {
          assert.deepInclude(comparison, { diverged: [], disputed: [] })
        }
      }
      assert.strictEqual(yield* run(strict.read()), order.mail)
      const kept = yield* run(Stream.runCollect(Stream.take(strict.events({ after: 0 }), 4)))
      assert.deepStrictEqual(kept.at(-1)?.events, [order.mail])
    })))

  it.effect("is not trusted if the leader has a wrapper, and so has checked nothing", () =>
    quietly(Effect.gen(function*() {
      const wrapping = Effect.map(StateMachine.StateMachine, (inner) => ({
        ...inner,
        apply: (commands: Parameters<typeof inner.apply>[0]) => inner.apply(commands)
      }))
      const layer = Layer.provide(Layer.effect(StateMachine.StateMachine, wrapping), shop(Strict).layer)
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...hosting(Strict) })
      const { propose } = shop(Loose).on(cluster.client, name)
      yield* run(propose({ mail: "ada@example.org", isReminder: true }))
      yield* cluster.restartWith("n1", name === undefined ? { stateMachine: layer } : { machines: { [name]: layer } })
      yield* TestClock.adjust("2 seconds")
      yield* run(cluster.client.transferLeadership("n1"))
      assert.deepInclude<object>(yield* run(Effect.flip(propose(order))), { outcome: "not-applied" })
      yield* TestClock.adjust("1 second")
      for (const id of cluster.ids) assert.deepStrictEqual(yield* mailsAt(cluster, id), ["ada@example.org"])
    })))

  it.effect("lets a stricter leader answer the retry of a command that its predecessor has taken", () =>
    quietly(Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...hosting(Loose) })
      yield* run(shop(Loose).on(cluster.client, name).propose({ mail: "ada@example.org", isReminder: true }))
      yield* cluster.restartWith("n2", hosting(Strict))
      const session = yield* run(Effect.flatMap(cluster.awaitLeader, (id) => cluster.node(id).openSession))
      const attemptAt = Effect.fnUntraced(function*(id: string, sequence: number) {
        yield* TestClock.adjust("2 seconds")
        yield* run(cluster.client.transferLeadership(id))
        yield* TestClock.adjust("1 second")
        const { proposeInSession, read } = cluster.node(id)
        const propose = (bytes: Uint8Array) => proposeInSession(bytes, { session, sequence, firstUnanswered: 1 })
        const sent = shop(Loose).on({ propose, read }, name).propose({ ...order, isReminder: true })
        return yield* run(Effect.catch(sent, ({ _tag }) => Effect.succeed(_tag)))
      })
      const outcomes = [yield* attemptAt("n1", 1), yield* attemptAt("n2", 1), yield* attemptAt("n2", 2)]
      assert.deepStrictEqual(outcomes, [order.mail, order.mail, "Malformed"])
      assert.deepStrictEqual(yield* mailsAt(cluster, "n2"), ["ada@example.org", order.mail])
    })))

  it.effect("still refuses a command that fails the leader's own filter, also before the first leader", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...hosting(Strict) })
      for (let attempt = 0; attempt < 2; attempt++) {
        const refusal = yield* run(Effect.flip(shop(Loose).on(cluster.client, name).propose(order)))
        assert.deepInclude<object>(refusal, { _tag: "Malformed", outcome: "not-applied" })
        yield* TestClock.adjust("2 seconds")
      }
      for (const id of cluster.ids) assert.deepStrictEqual(yield* mailsAt(cluster, id), [])
    }))

  it.effect("that has got in beside a dead majority stops no server, and no later start", () =>
    quietly(Effect.gen(function*() {
      const [Long, Short] = [12, 3].map((letters) => Schema.String.check(Schema.isMinLength(letters)))
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...hosting(Long ?? Loose) })
      const { propose } = shop(Loose).on(cluster.client, name)
      yield* run(propose({ mail: "ada@example.org", isReminder: true }))
      cluster.network.partition([["n1"], ["n2", "n3"]])
      yield* cluster.restartWith("n1", hosting(Short ?? Loose))
      cluster.network.heal()
      yield* TestClock.adjust("2 seconds")
      yield* run(cluster.client.transferLeadership("n1"))
      yield* run(shop(Short ?? Loose).on(cluster.client, name).propose({ ...order, isReminder: true }))
      yield* cluster.restartWith("n2", hosting(Long ?? Loose))
      yield* TestClock.adjust("2 seconds")
      for (const id of cluster.ids) assert.deepStrictEqual(yield* mailsAt(cluster, id), ["ada@example.org", order.mail])
    })))
})

it.effect("a filter that only a result has still fails its command, and a client's own check is an error", () =>
  quietly(Effect.gen(function*() {
    const echo = (Reply: Schema.Codec<string>) =>
      StateMachine.make({
        command: Loose,
        result: Reply,
        query: Schema.String,
        answer: Reply,
        state: Schema.Int,
        initial: 0,
        apply: (count, mail) => ({ state: count + 1, result: mail }),
        respond: (_, mail) => mail
      })
    const { client } = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: unaudited(echo(Strict).layer) })
    assert.deepInclude<object>(yield* run(Effect.flip(echo(Strict).on(client).propose(order.mail))), {
      reason: "Failed"
    })
    const { propose, read } = echo(Schema.String.check(Schema.isMinLength(99))).on(client)
    assert.deepInclude<object>(yield* run(Effect.flip(propose("ada@example.org"))), { outcome: "unknown" })
    assert.deepInclude<object>(yield* run(Effect.flip(read("ada@example.org"))), { reason: "Unreadable" })
  })))

it.effect("a filter of numbers guards a result, although the command has it too", () =>
  quietly(Effect.gen(function*() {
    const Count = Schema.Int.check(Schema.makeFilter((count: number) => count >= 0))
    const stock = StateMachine.make({
      command: Count,
      result: Count,
      query: Schema.Void,
      answer: Schema.Int,
      state: Schema.Int,
      initial: 3,
      apply: (left, taken) => ({ state: left - taken, result: left - taken }),
      respond: (left) => left
    })
    const { client } = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: unaudited(stock.layer) })
    yield* TestClock.adjust("2 seconds")
    assert.deepInclude<object>(yield* run(Effect.flip(stock.on(client).propose(5))), { reason: "Failed" })
    assert.strictEqual(yield* run(stock.on(client).read()), 3)
  })))

it.effect("an address that only the former filter has admitted keeps its key, and blocks no switch", () =>
  quietly(Effect.gen(function*() {
    const shopOf = (Mail: typeof Loose, more = {}) =>
      Machine.make("shop", {
        commands: [Rpc.make("Place", { payload: { mail: Mail }, success: Schema.Int, primaryKey: ({ mail }) => mail })],
        queries: [Rpc.make("Count", { success: Schema.Int })],
        event: Mail,
        ...more
      }).implement({ state: Schema.Int, initial: 0 })({
        Place: (count, { mail }) => Result.succeed({ state: count + 1, result: count + 1, events: [mail] }),
        Count: (count) => Result.succeed(count)
      })
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, machines: { shop: shopOf(Loose) } })
    const place = run(shopOf(Loose).on(cluster.client, "shop").propose({ _tag: "Place", mail: order.mail }))
    const first = yield* place
    const strict = shopOf(Strict)
    yield* cluster.restartWith("n1", { machines: { shop: strict } })
    yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(yield* place, first)
    const next = Machine.upgrade(strict, shopOf(Strict, { version: 2, previous: strict.definition }), {
      event: (mail) => mail
    })
    yield* cluster.restartWith("n1", { machines: { shop: next } })
    yield* TestClock.adjust("5 seconds")
    assert.strictEqual((yield* cluster.node("n1").status).ownMachines?.[0]?.version, 2)
    const [kept] = yield* run(Stream.runCollect(Stream.take(next.on(cluster.client, "shop").events({ after: 0 }), 1)))
    assert.deepStrictEqual(kept?.events, [order.mail])
  })))

describe("a committed command that the filter refuses", () => {
  const ownState = Layer.succeed(
    StateMachine.StateMachine,
    StateMachine.protocol(schemasOf(Strict)).serve({
      apply: ({ mail }) => mail,
      respond: () => [],
      snapshot: Effect.succeed(Stream.empty),
      restore: Stream.runDrain
    })
  )

  const isApplied = Effect.fnUntraced(function*(level: number, isWrapped: boolean) {
    const inner = yield* StateMachine.StateMachine
    const machine = adopted(isWrapped ? { ...inner, apply: (commands) => inner.apply(commands) } : inner)
    machine.nodeHooks?.onTitanLevel?.(level, 1)
    const [reply] = yield* machine.apply([{ index: 2, term: 1, command: orderBytes }])
    return reply?.[0] === Reply.understood
  })

  it.effect.each(
    [
      [firstLevel.leaderChecks - 1, false, false],
      [firstLevel.leaderChecks, false, true],
      [firstLevel.leaderChecks, true, false]
    ] as const
  )(
    "at a level, and behind a wrapper or not, is applied or not: %j",
    ([level, isWrapped, expected]) =>
      quietly(Effect.gen(function*() {
        assert.strictEqual(yield* Effect.provide(isApplied(level, isWrapped), shop(Strict).layer), expected)
        assert.strictEqual(yield* Effect.provide(isApplied(level, isWrapped), ownState), expected)
      }))
  )
})
