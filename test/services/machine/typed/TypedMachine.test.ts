/**
 * Tests state machines whose functions throw, or return values that their schemas refuse.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Envelope from "../../../../src/services/machine/encoding/Envelope.ts"
import * as SchemaLayout from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import * as SchemaNotes from "../../../../src/services/machine/encoding/SchemaNotes.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

const throws = (error: unknown): never => {
  throw error
}

const recurse = (depth: number): number => recurse(depth + 1) + 1

/** A counter that fails in every way that a reducer can fail. */
const Fragile = StateMachine.make({
  command: Schema.Literals(["add", "throw", "refused", "stack", "memory", "length", "nothing"]),
  result: Schema.Int,
  query: Schema.Literals(["total", "throw", "refused", "stack"]),
  answer: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, command) => {
    if (command === "throw") throw new TypeError("no such account")
    if (command === "refused") return { state: total + 100, result: 0.5 }
    if (command === "stack") return { state: recurse(0), result: 0 }
    if (command === "memory") {
      throw new Error("while copying", { cause: new RangeError("Array buffer allocation failed") })
    }
    if (command === "length") return { state: new Uint8Array(-total).length, result: 0 }
    if (command === "nothing") return throws("a text")
    return { state: total + 1, result: total + 1 }
  },
  respond: (total, query) => {
    if (query === "stack") return recurse(0)
    return query === "total" ? total : query === "throw" ? throws(new Error("no answer")) : 0.5
  }
})

const started = <S, C, R, Q, A>(machine: StateMachine.Machine<S, C, R, Q, A>) =>
  Effect.gen(function*() {
    const served = yield* StateMachine.StateMachine.pipe(Effect.provide(machine.layer, { local: true }))
    let index = 0
    const access = machine.on({
      propose: (command) =>
        Effect.map(
          served.apply([{ index: ++index, term: 1, command: Envelope.strip(command) }]),
          ([reply]) => reply ?? new Uint8Array()
        ),
      read: (query) => served.query(Envelope.strip(query))
    })
    return { ...served, ...access }
  })

