import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { areComparable } from "../../../../src/services/machine/state/StateOutline.ts"
import { StateHashes } from "../../../../src/services/node/comparisons/StateHashes.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { levelMax } from "../../../../src/support/Features.ts"

type Side = readonly [schema: Schema.Codec<unknown, unknown>, state: unknown, change?: () => void]

const hashOf = Effect.fnUntraced(function*([state, initial, change]: Side) {
  const { layer } = StateMachine.make({
    command: Schema.Void,
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.Void,
    state,
    initial,
    apply: (same) => ({ state: same, result: undefined }),
    respond: () => undefined
  })
  const { nodeHooks, stateHashing } = yield* Effect.provide(StateMachine.StateMachine, layer)
  nodeHooks?.onTitanLevel?.(levelMax, 1)
  change?.()
  const hashes = new StateHashes(() => 0)
  return (yield* hashes.hash(yield* hashes.capture(stateHashing, false, ["state machine"]))).hashes[0]?.present
})

const compare = Effect.fnUntraced(function*(before: Side, after: Side) {
  const [a, b] = yield* Effect.forEach([before, after], hashOf)
  if (a === undefined || b === undefined || !areComparable(a.outline, b.outline)) return "incomparable"
  return a.values === b.values ? "equal" : "different"
})

const id = Schema.String
const order = { id: "a" }
const Order = Schema.Struct({ id })
const old: Side = [Order, order]
const withNote = (
  note: Schema.Codec<unknown, unknown>,
  more: object = {}
): Side => [Schema.Struct({ note, id }), { ...more, ...order }]
const Noted = Schema.Struct({ id, note: Schema.optional(id) })
const Open = Schema.TaggedStruct("Open", { id })
const open = { _tag: "Open", id: "a" }

class Before extends Schema.Class<Before>("Order")(Order.fields) {}
class After extends Schema.Class<After>("Order")(Noted.fields) {}

const tree = (fields: Schema.Struct.Fields): Side => {
  const Tree: Side[0] = Schema.Struct({ ...fields, parts: Schema.Array(Schema.suspend(() => Tree)) }) as never
  return [Tree, { ...order, parts: [{ ...order, parts: [] }] }]
}
const nested = (one: Side[0]): Side => [
  Schema.HashMap(id, Schema.Option(Schema.Record(id, Schema.NullOr(one)))),
  HashMap.make(["k", Option.some({ k: order })])
]
const Converted = Order.pipe(Schema.decodeTo(
  Schema.Struct({ name: id }),
  SchemaTransformation.transform({ decode: (one) => ({ name: one.id }), encode: ({ name }) => ({ id: name }) })
))
const none = Effect.succeed("none")
const amounts = [1]
const pairs = [["b", 1], ["a", 2]] as const

const cases: Record<string, Record<string, readonly [Side, Side]>> = {
  equal: {
    "an optional field, in another order": [old, withNote(Schema.optionalKey(Schema.Int))],
    "an undefined field": [old, withNote(Schema.optional(id), { note: undefined })],
    "an optional field with a transformation": [old, withNote(Schema.optional(Schema.FiniteFromString))],
    "an optional field of a class": [[Before, new Before(order)], [After, new After(order)]],
    "an optional field deep within": [nested(Order), nested(Noted)],
    "an optional field of a recursive schema": [tree(Order.fields), tree(Noted.fields)],
    "a literal": [[Schema.Literals(["a", "b"]), "a"], [Schema.Literals(["c", "a", "b"]), "a"]],
    "a tagged member": [[Open, open], [Schema.Union([Schema.TaggedStruct("Paid", {}), Open]), open]],
    "a wider number": [[Schema.Int, 1], [Schema.Number, 1]]
  },
  different: {
    "a filled field": [old, withNote(Schema.optionalKey(id), { note: "" })],
    "a filled field of a class": [[Before, new Before(order)], [After, new After({ ...order, note: "" })]]
  },
  incomparable: {
    "a decoding default": [old, withNote(id.pipe(Schema.withDecodingDefaultKey(none)), { note: "none" })],
    "a constructor default": [
      old,
      withNote(Schema.optionalKey(id).pipe(Schema.withConstructorDefault(none)), { note: "none" })
    ],
    "a check that accepts an unfit value": [
      [Schema.Array(Schema.Int), amounts, () => amounts.push(0.5)],
      [Schema.Array(Schema.Number), [1, 0.5]]
    ],
    "a conversion": [old, [Converted, { name: "a" }]],
    "a class for a struct": [old, [Before, new Before(order)]],
    "another collection": [
      [Schema.ReadonlyMap(id, Schema.Int), new Map(pairs)],
      [Schema.HashMap(id, Schema.Int), HashMap.make(...pairs)]
    ],
    "another type of an optional field": [
      withNote(Schema.optionalKey(Schema.Unknown), { note: "" }),
      withNote(Schema.optionalKey(id), { note: "" })
    ],
    "a field of a key": [[Schema.HashMap(Order, id), HashMap.empty()], [Schema.HashMap(Noted, id), HashMap.empty()]]
  }
}

describe.each(Object.keys(cases))("the present values are %s after", (expected) => {
  for (const [title, [before, after]] of Object.entries(cases[expected] ?? {})) {
    it.effect(title, () => Effect.map(compare(before, after), (found) => assert.strictEqual(found, expected)))
  }
})
