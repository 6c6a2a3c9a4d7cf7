import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import { deepStrictEqual } from "node:assert"
import * as Path from "node:path"
import { inspect } from "node:util"
import type { LogIndex, Term } from "../../../../src/domain/Entry.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import { beforeExtras } from "../../../../src/services/machine/legacy/EarlierEncodings.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { Invoices, paid, withInvoices } from "../../../fixtures/extras.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import type { AnySchema } from "../generatedStates.ts"

const { Int, Struct, Unknown } = Schema
const { snapshot } = latestEncodings

const bytesOf = (schema: AnySchema, value: unknown): Uint8Array => StateContent.make(schema).encode(value, snapshot)
const reread = (from: AnySchema, value: unknown, to = from): unknown =>
  StateContent.make(to).decode(bytesOf(from, value))
const lossesOf = (schema: AnySchema, value: unknown) => StateContent.surveying(schema, snapshot)(value).losses
const shown = (value: unknown): string => inspect(value, { depth: null })

const Bill = Struct({ cents: Int, tax: Int })
const bill = { id: "a", cents: 1, paidAt: new Date(5), tax: 2, note: undefined }
const Days = Schema.optionalKey(Int).pipe(Schema.withDecodingDefaultKey(Effect.succeed(30)))
const defaulted = (schema: AnySchema, value: unknown): AnySchema =>
  Struct({ part: schema.pipe(Schema.withDecodingDefaultKey(Effect.succeed(value))) })

class Payment extends Schema.Class<Payment>("Payment")({ cents: Int }) {}

class Card extends Schema.Class<Card>("Card")({ points: Schema.Array(Struct({ n: Int })) }) {
  isUsed = false
  readonly first = this.points[0]
  readonly count = () => this.points.length
  #total: number | undefined

  get total(): number {
    return this.#total ??= this.points.reduce((sum, { n }) => sum + n, 0)
  }
}

const card = Object.assign(new Card({ points: [{ n: 3 }] }), { isUsed: true, owner: "ann" })

describe("a snapshot", () => {
  const kept: ReadonlyArray<readonly [string, AnySchema, unknown]> = [
    ["undeclared fields in their order", Bill, bill],
    ["undeclared fields in a map", Schema.HashMap(Int, Bill), HashMap.make([1, bill])],
    ["undeclared fields in a union", Schema.Union([Schema.TaggedStruct("Free", {}), Bill, Schema.Null]), bill],
    ["undeclared fields below a check", Schema.Array(Bill).check(Schema.isMinLength(1)), [bill]],
    ["undeclared fields below a default", defaulted(Schema.Array(Bill), []), { part: [bill] }],
    ["undeclared fields in an Option", Schema.OptionFromNullOr(Bill), Option.some(bill)],
    ["an undeclared field that looks like an id", Bill, { cents: 1, tax: 2, "\0+": 3, "\u00001": 4 }],
    ["a declared class in an undeclared field", Struct({ all: Schema.Array(Payment) }), {
      all: [],
      last: new Payment({ cents: 1 })
    }],
    ["the undeclared fields of a class", Card, card],
    ["those of a class below a default", defaulted(Card, { points: [] }), { part: card }],
    ["those of a class in an Option", Schema.OptionFromNullOr(Card), Option.some(card)],
    ["an absent field that has a default", Struct({ days: Days }), {}],
    ["such a field below another default", defaulted(Struct({ days: Days }), {}), { part: {} }],
    ["a Buffer", Schema.Uint8Array, Buffer.from("a")],
    ["a Buffer without a schema", Unknown, [Buffer.from("a"), new Map([[1, Buffer.alloc(0)]]), Uint8Array.of(1)]]
  ]

  it.each(kept)("keeps %s", (_, schema, value) => {
    assert.strictEqual(shown(reread(schema, value)), shown(value))
    assert.deepStrictEqual(lossesOf(schema, value), [])
  })

  it("lets a constructor set its derived and private fields", () => {
    const copy = reread(Card, card) as Card
    assert.strictEqual(copy.first, copy.points[0])
    assert.include(copy, { total: 3, isUsed: true })
  })

  it("has the earlier format if the state has nothing outside of its schema", () => {
    const exact = { cents: 1, tax: 2 }
    assert.deepStrictEqual(bytesOf(Bill, exact), StateContent.make(Bill).encode(exact, beforeExtras.snapshot))
  })

  it("lacks a secret that a transformation omits", () => {
    const User = Struct({ name: Schema.String })
    const Stored = Struct({ user: User }).pipe(
      Schema.decodeTo(Struct({ user: Struct({ ...User.fields, password: Schema.optionalKey(Schema.String) }) }), {
        decode: SchemaGetter.passthrough(),
        encode: SchemaGetter.passthrough()
      })
    )
    const state = { user: { name: "ann", password: "SECRET", visits: 1 } }
    assert.notInclude(Buffer.from(bytesOf(Stored, state)).toString(), "SECRET")
    deepStrictEqual(reread(Stored, state), { user: { name: "ann", visits: 1 } })
  })

  it("succeeds although it can't hold an undeclared field, and names that field", () => {
    const state: Record<string, unknown> = { cents: 1, format: () => "", tax: 2, id: "a" }
    state["self"] = state
    deepStrictEqual(reread(Bill, state), { cents: 1, tax: 2, id: "a" })
    assert.match(lossesOf(Bill, state).join(), /field format is dropped.*field self is dropped/)
  })

  it.live("is read from the fixture extras-6", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/extras-6")))
      const server = yield* Effect.acquireRelease(start(directory, withInvoices), ({ stop }) => stop)
      assert.strictEqual(yield* Invoices.on(yield* clientOf(() => server), "invoices").read(), inspect(paid))
    }).pipe(Effect.scoped, quietly))
})

