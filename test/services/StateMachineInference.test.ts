/**
 * State machines as users write them. `StateMachine.make` infers the types of results, answers and
 * states from the schemas, so that no value needs `as const`. The compiler tests this file; each
 * machine also runs once.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Envelope from "../../src/services/machine/encoding/Envelope.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"

/** Sends one command and one query to a new machine. */
const askedOnce = Effect.fnUntraced(function*<S, C, R, Q, A>(
  machine: StateMachine.Machine<S, C, R, Q, A>,
  command: C,
  query: Q
) {
  const served = yield* StateMachine.StateMachine.pipe(Effect.provide(machine.layer, { local: true }))
  const access = machine.on({
    propose: (bytes) =>
      Effect.map(
        served.apply([{ index: 1, term: 1, command: Envelope.strip(bytes) }]),
        ([reply]) => reply ?? new Uint8Array()
      ),
    read: (query) => served.query(Envelope.strip(query))
  })
  return [yield* access.propose(command), yield* access.read(query)] as const
})

const Sale = Schema.TaggedUnion({ Sold: { left: Schema.Int }, SoldOut: {} })

describe("the types of a state machine come from its schemas", () => {
  it.effect("for results and answers that are tagged unions, from ternaries", () =>
    Effect.gen(function*() {
      const Tickets = StateMachine.make({
        command: Schema.Struct({ count: Schema.Int }),
        result: Sale,
        query: Schema.Void,
        answer: Schema.TaggedUnion({ Open: { left: Schema.Int }, Closed: {} }),
        state: Schema.Finite,
        initial: 5,
        apply: (left, { count }) =>
          count > left
            ? { state: left, result: { _tag: "SoldOut" } }
            : { state: left - count, result: { _tag: "Sold", left: left - count } },
        respond: (left) => left > 0 ? { _tag: "Open", left } : { _tag: "Closed" }
      })
      const [result, answer] = yield* askedOnce(Tickets, { count: 2 }, undefined)
      assert.deepStrictEqual(result, { _tag: "Sold", left: 3 })
      assert.deepStrictEqual(answer, { _tag: "Open", left: 3 })
    }))

  it.effect("for functions with several returns", () =>
    Effect.gen(function*() {
      const Tickets = StateMachine.make({
        command: Schema.TaggedUnion({ Buy: { count: Schema.Int }, Close: {} }),
        result: Sale,
        query: Schema.String,
        answer: Schema.Literals(["open", "closed"]),
        state: Schema.Struct({ left: Schema.Int, status: Schema.Literals(["open", "closed"]) }),
        initial: { left: 5, status: "open" },
        apply: (now, command) => {
          if (command._tag === "Close") return { state: { ...now, status: "closed" }, result: { _tag: "SoldOut" } }
          if (command.count > now.left) {
            return { state: now, result: { _tag: "SoldOut" } }
          }
          const left = now.left - command.count
          return { state: { left, status: left === 0 ? "closed" : "open" }, result: { _tag: "Sold", left } }
        },
        respond: ({ status }, question) => {
          if (question === "") return "closed"
          return status
        }
      })
      const [result, answer] = yield* askedOnce(Tickets, { _tag: "Buy", count: 5 }, "status")
      assert.deepStrictEqual(result, { _tag: "Sold", left: 0 })
      assert.strictEqual(answer, "closed")
    }))

  it.effect("for literals and arrays", () =>
    Effect.gen(function*() {
      const Votes = StateMachine.make({
        command: Schema.Literals(["yes", "no"]),
        result: Schema.Literals(["counted", "too late"]),
        query: Schema.Void,
        answer: Schema.Array(Schema.Struct({ vote: Schema.Literals(["yes", "no"]), count: Schema.Int })),
        state: Schema.Array(Schema.Literals(["yes", "no"])),
        initial: [],
        apply: (votes, vote) => ({
          state: votes.length < 3 ? [...votes, vote] : votes,
          result: votes.length < 3 ? "counted" : "too late"
        }),
        respond: (votes) => [
          { vote: "yes", count: votes.filter((vote) => vote === "yes").length },
          { vote: "no", count: votes.filter((vote) => vote === "no").length }
        ]
      })
      const [result, answer] = yield* askedOnce(Votes, "no", undefined)
      assert.strictEqual(result, "counted")
      assert.deepStrictEqual(answer, [{ vote: "yes", count: 0 }, { vote: "no", count: 1 }])
    }))

  it.effect("for tuples, options and results that may be null", () =>
    Effect.gen(function*() {
      const Pairs = StateMachine.make({
        command: Schema.String,
        result: Schema.NullOr(Schema.Tuple([Schema.Literal("pair"), Schema.String])),
        query: Schema.Void,
        answer: Schema.Tuple([Schema.Int, Schema.Boolean]),
        state: Schema.Struct({ last: Schema.NullOr(Schema.String), count: Schema.Int }),
        initial: { last: null, count: 0 },
        apply: ({ count, last }, text) => ({
          state: { last: text, count: count + 1 },
          result: last === null ? null : ["pair", last]
        }),
        respond: ({ count }) => [count, count > 0]
      })
      const [result, answer] = yield* askedOnce(Pairs, "a", undefined)
      assert.isNull(result)
      assert.deepStrictEqual(answer, [1, true])
    }))

  it.effect("and a value of another type is refused", () =>
    Effect.gen(function*() {
      const Counter = StateMachine.make({
        command: Schema.Int,
        result: Schema.Literals(["small", "large"]),
        query: Schema.Void,
        answer: Schema.Int,
        state: Schema.Int,
        initial: 0,
        // @ts-expect-error: "huge" is no result of this machine
        apply: (total, add) => ({ state: total + add, result: total > 9 ? "huge" : "small" }),
        respond: (total) => total
      })
      assert.deepStrictEqual(yield* askedOnce(Counter, 2, undefined), ["small", 2])
    }))
})
