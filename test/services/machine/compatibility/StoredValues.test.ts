/** A release copies a new optional field into its state, results, events and timers. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { replay } from "../../../../src/server/MachineHistory.ts"
import * as Machine from "../../../../src/services/Machine.ts"
import { rewriter } from "../../../../src/services/machine/compatibility/StoredValues.ts"
import * as SchemaLayout from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import { definitionsOf } from "../../../../src/services/machine/typed/Definition.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { checkSameRules } from "../../../../src/testing/versions/VersionRules.ts"
import { all, assertFails, clientOf, inCluster } from "../../../server/bank.ts"
import { run, take } from "../requests/programs.ts"

type Any = Schema.Codec<unknown, unknown>

const Plain = Schema.Struct({ cents: Schema.Int })
const Noted = Schema.Struct({ cents: Schema.Int, note: Schema.optional(Schema.String) })

const chainOf = (item: Any): Any => {
  const Link: Any = Schema.Struct({ item, next: Schema.NullOr(Schema.suspend(() => Link)) })
  return Link
}

it.each<[string, (item: Any) => Any, (item: unknown) => unknown]>([
  ["a struct", (item) => item, (item) => item],
  ["an array", Schema.Array, (item) => [{ cents: 2 }, item, item]],
  ["a record", (item) => Schema.Record(Schema.String, item), (item) => ({ item })],
  ["an Option", Schema.Option, Option.some],
  ["a HashMap", (item) => Schema.HashMap(Schema.String, item), (item) => HashMap.make(["a", item])],
  ["a union", (item) => Schema.TaggedUnion({ A: { item }, B: {} }), (item) => ({ _tag: "A", item })],
  ["a recursive schema", chainOf, (item) => ({ item: { cents: 2 }, next: { item, next: null } })]
])("a stored value may lose a field in %s only if that is undefined", (_, around, wrap) => {
  const present = codec(around(Plain))
  const rewrite = rewriter(SchemaLayout.describe(around(Noted)), SchemaLayout.describe(around(Plain)), present, "it")
  const stored = (note: string | undefined): Uint8Array => codec(around(Noted)).encode(wrap({ cents: 1, note }))
  assert.deepStrictEqual(rewrite(stored(undefined)), present.encode(wrap({ cents: 1 })))
  assert.throws(() => rewrite(stored("")), /only in part/)
})

const places = ["state", "result", "event", "timer"] as const

/** Gives each place the fields `added`, and the place `at` also the fields `special`. */
const ledger = (Booking: typeof Plain, added: object, at?: typeof places[number], special: object = {}) => {
  const Book = Rpc.make("Book", { payload: Booking.fields, success: Booking, primaryKey: ({ cents }) => String(cents) })
  const Remind = Rpc.make("Remind", { payload: Booking })
  const queries = [Rpc.make("Count", { success: Schema.Int })]
  const copy = (cents: number, place: typeof at) => ({ cents, ...added, ...place === at && special })
  const definition = Machine.make("ledger", { commands: [Book, Remind], queries, event: Booking })
  return definition.implement({ state: Schema.Array(Booking), initial: [], usesTime: true })({
    Book: (bookings, { cents }, { timeMs }) =>
      Result.succeed({
        state: [...bookings, copy(cents, "state")],
        result: copy(cents, "result"),
        events: [copy(cents, "event")],
        timers: { [cents]: { atMs: timeMs + 60_000, command: { _tag: "Remind", ...copy(cents, "timer") } } }
      }),
    Remind: (bookings, { cents }) => Result.succeed({ state: [...bookings, { cents }] }),
    Count: (bookings) => Result.succeed(bookings.length)
  })
}

const Former = ledger(Plain, {})
const nextWith = (at?: typeof places[number]) => ledger(Noted as never, { note: undefined }, at, { note: "" })
const Next = nextWith()

describe("a rollback", () => {
  const deployed = Effect.fnUntraced(function*(next: typeof Former) {
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, machines: { ledger: Former } })
    const client = yield* clientOf(Former.definition, cluster.client)
    yield* run(client.Book({ cents: 1 }))
    yield* run(cluster.node("n1").takeSnapshot)
    yield* run(cluster.restartWith("n1", { machines: { ledger: next }, holdUpgrades: true }))
    const after = yield* run(client.position)
    const { Book } = yield* clientOf(next.definition, cluster.client)
    yield* run(Book({ cents: 2, note: undefined } as never))
    yield* run(cluster.node("n1").takeSnapshot)
    return { after, client, rollBack: run(cluster.restartWith("n1", { machines: { ledger: Former } })) }
  })

  it.effect("keeps the state, the replies of keys, the events and the timers", () =>
    Effect.gen(function*() {
      const { after, client, rollBack } = yield* deployed(Next)
      yield* rollBack
      assert.deepStrictEqual(yield* run(client.Book({ cents: 2 })), { cents: 2 })
      assert.deepStrictEqual((yield* run(take(client.events({ after }))))[0]?.events, [{ cents: 2 }])
      assert.strictEqual(yield* run(client.Count()), 2)
      yield* TestClock.adjust("61 seconds")
      assert.strictEqual(yield* run(client.Count()), 4)
    }))

  it.effect.each(["state", "timer"] as const)(
    "is refused if a field of a %s has a value",
    (at) =>
      Effect.gen(function*() {
        const { rollBack } = yield* deployed(nextWith(at))
        assert.match(String(yield* Effect.exit(rollBack)), /only in part/)
      })
  )
})

it.effect("a replay with the release differs only if a field has a value", () =>
  Effect.gen(function*() {
    const archive = yield* inCluster(
      { machines: { ledger: Former } },
      Effect.fnUntraced(function*({ archive, cluster, restartWith, stop }) {
        yield* (yield* clientOf(Former.definition, cluster.client)).Book({ cents: 1 })
        yield* TestClock.adjust("3 seconds")
        yield* stop("n1")
        yield* restartWith("n1", { machines: { ledger: Former } })
        return yield* Effect.as(TestClock.adjust("10 seconds"), archive)
      })
    )
    const [step] = yield* all(replay(Next, { archive }))
    assert.deepInclude(step, { isResultVerified: true, areEventsVerified: true })
    yield* assertFails(replay(nextWith("result"), { archive }), "Differs", /another result/)
    yield* assertFails(replay(nextWith("event"), { archive }), "Differs", /other events/)
  }))

it("a simulation finds a changed rule only if a field has a value", () => {
  const only = (machine: typeof Former) => (definitionsOf(machine) ?? assert.fail("no handlers"))[0]
  const previous = only(Former)
  const command = previous.codecs.command.encode({ _tag: "Book", cents: 1 })
  const at = { index: 1, term: 1, timeMs: 0 }
  checkSameRules({ previous, next: only(Next) }, [], command, at)
  for (const place of places) {
    assert.throws(() => checkSameRules({ previous, next: only(nextWith(place)) }, [], command, at), /differently/)
  }
})
