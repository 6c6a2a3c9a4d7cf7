import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as GuardedNode from "../../../../src/layers/teams/GuardedNode.ts"
import * as Envelope from "../../../../src/services/machine/encoding/Envelope.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { warnings } from "../../../layers/warnings.ts"
import { refusalOf, run, serving, take } from "./programs.ts"

const shared = {
  result: Schema.Int,
  query: Schema.Void,
  answer: Schema.Int,
  event: Schema.Int,
  state: Schema.Int,
  initial: 0
}
const reached = (state: number) => ({ state, result: state, events: [state] })
const respond = (total: number): number => total
const Add = Schema.Struct({ add: Schema.Int })

const adding = (version: number) =>
  StateMachine.make({ ...shared, version, command: Add, apply: (total, { add }) => reached(total + add), respond })

const First = adding(1)

const Second = StateMachine.upgrade(
  First,
  StateMachine.make({
    ...shared,
    version: 2,
    command: Schema.Struct({ add: Schema.Int, times: Schema.Int }),
    apply: (total, { add, times }) => reached(total + add * times),
    respond,
    roles: { command: ({ add }) => add > 100 ? "admin" : undefined }
  }),
  {
    command: ({ add }) => {
      if (add < 0) throw new Error("no withdrawals")
      return { add, times: 1 }
    }
  }
)

const InWords = StateMachine.upgrade(
  First,
  StateMachine.make({
    ...shared,
    version: 2,
    command: Add,
    result: Schema.String,
    answer: Schema.String,
    event: Schema.String,
    apply: (total, { add }) => ({ state: total + add, result: "added" }),
    respond: String
  }),
  { event: String }
)

const held = { holdUpgrades: true }

