import { assert, it } from "@effect/vitest"
import * as Chunk from "effect/Chunk"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as KeyTrial from "../../../../src/services/machine/keys/KeyTrial.ts"
import * as Table from "../../../../src/services/Table.ts"
import { a, call, keyed, release, running } from "./releases.ts"

type Payment = typeof a & { readonly id?: string }

const tillWith = (primaryKey: (payment: Payment) => string) =>
  release({ commands: [keyed("Pay", { id: Schema.optionalKey(Schema.String) }, primaryKey)] })

let calls = 0

const unstable: ReadonlyArray<readonly [string, (payment: Payment) => string, string]> = [
  ["the time", ({ order }) => `${order}/${Date.now()}`, "a clock"],
  ["the day", ({ order }) => `${order}/${new Date().toDateString()}`, "a clock"],
  ["a random id", () => crypto.randomUUID(), "a clock, random numbers"],
  ["a counter", () => `call ${calls++}`, "a clock, random numbers or a counter"],
  ["the whole payload", (payment) => JSON.stringify(payment), "the order of the payload's fields"]
]

it.effect.each(unstable)("a client sends no call whose key has %s", ([, primaryKey, cause]) => {
  const till = tillWith(primaryKey)
  return Effect.gen(function*() {
    const error = yield* Effect.flip(call(till, "Pay", a))
    assert.strictEqual(error.outcome, "not-applied")
    assert.include(error.message, `the primaryKey of Pay depends on ${cause}`)
    assert.strictEqual(yield* call(till, "Total"), 0)
  }).pipe(running(till, 1))
})

it.effect("a client refuses a key that takes the time only if a field is absent, even after a good call", () => {
  const till = tillWith(({ id }) => id ?? String(Date.now()))
  return Effect.gen(function*() {
    const client = yield* Effect.provide(till.definition.client, till.definition.layerClient())
    const pay = Reflect.get(client, "Pay") as (payment: Payment) => Effect.Effect<number, Error>
    assert.strictEqual(yield* pay({ ...a, id: "1" }), 100)
    assert.include((yield* Effect.flip(pay(a))).message, "depends on a clock")
  }).pipe(running(till, 1))
})

class Cart extends Schema.Class<Cart>("Cart")({ counts: Schema.Record(Schema.String, Schema.Int) }) {}

const counts = { a: 1, b: 2 }
const listed = (items: unknown): string => JSON.stringify([...items as Iterable<unknown>])

const ordered: ReadonlyArray<readonly [string, unknown, (value: unknown) => string]> = [
  ["a payload with a Chunk", { order: "a", items: Chunk.make(1, 2) }, JSON.stringify],
  ["a record in a list", [counts], JSON.stringify],
  ["a record in a class", new Cart({ counts }), JSON.stringify],
  ["a record in an Option", Option.some(counts), JSON.stringify],
  ["a Map", new Map(Object.entries(counts)), listed],
  ["a Table", Table.fromIterable(Object.entries(counts)), listed],
  ["a payload with a Table", { order: "a", items: Table.make(["a", 1]) }, JSON.stringify],
  ["a Set", new Set("ab"), listed]
]

it.each(ordered)("the check finds a key that depends on the order within %s", (_, command, keyOf) => {
  assert.include(KeyTrial.problemOf("Pay", keyOf, command), "depends on the order")
})

it.effect("a primaryKey may read the clock if that doesn't change the key", () => {
  const till = tillWith(({ order }) => Number.isNaN(Date.now()) ? "never" : order)
  return Effect.gen(function*() {
    for (let i = 0; i < 2; i++) assert.strictEqual(yield* call(till, "Pay", a), 100)
  }).pipe(running(till, 1))
})