describe("a command at which apply throws", () => {
  it.effect("fails with the error for its caller, without changing the state or stopping later commands", () =>
    Effect.gen(function*() {
      const machine = yield* started(Fragile)
      yield* machine.propose("add")
      for (
        const [command, why] of [["throw", /no such account/], ["refused", /integer/], ["nothing", /a text/]] as const
      ) {
        const error = yield* Effect.flip(machine.propose(command))
        assert.strictEqual(error.outcome, "not-applied")
        assert.strictEqual(error.reason, "Failed")
        assert.match(error.message, why)
      }
      assert.strictEqual(yield* machine.propose("add"), 2)
    }))

  it.effect("is logged with the line that threw, which the reply leaves out", () =>
    Effect.gen(function*() {
      const places: Array<unknown> = []
      const logger = Logger.make((line) => places.push(Logger.formatStructured.log(line).annotations["at"]))
      const machine = yield* started(Fragile)
      const error = yield* Effect.provide(Effect.flip(machine.propose("throw")), Logger.layer([logger]))
      assert.match(places.join(), /TypedMachine\.test\.ts(?:\?\S+)?:\d+:\d+/)
      assert.notInclude(error.message, "TypedMachine.test.ts")
    }))

  it.effect("has a reply of a fixed size, whatever the error", () =>
    Effect.gen(function*() {
      const Wordy = StateMachine.make({
        command: Schema.Int,
        result: Schema.Void,
        query: Schema.Void,
        answer: Schema.Void,
        state: Schema.Void,
        initial: undefined,
        apply: (_, length) => throws(new Error("é\0".repeat(length))),
        respond: () => undefined
      })
      const { apply } = yield* started(Wordy)
      const { encode } = StateMachine.codec(Schema.Int)
      const replies = yield* apply([0, 1, 500, 5000].map((length) => ({ index: 1, term: 1, command: encode(length) })))
      assert.deepStrictEqual(replies.map((reply) => reply.length), [512, 512, 512, 512])
    }))

  it.effect("looks like an unreadable request to clients of an earlier version", () =>
    Effect.gen(function*() {
      const { apply } = yield* started(Fragile)
      const { encode } = StateMachine.codec(Schema.String)
      const [reply] = yield* apply([{ index: 1, term: 1, command: encode("throw") }])
      // Such a client looks at the first byte: 0 is a result, and anything else is `Malformed`.
      assert.notStrictEqual(reply?.[0], 0)
    }))

  it.effect("fails alone if it creates an array with an invalid length", () =>
    Effect.gen(function*() {
      const machine = yield* started(Fragile)
      yield* machine.propose("add")
      const error = yield* Effect.flip(machine.propose("length"))
      assert.match(String(error), /RangeError: Invalid typed array length/)
      assert.strictEqual(yield* machine.read("total"), 1)
    }))

  it.effect.each(
    [
      ["a handler's own words", () => throws(new RangeError("maximum order size exceeded"))],
      ["a customer's text", () => throws(new RangeError("no item Maximum call stack size exceeded"))],
      ["a text in a cause", () => throws(new Error("no", { cause: new RangeError("the printer is out of memory") }))],
      ["too long a string", () => "x".repeat(2 ** 31).length],
      ["too large a bigint", () => Number(1n << 2n ** 31n)]
    ] as const
  )("only fails if every server gets the same RangeError: %s", ([, fail]) =>
    Effect.gen(function*() {
      const machine = yield* started(StateMachine.reducer({
        command: Schema.Boolean,
        state: Schema.Int,
        initial: 0,
        apply: (total, fails) => fails ? fail() : total + 1
      }))
      assert.strictEqual((yield* Effect.flip(machine.propose(true))).reason, "Failed")
      yield* machine.propose(false)
      assert.strictEqual(yield* machine.read(), 1)
    }))

  it.effect("stops the node if other servers may be able to apply it", () =>
    Effect.gen(function*() {
      const machine = yield* started(Fragile)
      yield* machine.propose("add")
      for (const command of ["stack", "memory"] as const) {
        const exit = yield* Effect.exit(machine.propose(command))
        assert.isTrue(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
        assert.match(
          Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "",
          /entry \d ran out of stack or memory/
        )
      }
      assert.strictEqual(yield* machine.read("total"), 1)
    }))

  it.effect("stops the node if the machine manages its own state", () =>
    Effect.gen(function*() {
      const protocol = StateMachine.protocol({
        command: Schema.Int,
        result: Schema.Int,
        query: Schema.Void,
        answer: Schema.Void
      })
      const served = protocol.serve({
        apply: () => throws(new Error("the database is locked")),
        respond: () => undefined,
        snapshot: Effect.succeed(Stream.empty),
        restore: () => Effect.void
      })
      const { encode } = StateMachine.codec(Schema.Int)
      const exit = yield* Effect.exit(served.apply([{ index: 7, term: 1, command: encode(1) }]))
      assert.match(
        Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "",
        /threw at entry 7 \(Error: the database is locked\)/
      )
    }))
})

describe("the schema declaration of a leader", () => {
  it("changes nothing on servers that do not know declarations, because no schema can read it", () => {
    const schemas = [Schema.String, Schema.Uint8Array, Schema.Void, Schema.Unknown, Schema.Finite, Schema.Struct({})]
    for (const command of schemas) {
      const declaration = SchemaNotes.declare(SchemaLayout.describe(command))
      assert.isDefined(SchemaNotes.declared(declaration))
      assert.throws(() => StateMachine.codec<unknown>(command).decode(declaration))
    }
  })
})

describe("a query at which respond throws", () => {
  it.effect("fails with the error, as does a query whose answer the schema refuses", () =>
    Effect.gen(function*() {
      const machine = yield* started(Fragile)
      for (const [query, why] of [["throw", /no answer/], ["refused", /integer/]] as const) {
        const error = yield* Effect.flip(machine.read(query))
        assert.strictEqual(error.reason, "Failed")
        assert.match(error.message, why)
      }
      assert.strictEqual(yield* machine.read("total"), 0)
    }))
})

describe("text that is not valid Unicode", () => {
  const Echo = StateMachine.make({
    command: Schema.Struct({ names: Schema.Record(Schema.String, Schema.Array(Schema.String)) }),
    result: Schema.Int,
    query: Schema.String,
    answer: Schema.String,
    state: Schema.Int,
    initial: 0,
    apply: (count) => ({ state: count + 1, result: count + 1 }),
    respond: (_, text) => text.endsWith("half") ? text.slice(0, 1) : text
  })

  it.effect("is refused before it is sent, as a value or as a key", () =>
    Effect.gen(function*() {
      const machine = yield* started(Echo)
      const half = "👍".slice(0, 1)
      for (const names of [{ a: ["b", `c${half}`] }, { [half]: [] }]) {
        const error = yield* Effect.flip(machine.propose({ names }))
        assert.strictEqual(error.reason, "Unencodable")
        assert.match(error.message, /not applied: .*half of a surrogate pair/)
      }
      assert.match((yield* Effect.flip(machine.read(half))).message, /half of a surrogate pair/)
      assert.match((yield* Effect.flip(machine.read("👍half"))).message, /the answer .* half of a surrogate pair/)
      assert.strictEqual(yield* machine.propose({ names: { "👍": ["\ufffd"] } }), 1)
      assert.strictEqual(yield* machine.read("\ufffd👍"), "\ufffd👍")
    }))
})

describe("a query that overflows the stack", () => {
  it.effect("fails with the error for its caller", () =>
    Effect.gen(function*() {
      const machine = yield* started(Fragile)
      const error = yield* Effect.flip(machine.read("stack"))
      assert.include(error.message, "cannot answer this query: RangeError: Maximum call stack size exceeded")
    }))
})