describe("a later program", () => {
  it.effect("keeps undeclared fields at a switch of versions that has no conversion", () => {
    const version = (number: number, state: AnySchema) =>
      StateMachine.make({
        version: number,
        command: Schema.Void,
        result: Schema.String,
        query: Schema.Void,
        answer: Schema.Void,
        state,
        initial: { cents: 0, tax: 0 },
        apply: (before) => ({ state: bill, result: shown(before) }),
        respond: () => undefined
      })
    const machine = StateMachine.upgrade(version(1, Bill), version(2, Struct({ ...Bill.fields })))
    return Effect.gen(function*() {
      const { apply, nodeHooks } = yield* StateMachine.StateMachine
      nodeHooks?.onTitanLevel?.(firstLevel.stateExtras, 1 as LogIndex)
      const pay = StateMachine.codec(Schema.Void).encode(undefined)
      const replies = yield* Effect.forEach(
        [pay, VersionEntries.encode(2), pay],
        (command, i) => apply([{ index: i + 2 as LogIndex, term: 1 as Term, command }])
      )
      assert.include(new TextDecoder().decode(replies.flat().at(-1)), shown(bill))
    }).pipe(Effect.provide(machine.layer))
  })

  it("gets the value of a field that it has declared since, and not the default", () => {
    const paidAt = Schema.DateFromString.pipe(Schema.withDecodingDefaultKey(Effect.succeed("2000-01-01")))
    deepStrictEqual(reread(Bill, bill, Struct({ ...Bill.fields, paidAt })), bill)
  })

  it("can add another field", () => {
    deepStrictEqual(reread(Bill, bill, Struct({ ...Bill.fields, days: Days })), { ...bill, days: 30 })
  })

  it("fills an absent field that it requires", () => {
    const days = Int.pipe(Schema.withDecodingDefaultKey(Effect.succeed(7)))
    deepStrictEqual(reread(Struct({ days: Days }), {}, Struct({ days })), { days: 7 })
  })

  it("can replace a field of a class with a getter", () => {
    class Later extends Schema.Class<Later>("Card")(Card.fields) {
      get isUsed(): boolean {
        return this.points.length === 0
      }
    }
    assert.isFalse((reread(Card, card, Later) as Later).isUsed)
  })
})
