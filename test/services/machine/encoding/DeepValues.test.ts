/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as Stream from "effect/Stream"
import * as Machine from "../../../../src/services/Machine.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as Contract from "../../../../src/services/machine/typed/Contract.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const textOf = (depth: number): string => "[".repeat(depth) + "]".repeat(depth)
const nested = (depth: number): Schema.Json => JSON.parse(textOf(depth))

it.effect.each<{ readonly name: string; readonly value: Schema.Codec<unknown, unknown> }>([
  { name: "Json", value: Schema.Json },
  { name: "Unknown", value: Schema.Unknown },
  { name: "JSON in a text", value: Schema.fromJsonString(Schema.Unknown) },
  {
    name: "JSON in base64",
    value: Schema.StringFromBase64.pipe(Schema.decodeTo(Schema.fromJsonString(Schema.Unknown)))
  }
])("a server refuses $name that is nested more than 1000 levels deep", ({ value }) => {
  const payload = { value }
  const Notes = Machine.make("notes", {
    commands: [Rpc.make("Put", { payload }), Rpc.make("Once", { payload, primaryKey: () => "key" })],
    queries: [Rpc.make("Count", { payload, success: Schema.Int })]
  })
  const NotesLive = Notes.implement({ state: Schema.Int, initial: 0 })({
    Put: (count) => Result.succeed({ state: count + 1 }),
    Once: (count) => Result.succeed({ state: count + 1 }),
    Count: (count) => Result.succeed(count)
  })
  return Effect.gen(function*() {
    const notes = yield* Notes.client
    const deep = { value: nested(1001) }
    for (const call of [notes.Put(deep), notes.Once(deep)]) {
      const { message, outcome, reason } = yield* Effect.flip(call)
      assert.deepStrictEqual([reason, outcome], ["Malformed", "not-applied"])
      assert.include(message, "the command is nested more than 1000 levels deep")
    }
    assert.strictEqual((yield* Effect.flip(notes.Count(deep))).reason, "Malformed")
    assert.strictEqual((yield* Effect.flip(Stream.runHead(notes.watch.Count(deep)))).reason, "Malformed")
    const wide = { value: Array.from({ length: 5000 }, () => [textOf(2)]) }
    for (const healthy of [{ value: nested(1000) }, wide, { value: textOf(5000) }]) yield* notes.Put(healthy)
    assert.strictEqual(yield* notes.Count({ value: nested(1000) }), 3)
  }).pipe(Effect.provide(Machine.serve([NotesLive], (machines) => TestCluster.layer({ machines }))))
})

const parsedAs = (to: Schema.Codec<unknown, unknown>, parse: (text: string) => unknown) =>
  Schema.String.pipe(
    Schema.decodeTo(to, { decode: SchemaGetter.transform(parse), encode: SchemaGetter.transform(String) })
  )

const problemOfText = (command: Schema.Codec<unknown, unknown>, text: string) =>
  Contract.make({ command, result: Schema.Void, query: Schema.Null, answer: Schema.Null }).limits.command
    ?.ofBytes(codec(Schema.String).encode(text))

it("a server refuses a deep value of a declared type", () => {
  const list = parsedAs(Schema.declare(Array.isArray), JSON.parse)
  assert.include(problemOfText(list, textOf(1500)), "nested more than 1000 levels deep")
  assert.isUndefined(problemOfText(list, textOf(900)))
})

it("a server takes a flat request from which a conversion builds a cycle", () => {
  const withParent = (name: string) => {
    const root = { name, children: Array<object>() }
    root.children.push({ parent: root })
    return root
  }
  assert.isUndefined(problemOfText(parsedAs(Schema.Any, withParent), "a"))
})

const json = Schema.fromJsonString(Schema.Json)
const Echo = StateMachine.make({
  command: json,
  result: Schema.Void,
  query: Schema.Null,
  answer: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (count) => ({ state: count + 1, result: undefined }),
  respond: (count) => count
})
const texts = codec(Schema.String)

it.effect("a server refuses a command that is too deep for its own stack", () =>
  Effect.gen(function*() {
    const client = yield* RaftClient.RaftClient
    const refusal = yield* Effect.flip(Reply.read(yield* client.propose(texts.encode(textOf(100_000))), texts))
    assert.include(refusal.message, "nested more than 1000 levels deep")
    assert.strictEqual(yield* Echo.on(client).read(null), 0)
  }).pipe(Effect.provide(TestCluster.layer({ stateMachine: Echo.layer }))))

const wrapped = Layer.effect(
  StateMachine.StateMachine,
  Effect.map(StateMachine.StateMachine, (machine) => ({ ...machine, apply: (batch) => machine.apply(batch) }))
).pipe(Layer.provide(Echo.layer))

it.effect("a server refuses a deep command also if the program has wrapped apply", () =>
  Effect.gen(function*() {
    const echo = Echo.on(yield* RaftClient.RaftClient)
    assert.include((yield* Effect.flip(echo.propose(nested(1200)))).message, "nested more than 1000 levels deep")
    yield* echo.propose(nested(1000))
    assert.strictEqual(yield* echo.read(null), 1)
  }).pipe(Effect.provide(TestCluster.layer({ stateMachine: wrapped }))))

class Chain extends Schema.Class<Chain>("Chain")({
  next: Schema.NullOr(Schema.suspend((): Schema.Codec<Chain> => Chain))
}) {}

const chainOf = (depth: number): string => `${"{\"next\":".repeat(depth)}null${"}".repeat(depth)}`

const problemOf = (command: Schema.Codec<unknown, unknown>, bytes: Uint8Array): string | undefined =>
  Contract.make({ command, result: Schema.Void, query: Schema.Null, answer: Schema.Null }).limits.command
    ?.ofBytes(bytes)

it.each<readonly [string, Schema.Codec<unknown, unknown>, (value: Schema.Json) => unknown]>([
  ["a Redacted", Schema.Redacted(Schema.Json), Redacted.make],
  ["the key of a Map", Schema.ReadonlyMap(Schema.Json, Schema.Int), (key) => new Map([[key, 1]])],
  ["the cause of an error", Schema.Defect(), (cause) => new Error("failed", { cause })]
])("the depth counts inside %s", (_, schema, around) => {
  const { encode } = codec(schema)
  assert.isUndefined(problemOf(schema, encode(around(nested(990)))))
  assert.isDefined(problemOf(schema, encode(around(nested(1010)))))
})

it("an instance of a class counts as two levels, also if decoding it overflows the stack", () => {
  const isRefused = (depth: number): boolean =>
    problemOf(Schema.fromJsonString(Chain), texts.encode(chainOf(depth))) !== undefined
  assert.deepStrictEqual([500, 502, 50_000].map(isRefused), [false, true, true])
})

it.effect("a deep command that is in the log already is applied", () =>
  Effect.gen(function*() {
    const machine = yield* StateMachine.StateMachine
    yield* machine.apply([{ command: texts.encode(textOf(1200)), index: 1, term: 1 }])
    const reply = yield* machine.query(codec(Schema.Null).encode(null))
    assert.strictEqual(codec(Schema.Int).decode(reply.subarray(1)), 1)
  }).pipe(Effect.provide(Echo.layer)))