describe.each([{ name: undefined }, { name: "total" }])("an upgrade of the machine $name", ({ name }) => {
  const begun = Effect.tap(serving(First, name), ({ repeating }) => run(First.on(repeating, name).propose({ add: 1 })))

  it.effect.each(["client", "released"] as const)(
    "converts the commands of an old client (%s), or says why not",
    (kind) =>
      Effect.gen(function*() {
        const server = yield* begun
        const { propose, read } = First.on(server[kind], name)
        yield* server.deploy(Second)
        assert.strictEqual(yield* run(propose({ add: 2 })), 3)
        assert.match((yield* refusalOf(propose({ add: -1 }))).message, /^not applied: version 2 .*no withdrawals/)
        assert.strictEqual(yield* run(read()), 3)
      })
  )

  it.effect("refuses the commands of a version that has left the program", () =>
    Effect.gen(function*() {
      const InCents = StateMachine.make({
        ...shared,
        version: 2,
        command: Add,
        apply: (total, { add }) => reached(total + add),
        respond
      })
      const { client } = yield* serving(InCents, name)
      assert.strictEqual(yield* run(InCents.on(client, name).propose({ add: 100 })), 100)
      assert.match((yield* refusalOf(First.on(client, name).propose({ add: 1 }))).message, /no longer have version 1/)
      assert.strictEqual(yield* run(InCents.on(client, name).read()), 100)
    }))

  it.effect("switches a single server before it answers", () =>
    Effect.gen(function*() {
      const server = yield* begun
      const firstRead = Effect.andThen(server.restartWith(InWords), () => InWords.on(server.node(), name).read())
      assert.strictEqual(yield* run(firstRead), "1")
    }))

  it.effect("lets a new client send what the running version understands", () =>
    Effect.gen(function*() {
      const { client, deploy } = yield* begun
      const { propose, read } = Second.on(client, name)
      assert.strictEqual(yield* run(propose({ add: 2, times: 1 })), 3)
      assert.deepInclude(yield* refusalOf(propose({ add: 2, times: 5 })), { reason: "TooNew", outcome: "not-applied" })
      assert.strictEqual(yield* run(read()), 3)
      yield* deploy(Second)
      assert.strictEqual(yield* run(propose({ add: 2, times: 5 })), 13)
    }))

  it.effect("refuses the commands of a new client that lacks the conversion, until the switch", () =>
    Effect.gen(function*() {
      const { client, deploy } = yield* begun
      const { propose, read } = StateMachine.protocol({ ...shared, command: Add, version: 2 }).on(client, name)
      assert.deepInclude(yield* refusalOf(propose({ add: 5 })), { reason: "TooNew", outcome: "not-applied" })
      assert.strictEqual(yield* run(read()), 1)
      yield* deploy(StateMachine.upgrade(First, adding(2), { command: ({ add }) => ({ add: 100 * add }) }))
      assert.strictEqual(yield* run(propose({ add: 5 })), 6)
    }))

  it.effect("refuses a command that the old schema reads, if isKnown does", () =>
    Effect.gen(function*() {
      const { client } = yield* begun
      const { propose } = StateMachine.upgrade(First, First, { isKnown: ({ add }) => add > 0 }).on(client, name)
      assert.deepInclude(yield* refusalOf(propose({ add: -1 })), { reason: "TooNew" })
      assert.strictEqual(yield* run(propose({ add: 2 })), 3)
    }))

  it.effect.each([[{}, 2], [{ version: 2 }, undefined]] as const)(
    "warns unless it has a number: %j",
    ([stated, found]) =>
      Effect.gen(function*() {
        const { lines, logged } = warnings()
        const next = StateMachine.make({
          ...shared,
          ...stated,
          command: Add,
          apply: (total) => reached(total),
          respond
        })
        const { node } = yield* logged(serving(StateMachine.upgrade(First, next, {}), name))
        assert.strictEqual((yield* node().status).machineVersions?.[0]?.unnumbered, found)
        assert.strictEqual(lines.join().includes("version: 2"), found !== undefined)
      })
  )

  it.effect("works after the first version has left the program", () =>
    Effect.gen(function*() {
      const Only = StateMachine.make({
        ...shared,
        version: 2,
        command: Add,
        apply: (_, { add }) => reached(add),
        respond
      })
      const { client } = yield* serving(Only, name)
      assert.strictEqual(yield* run(Only.on(client, name).propose({ add: 5 })), 5)
    }))

  it.effect("lets a test read a node's own machine", () =>
    Effect.gen(function*() {
      const program = name === undefined ? { stateMachine: Second.layer } : { machines: { [name]: Second } }
      const { client, machine } = yield* TestCluster.make({ size: 1, seed: 1, ...program })
      yield* run(Second.on(client, name).propose({ add: 2, times: 1 }))
      assert.strictEqual(yield* run(Second.on({ ...client, read: machine("n1").query }, name).read()), 2)
    }))

  it.effect("refuses old clients that can't read its replies, but answers their retries", () =>
    Effect.gen(function*() {
      const { client, deploy, released, repeating } = yield* begun
      yield* deploy(InWords)
      assert.strictEqual(yield* run(First.on(repeating, name).propose({ add: 1 })), 1)
      for (const target of [client, released]) {
        const { events, propose, read, watch } = First.on(target, name)
        for (const request of [propose({ add: 1 }), read(), take(watch()), take(events({ after: 0 }))]) {
          assert.match(String(yield* refusalOf<unknown, unknown>(request)), /cannot read the .*upgrade the client/)
        }
      }
      assert.strictEqual(yield* run(InWords.on(client, name).read()), "1")
    }))

  it.effect("refuses a command from a client that doesn't check its fields, as before Titan 0.6.0", () =>
    Effect.gen(function*() {
      const { client } = yield* begun
      const withoutFlags = (bytes: Uint8Array) => {
        const flagsAt = Buffer.from(bytes).indexOf("titan as ") + "titan as ".length + 4
        return client.propose(bytes.with(flagsAt, 0))
      }
      const refusal = yield* refusalOf(First.on({ ...client, propose: withoutFlags }, name).propose({ add: 1 }))
      assert.match(refusal.message, /^not applied: .*upgrade the client to Titan 0\.7\.0 or later/)
      assert.strictEqual(yield* run(First.on(client, name).read()), 1)
    }))

  it.effect("requires the roles of the next version, which may apply a waiting command", () =>
    Effect.gen(function*() {
      const { deploy, node } = yield* begun
      for (const options of [held, {}]) {
        yield* deploy(Second, options)
        const guarded = GuardedNode.make(node(), () => ({ name: "app", role: "write" }))
        const forbidden = { _tag: "Forbidden", needed: "admin" } as const
        // A command in an envelope can't outlast a switch: its client must send it again.
        const bare = { ...guarded, propose: (bytes: Uint8Array) => guarded.propose(Envelope.stripAddressed(bytes)) }
        assert.deepInclude(yield* refusalOf(First.on(bare, name).propose({ add: 101 })), forbidden)
        assert.deepInclude(yield* refusalOf(Second.on(guarded, name).propose({ add: 101, times: 2 })), forbidden)
        yield* run(First.on(guarded, name).propose({ add: 1 }))
      }
    }))
})

describe("a switch under open subscriptions", () => {
  it.effect("continues those that can be read, and ends the others", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, machines: { same: First, other: First } })
      const { client, node, restartWith } = cluster
      const next = { machines: { same: Second, other: InWords } }
      for (const name of ["same", "other"]) yield* run(First.on(client, name).propose({ add: 1 }))
      for (const id of ["n1", "n2"]) yield* run(restartWith(id, next))
      const atFirst = { ...client, subscribe: node("n1").subscribe }
      yield* TestClock.adjust("3 seconds")
      const events = yield* Effect.forkChild(take(First.on(atFirst, "same").events({ after: 0 }), 2))
      const answers = yield* Effect.forkChild(take(First.on(atFirst, "other").watch(), 2))
      yield* TestClock.adjust("1 second")
      yield* run(restartWith("n3", next))
      yield* TestClock.adjust("3 seconds")
      yield* run(Second.on(client, "same").propose({ add: 2, times: 2 }))
      assert.deepStrictEqual((yield* run(Fiber.join(events))).flatMap((one) => one.events), [1, 5])
      assert.include((yield* refusalOf(Fiber.join(answers))).message, "upgrade the client")
    }))
})

