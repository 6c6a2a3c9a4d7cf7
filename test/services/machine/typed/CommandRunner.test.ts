import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../../../src/services/Machine.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { chainOf } from "../../../../src/services/machine/typed/Definition.ts"
import * as ChainService from "../../../../src/services/machine/versions/ChainService.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

const chain = chainOf(
  Machine.make("desk", {
    commands: [Rpc.make("Open", { success: Schema.Int })],
    queries: [Rpc.make("Count", { success: Schema.Int })]
  }).implement({ state: Schema.Int, initial: 0 })({
    Open: (id) => Result.succeed({ state: id + 1, result: JSON.parse(`{ "id": ${id} }`) as number }),
    Count: () => Result.succeed(0.5)
  })
)
const { codecs } = Arr.headNonEmpty(chain)

const messageOf = (reply: Uint8Array) =>
  Effect.map(Effect.flip(Reply.read(reply, codecs.result)), ({ message }) => message)

const named = "the result of Open doesn't fit its schema success: "

it.effect.each([[8, ""], [9, named]] as const)(
  "reports an unfit result at level %s",
  ([level, prefix]) =>
    Effect.gen(function*() {
      const { apply, nodeHooks } = ChainService.make(chain)
      nodeHooks?.onTitanLevel?.(level, 1)
      const lines: Array<string> = []
      const logger = Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))])
      const command = codecs.command.encode({ _tag: "Open" })
      const [reply = assert.fail()] = yield* Effect.provide(apply([{ index: 2, term: 1, command }]), logger)
      assert.strictEqual(
        yield* messageOf(reply),
        "not applied: the state machine failed at this command, and its state is unchanged: "
          + `${prefix}SchemaError(Expected number\n  at ["value"])`
      )
      assert.include(lines.join(), named)
      assert.notInclude(lines.join(), `"at":"[`)
    })
)

it.effect("names a query whose result is unfit", () =>
  Effect.gen(function*() {
    const reply = yield* ChainService.make(chain).query(codecs.query.encode({ _tag: "Count" }))
    assert.include(yield* messageOf(reply), "the result of Count doesn't fit its schema success")
  }))

const failing = chainOf(
  Machine.make("desk", {
    commands: [Rpc.make("Open")],
    queries: [Rpc.make("Count", { error: Schema.Int })]
  }).implement({ state: Schema.Int, initial: 0 })({
    Open: () => Result.fail("closed" as never),
    Count: () => Result.fail("closed" as never)
  })
)

const undeclared = "the handler Open failed with an error that its procedure doesn't declare; "
  + "add it to the schema error of Rpc.make: "

it.effect.each([[8, ""], [9, undeclared]] as const)(
  "reports an undeclared error at level %s",
  ([level, prefix]) =>
    Effect.gen(function*() {
      const { apply, nodeHooks, query } = ChainService.make(failing)
      const [{ codecs: own }] = failing
      nodeHooks?.onTitanLevel?.(level, 1)
      const lines: Array<string> = []
      const logger = Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))])
      const command = own.command.encode({ _tag: "Open" })
      const [reply = assert.fail()] = yield* Effect.provide(apply([{ index: 2, term: 1, command }]), logger)
      assert.strictEqual(
        yield* messageOf(reply),
        "not applied: the state machine failed at this command, and its state is unchanged: "
          + `${prefix}SchemaError(Expected never)`
      )
      assert.include(lines.join(), undeclared)
      const answer = yield* query(own.query.encode({ _tag: "Count" }))
      assert.include(yield* messageOf(answer), "the handler Count failed with an error that its procedure doesn't")
    })
)

it.effect("fails only the request if its result throws when touched, like a leaked draft of Immer", () =>
  Effect.gen(function*() {
    const { proxy, revoke } = Proxy.revocable({ id: 1 }, {})
    revoke()
    const request = Schema.TaggedStruct("Open", {})
    const result = Schema.Struct({ id: Schema.Int })
    const leaking = chainOf(StateMachine.make({
      command: request,
      result,
      query: request,
      answer: result,
      state: Schema.Int,
      initial: 0,
      apply: (state) => ({ state, result: proxy }),
      respond: () => proxy
    }))
    const { apply, query } = ChainService.make(leaking)
    const command = StateMachine.codec(request).encode({ _tag: "Open" })
    const [reply = assert.fail()] = yield* apply([{ index: 2, term: 1, command }])
    assert.include(yield* messageOf(reply), "failed at this command, and its state is unchanged")
    assert.include(yield* messageOf(yield* query(command)), "cannot answer this query")
  }))

const nested = (depth: number): Schema.Json => JSON.parse("[".repeat(depth) + "]".repeat(depth))

const Keep = Rpc.make("Keep", { payload: { value: Schema.Json } })
const nesting = chainOf(
  Machine.make("nests", {
    commands: [Rpc.make("Nest", { payload: { place: Schema.String, depth: Schema.Int }, success: Schema.Json }), Keep],
    queries: [Rpc.make("Count")],
    event: Schema.Json
  }).implement({ state: Schema.Int, initial: 0, usesTime: true })({
    Nest: (state, { depth, place }) => {
      const at = (here: string): Schema.Json => here === place ? nested(depth) : null
      const timers = { later: { atMs: 1, command: { _tag: "Keep", value: at("timer") } } } as const
      return Result.succeed({ state, result: at("result"), events: [at("event")], timers })
    },
    Keep: (state) => Result.succeed({ state }),
    Count: () => Result.succeed(undefined)
  })
)

it.effect.each(["result", "event", "timer"])(
  "from level 9, fails a command whose %s is nested too deeply",
  (place) =>
    Effect.gen(function*() {
      const replyAt = Effect.fnUntraced(function*(level: number, depth: number) {
        const { apply, nodeHooks } = ChainService.make(nesting)
        nodeHooks?.onTitanLevel?.(level, 1)
        const command = nesting[0].codecs.command.encode({ _tag: "Nest", place, depth })
        const [reply = assert.fail()] = yield* Effect.provide(apply([{ index: 2, term: 1, command }]), Logger.layer([]))
        return reply
      })
      for (const depth of [1300, 2500, 4500, 7000, 50_000]) {
        assert.include(yield* messageOf(yield* replyAt(9, depth)), "nested more than 1200 levels deep")
      }
      assert.deepStrictEqual([(yield* replyAt(9, 1100))[0], (yield* replyAt(8, 1300))[0]], [0, 0])
    })
)

it.effect("the limit of depth ignores a property that the schema lacks", () =>
  Effect.gen(function*() {
    const [version] = chainOf(
      Machine.make("folders", {
        commands: [Rpc.make("Add", { success: Schema.Struct({ data: Schema.Json }) })],
        queries: [Rpc.make("Count")]
      }).implement({ state: Schema.Int, initial: 0 })({
        Add: (state) => {
          const folder = { data: 1, parent: { children: [] as Array<unknown> } }
          folder.parent.children.push(folder)
          return Result.succeed({ state, result: folder })
        },
        Count: () => Result.succeed(undefined)
      })
    )
    const { apply, nodeHooks } = ChainService.make([version])
    nodeHooks?.onTitanLevel?.(9, 1)
    const [reply] = yield* apply([{ index: 2, term: 1, command: version.codecs.command.encode({ _tag: "Add" }) }])
    assert.strictEqual(reply?.[0], 0)
  }))
