import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import type { AnySchema } from "../../../../src/services/machine/requests/Layouts.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { Counter, counter, named } from "../../named-machines/deployments.ts"
import { refusalOf, run, serving, take } from "./programs.ts"

const Text: AnySchema = Schema.Struct({ name: Schema.String })
const Nullable: AnySchema = Schema.Struct({ name: Schema.NullOr(Schema.String) })
const ada = { name: "Ada" }

/** Counts its commands, and replies to each request with the request. */
const echo = (
  all: AnySchema,
  changed: Partial<Record<"command" | "result" | "query" | "answer" | "event", AnySchema>> = {}
) =>
  StateMachine.make({
    command: all,
    result: all,
    query: all,
    answer: all,
    event: all,
    ...changed,
    state: Schema.Int,
    initial: 0,
    apply: (count, command) => ({ state: count + 1, result: command, events: [command] }),
    respond: (_, query) => query
  })

const unreadable = { _tag: "Malformed", reason: "Unreadable", outcome: "not-applied" } as const

describe.each([{ name: undefined }, { name: "echo" }])("a client of the machine $name", ({ name }) => {
  it.effect.each(["command", "result"])(
    "is refused while the %s would be misread, and nothing is applied",
    (part) =>
      Effect.gen(function*() {
        const { client, deploy, node } = yield* serving(echo(Text), name)
        const { events, propose, read } = echo(Text).on(client, name)
        assert.deepStrictEqual(yield* run(propose(ada)), ada)
        yield* deploy(echo(Text, { [part]: Nullable }))
        const refusal = yield* refusalOf(propose({ name: "\u0005Eve" }))
        assert.deepInclude(refusal, unreadable)
        assert.include(refusal.message, `${part}.name was of type`)
        assert.deepInclude(yield* refusalOf(echo(Text).on(node(), name).propose(ada)), unreadable)
        assert.deepStrictEqual(yield* run(read(ada)), ada)
        yield* deploy(echo(Text))
        yield* run(propose({ name: "Bob" }))
        const applied = yield* run(take(events({ after: 0 }), 2))
        assert.deepStrictEqual(applied.flatMap((one) => one.events), [ada, { name: "Bob" }])
      })
  )

  it.effect("is refused for a field that the server would ignore", () =>
    Effect.gen(function*() {
      const { client } = yield* serving(echo(Text), name)
      const command = Schema.Struct({ name: Schema.String, age: Schema.optionalKey(Schema.Int) })
      const { propose } = echo(Text, { command }).on(client, name)
      assert.include((yield* refusalOf(propose({ ...ada, age: 36 }))).message, "does not know command.age")
      assert.deepStrictEqual(yield* run(propose(ada)), ada)
    }))

  it.effect.each([
    { place: "an optional field", of: (by: AnySchema) => Schema.Struct({ by: Schema.optional(by) }) },
    { place: "a record", of: (by: AnySchema) => Schema.Record(Schema.String, by) }
  ])("gets no reply that would lose an unknown member of a union in $place", ({ of }) =>
    Effect.gen(function*() {
      const known = [Schema.String, Schema.Null]
      const wide = Schema.Struct({ paid: of(Schema.Union([...known, Schema.Int])), note: Schema.optional(Text) })
      const narrow = Schema.Struct({ paid: of(Schema.Union(known)) })
      const { client } = yield* serving(echo(wide), name)
      const { propose, read } = echo(wide, { result: narrow, answer: narrow }).on(client, name)
      assert.deepStrictEqual(yield* run(read({ paid: { by: "card" }, note: ada })), { paid: { by: "card" } })
      assert.deepInclude(yield* refusalOf(read({ paid: { by: 7 } })), unreadable)
      assert.deepInclude(yield* refusalOf(propose({ paid: { by: 7 } })), { _tag: "OutcomeUnknown" })
    }))

  it.effect("is refused only for the procedure whose result lacks a field", () =>
    Effect.gen(function*() {
      const procedures = (value: AnySchema): AnySchema =>
        Schema.Union([Schema.TaggedStruct("Pay", { value }), Schema.TaggedStruct("Greet", { value: Text })])
      const old = procedures(Schema.NullOr(Text))
      const result = procedures(Schema.NullOr(Schema.Struct({ name: Schema.String, invoice: Schema.Int })))
      const { client } = yield* serving(echo(old), name)
      const { propose } = echo(old, { result }).on(client, name)
      assert.deepInclude(yield* refusalOf(propose({ _tag: "Pay", value: ada })), unreadable)
      assert.deepStrictEqual(yield* run(propose({ _tag: "Greet", value: ada })), { _tag: "Greet", value: ada })
    }))

  it.effect.each(["query", "answer"])("gets no answer once the %s would be misread", (part) =>
    Effect.gen(function*() {
      const { client, deploy } = yield* serving(echo(Text), name)
      const { propose, read, readStale, readWithPosition, watch } = echo(Text).on(client, name)
      const watching = yield* Effect.forkChild(take(watch(ada), 2))
      yield* TestClock.adjust("1 second")
      yield* deploy(echo(Text, { [part]: Nullable }))
      for (const request of [Fiber.join(watching), read(ada), readStale(ada), readWithPosition(ada)]) {
        assert.include(String(yield* refusalOf<unknown, unknown>(request)), `${part}.name was of type`)
      }
      assert.deepStrictEqual(yield* run(propose(ada)), ada)
    }))

  it.effect("gets no event that it would misread", () =>
    Effect.gen(function*() {
      const { client } = yield* serving(echo(Text, { event: Nullable }), name)
      const { events, propose } = echo(Text).on(client, name)
      yield* run(propose(ada))
      assert.deepInclude(yield* refusalOf(take(events({ after: 0 }))), unreadable)
    }))

  it.effect("compares compatible layouts once, and equal ones never", () =>
    Effect.gen(function*() {
      const Longer = echo(Schema.Struct({ name: Schema.String, age: Schema.optionalKey(Schema.Int) }))
      const { client } = yield* serving(Longer, name)
      for (const [machine, expected] of [[Longer, 3], [echo(Text), 4]] as const) {
        const sent: Array<Uint8Array> = []
        const propose = (bytes: Uint8Array) => Effect.tap(client.propose(bytes), Effect.sync(() => sent.push(bytes)))
        const target = { ...client, propose }
        for (let i = 0; i < 3; i++) assert.deepStrictEqual(yield* run(machine.on(target, name).propose(ada)), ada)
        assert.lengthOf(sent, expected)
        assert.deepStrictEqual(yield* run(take(machine.on(target, name).watch(ada))), [ada])
      }
    }))

  it.effect("goes on using the unchanged members of a union", () =>
    Effect.gen(function*() {
      const union = (value: AnySchema): AnySchema => Schema.TaggedUnion({ Same: { value: Text }, Changed: { value } })
      const changed = union(Nullable)
      const { client } = yield* serving(echo(union(Text), { command: changed, answer: changed }), name)
      const { propose, read } = echo(union(Text)).on(client, name)
      for (const send of [propose, read]) {
        assert.deepInclude(yield* refusalOf(send({ _tag: "Changed", value: ada })), unreadable)
        assert.deepStrictEqual(yield* run(send({ _tag: "Same", value: ada })), { _tag: "Same", value: ada })
      }
    }))

  it.effect("is refused if the result lacks a field that it requires", () =>
    Effect.gen(function*() {
      const { client } = yield* serving(echo(Text), name)
      const { propose } = echo(Text, { result: Schema.Struct({ title: Schema.String }) }).on(client, name)
      assert.match((yield* refusalOf(propose(ada))).message, /^not applied: .*result.title is missing/)
    }))

  it.effect("does not resend a command that was refused before the log", () =>
    Effect.gen(function*() {
      const checked = (isValid: boolean) => echo(Text, { command: Text.check(Schema.makeFilter(() => isValid)) })
      const { client } = yield* serving(checked(false), name)
      let sent = 0
      const propose = (bytes: Uint8Array) => Effect.tap(client.propose(bytes), Effect.sync(() => sent++))
      assert.deepInclude(yield* refusalOf(checked(true).on({ ...client, propose }, name).propose(ada)), unreadable)
      assert.strictEqual(sent, 1)
    }))

  it.effect("is never told that a repeated command was not applied", () =>
    Effect.gen(function*() {
      const { deploy, repeating } = yield* serving(echo(Text), name)
      const { propose } = echo(Text).on(repeating, name)
      yield* run(propose(ada))
      yield* deploy(echo(Text, { command: Nullable }))
      assert.deepStrictEqual(yield* run(propose(ada)), ada)
      yield* deploy(echo(Text, { result: Nullable }))
      const failure = yield* refusalOf(propose(ada))
      assert.deepInclude(failure, { _tag: "OutcomeUnknown", outcome: "unknown" })
      assert.include(failure.message, "the command has run")
    }))
})

describe.each([undefined, "orders"])("the refusal of a command for the machine %s", (name) => {
  it.effect("names the level that the leader lacks", () =>
    Effect.gen(function*() {
      const { client } = yield* serving(Counter, name)
      const { propose } = counter(named, 0, { levels: [({ by }) => by !== undefined] }).on(client, name)
      const refusal = yield* refusalOf(propose({ add: 1, by: "Ann" }))
      assert.deepInclude(refusal, unreadable)
      assert.include(refusal.message, "needs a program with level 1 of the option levels")
    }))

  it.effect("names the checks if the leader's schema refuses it", () =>
    Effect.gen(function*() {
      const { client } = yield* serving(counter(Schema.Struct({ add: Schema.Int.check(Schema.isLessThan(5)) })), name)
      assert.include((yield* refusalOf(Counter.on(client, name).propose({ add: 5 }))).message, "has other checks")
    }))
})