describe("an upgrade of a plain object", () => {
  const sum = { initial: { sum: 0 }, apply: (state: { sum: number }, add: number) => state.sum += add }

  it.effect("gives the old version only the commands that all later upgrades call known", () =>
    Effect.gen(function*() {
      const { client } = yield* serving(PlainMachine.make(sum), "till")
      const send = (machine: typeof sum, add: number) => PlainMachine.on(client, "till", machine).propose(add)
      const second = PlainMachine.upgrade(sum, sum, { isKnown: (add) => add > 0 })
      const third = PlainMachine.upgrade(second, sum, { isKnown: (add) => add < 10 })
      for (
        const sent of [send(PlainMachine.upgrade(sum, sum), 1), send(second, -1), send(third, -1), send(third, 10)]
      ) {
        assert.deepInclude(yield* refusalOf(sent), { reason: "TooNew", outcome: "not-applied" })
      }
      assert.strictEqual(yield* run(send(third, 5)), 5)
    }))

  it.effect.each([[{}, 2], [{ version: 2 }, undefined]] as const)(
    "warns unless it has a number: %j",
    ([stated, found]) =>
      Effect.gen(function*() {
        const { lines, logged } = warnings()
        const { node } = yield* logged(
          serving(PlainMachine.make(PlainMachine.upgrade(sum, { ...sum, ...stated })), "till")
        )
        assert.strictEqual((yield* node().status).machineVersions?.[0]?.unnumbered, found)
        assert.strictEqual(lines.join().includes("version: 2"), found !== undefined)
      })
  )

  it.effect("doesn't switch if its conversion of events throws", () =>
    Effect.gen(function*() {
      const first = {
        initial: {},
        usesEvents: true as const,
        apply: (_: object, one: number, at: { index: number; emit?: (event: number) => void }) => at.emit?.(one)
      }
      const { client, deploy, node } = yield* serving(PlainMachine.make(first), "till")
      yield* run(PlainMachine.on(client, "till", first).propose(1))
      yield* deploy(
        PlainMachine.make(
          PlainMachine.upgrade(first, { ...first, version: 2 }, { event: () => assert.fail("too old") })
        )
      )
      const [versions] = (yield* node().status).machineVersions ?? []
      assert.strictEqual(versions?.running, 1)
      assert.include(versions?.failure, "the function event failed")
    }))

  it.effect("tells equal commands of two versions apart", () =>
    Effect.gen(function*() {
      const euros = { initial: { sum: 0 }, apply: (state: { sum: number }, add: number) => state.sum += add }
      const cents = PlainMachine.upgrade(
        euros,
        { ...euros, version: 2 },
        { state: ({ sum }) => ({ sum: 100 * sum }), command: (add) => 100 * add }
      )
      const { client, deploy } = yield* serving(PlainMachine.make(euros), "till")
      const older = PlainMachine.on(client, "till")
      const newer = PlainMachine.on(client, "till", cents)
      yield* run(older.propose(1))
      assert.deepInclude(yield* refusalOf(newer.propose(5)), { reason: "TooNew" })
      yield* deploy(PlainMachine.make(cents))
      assert.strictEqual(yield* run(older.propose(5)), 600)
      assert.strictEqual(yield* run(newer.propose(5)), 605)
    }))
})

describe("a client that has no definition of a plain machine", () => {
  const euros = { initial: { sum: 0 }, apply: (state: { sum: number }, add: number) => state.sum += add }
  const both = PlainMachine.upgrade(
    euros,
    { ...euros, version: 2 },
    { command: (add) => add > 0 ? 100 * add : add, isKnown: () => true }
  )

  it.effect.each([["before", held], ["after", {}]] as const)(
    "may send only commands that no conversion changes, %s the switch",
    ([, options]) =>
      Effect.gen(function*() {
        const { client, deploy } = yield* serving(PlainMachine.make(euros), "till")
        const { propose } = PlainMachine.on(client, "till", "UnknownVersion")
        assert.strictEqual(yield* run(propose(5)), 5)
        yield* deploy(PlainMachine.make(both), options)
        assert.match((yield* refusalOf(propose(5))).message, /^not applied: .*titan\.machine\(name, definition\)/)
        assert.strictEqual(yield* run(propose(-1)), 4)
      })
  )
})
