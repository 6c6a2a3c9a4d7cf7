import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { deepStrictEqual } from "node:assert"
import { createHash } from "node:crypto"
import * as Path from "node:path"
import type { LogIndex, Term } from "../../../../src/domain/Entry.ts"
import * as InputFilters from "../../../../src/services/machine/encoding/InputFilters.ts"
import type { Encoding } from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as Table from "../../../../src/services/Table.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { Depot, Parcels, parcels, shown, withDepot } from "../../../fixtures/blocks.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import { type AnySchema, generate, observed } from "../generatedStates.ts"

const { Int, Struct, Tuple } = Schema
const { comparison, hashedCopy, snapshot } = latestEncodings

type Pairs<Row = unknown> = ReadonlyArray<readonly [number, Row]>

const pairsOf = <Row>(length: number, row: (id: number) => Row): Pairs<Row> =>
  Array.from({ length }, (_, id) => [id, row(id)])

const maps: ReadonlyArray<readonly [(row: AnySchema) => AnySchema, (pairs: Pairs) => unknown]> = [
  [(row) => Table.schema(Int, row), Table.fromIterable],
  [(row) => Schema.HashMap(Int, row), HashMap.fromIterable],
  [(row) => SortedMap.schema(Int, row), SortedMap.fromIterable]
]

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1")

const digest = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex").slice(0, 16)

const encode = (schema: AnySchema, state: unknown, encoding: Encoding = snapshot): Uint8Array =>
  StateContent.make(schema).encode(state, encoding)

const read = (schema: AnySchema, bytes: Uint8Array): Effect.Effect<unknown> =>
  StateContent.make(schema).read(Stream.succeed(bytes))

/** Returns the two hashes by which servers compare a state. */
const hashesOf = (schema: AnySchema, state: unknown, more: Encoding = {}): Effect.Effect<ReadonlyArray<string>> => {
  const { write, writeSortedCopy } = StateContent.make(schema)
  const streams = [write(state, { ...comparison, ...more }), writeSortedCopy(state, { ...hashedCopy, ...more })]
  return Effect.forEach(streams, (stream) => Effect.map(Stream.mkUint8Array(stream), digest))
}

const Account = Struct({ balance: Schema.Number, owner: Schema.String })
const Accounts = Schema.HashMap(Int, Account)
const accountOf = (id: number) => ({ balance: id, owner: `user ${id}` })
const accounts = HashMap.fromIterable(pairsOf(100, accountOf))

describe("a large map", () => {
  it.effect("is restored exactly for generated rows, and keeps its hashes", () =>
    Effect.gen(function*() {
      let withBlocks = 0
      for (let i = 0; i < 90; i++) {
        const row = generate(i % 3)
        const [schemaOf, make] = maps[i % 7 % maps.length] ?? assert.fail()
        const schema = Struct({ rows: schemaOf(row.schema) })
        const state = { rows: make(pairsOf(i % 40 === 0 ? 1100 : 16 + i, row.value)) }
        const bytes = encode(schema, state)
        if (textOf(bytes).startsWith("\0tree 7")) withBlocks++
        const copy = yield* read(schema, bytes)
        const without = yield* read(schema, encode(schema, state, { ...snapshot, usesBlocks: undefined }))
        deepStrictEqual(observed(copy), observed(without))
        deepStrictEqual(observed(StateContent.make(schema).decode(bytes)), observed(without))
        deepStrictEqual(yield* hashesOf(schema, copy), yield* hashesOf(schema, state))
      }
      assert.isAbove(withBlocks, 60)
    }).pipe(quietly))

  it.effect.each<[string, unknown]>([
    ["-0", { balance: -0, owner: "" }],
    ["NaN", { balance: NaN, owner: "" }],
    ["half a surrogate pair", { balance: 1, owner: "\ud83d" }],
    ["a very long text", { balance: 1, owner: "a".repeat(300_000) }],
    ["another order of fields", { owner: "", balance: 1 }],
    ["an undeclared field", { balance: 1, more: undefined, owner: "" }],
    ["a field named __proto__", JSON.parse(`{ "balance": 1, "__proto__": { "a": 1 }, "owner": "" }`)],
    ["no prototype", Object.assign(Object.create(null), accountOf(1))],
    ["a refused value", { balance: "1", owner: undefined }],
    ["a missing field", { balance: 1 }]
  ])("keeps one row, or many, with %s", ([, odd]) =>
    Effect.gen(function*() {
      for (const [schemaOf, make] of maps) {
        for (const each of [40, 2]) {
          const state = make(pairsOf(40, (id) => id % each === 0 ? odd : accountOf(id)))
          deepStrictEqual(observed(yield* read(schemaOf(Account), encode(schemaOf(Account), state))), observed(state))
        }
      }
    }))

  it("keeps a column named __proto__", () => {
    const schema = Schema.HashMap(Int, Schema.Record(Schema.String, Int))
    const state = HashMap.fromIterable(pairsOf(40, (id) => JSON.parse(`{ "z": 1, "__proto__": ${id}, "2": 3 }`)))
    deepStrictEqual(observed(StateContent.make(schema).decode(encode(schema, state))), observed(state))
  })

  it("is refused if a key of a SortedMap was modified", () => {
    const keys = Array.from({ length: 40 }, (_, id): [number, string] => [id, "a"])
    const state = SortedMap.fromIterable(keys.map((key) => [key, null] as const))
    const schema = SortedMap.schema(Tuple([Int, Schema.String]), Schema.Null)
    deepStrictEqual(observed(StateContent.make(schema).decode(encode(schema, state))), observed(state))
    for (const [key] of [...state].slice(20, 21)) Object.assign(key, [99])
    assert.throws(() => encode(schema, state), /a key of a SortedMap was modified/)
  })

  it.effect("takes fewer bytes, but counts as the same size in memory", () =>
    Effect.gen(function*() {
      const state = HashMap.fromIterable(pairsOf(2000, accountOf))
      const without = { ...snapshot, usesBlocks: undefined }
      assert.isBelow(encode(Accounts, state).length, 0.6 * encode(Accounts, state, without).length)
      const { size } = StateContent.surveying(Accounts, without)(state)
      const sizes = [StateContent.surveying(Accounts, snapshot)(state).size]
      const content = Stream.succeed(encode(Accounts, state))
      yield* StateContent.make(Accounts).read(content, (_, found) => Effect.sync(() => sizes.push(found)))
      assert.lengthOf(sizes, 2)
      for (const { objectBytes, textBytes } of sizes) {
        assert.closeTo(objectBytes / size.objectBytes, 1, 0.02)
        assert.closeTo(textBytes / size.textBytes, 1, 0.15)
      }
    }))

  it.effect("is written in small pieces, even if its texts are long", () =>
    Effect.gen(function*() {
      for (const length of [120, 5000]) {
        const state = HashMap.fromIterable(pairsOf(2000, (id) => ({ balance: id, owner: "a".repeat(length) })))
        const pieces = yield* Stream.runCollect(StateContent.make(Accounts).write(state, snapshot))
        assert.isBelow(Math.max(...pieces.map((piece) => piece.length)), 200 << 10)
      }
    }))
})

describe("the hashes of a large map", () => {
  it.effect("are the same after any order of insertion, also if keys collide", () =>
    Effect.gen(function*() {
      // Effect's hash of an array ignores some changes of its order.
      const schema = Schema.HashMap(Tuple([Int, Int]), Int)
      const pairs = Array.from({ length: 1600 }, (_, i) => [[i % 40, Math.floor(i / 40)], i] as const)
      const [, sorted] = yield* hashesOf(schema, HashMap.fromIterable(pairs))
      assert.strictEqual((yield* hashesOf(schema, HashMap.fromIterable(pairs.toReversed())))[1], sorted)
    }))

  it.effect("treat another order of fields, -0 or an undefined field as a difference only in the exact hash", () =>
    Effect.gen(function*() {
      const schema = Schema.HashMap(Int, Struct({ ...Account.fields, note: Schema.optional(Int) }))
      const [exact, sorted] = yield* hashesOf(schema, accounts)
      for (const row of [{ owner: "user 0", balance: 0 }, accountOf(-0), { ...accountOf(0), note: undefined }]) {
        const hashes = yield* hashesOf(schema, HashMap.set(accounts, 0, row))
        deepStrictEqual([hashes[0] === exact, hashes[1] === sorted], [false, true])
      }
      assert.notStrictEqual((yield* hashesOf(schema, HashMap.set(accounts, 0, accountOf(1))))[1], sorted)
    }))

  it.effect("don't depend on checks, annotations, optional fields or the order in the schema", () =>
    Effect.gen(function*() {
      const owner = Schema.String.check(Schema.makeFilter((text) => text !== "user 7")).annotate({ title: "Owner" })
      const Edited = Schema.HashMap(Int, Struct({ note: Schema.optionalKey(Schema.Date), owner, balance: Int }))
      const excused = InputFilters.of(owner)
      deepStrictEqual(yield* hashesOf(Edited, accounts, { excused }), yield* hashesOf(Accounts, accounts))
    }))

  it.effect("stay the same if a release replaces it with another list of pairs", () =>
    Effect.gen(function*() {
      const hashes = yield* hashesOf(Accounts, accounts)
      deepStrictEqual(yield* hashesOf(Schema.ReadonlyMap(Int, Account), new Map(accounts)), hashes)
      deepStrictEqual(yield* hashesOf(Schema.Array(Tuple([Int, Account])), [...accounts]), hashes)
    }))

  it.effect("are the same for an untyped instance and for the JSON that is restored in its place", () =>
    Effect.gen(function*() {
      const schema = Schema.HashMap(Int, Schema.Unknown)
      const state = HashMap.fromIterable(pairsOf(40, () =>
        new (class Tag {
          readonly name = "a"
        })()))
      deepStrictEqual(
        yield* hashesOf(schema, yield* read(schema, encode(schema, state))),
        yield* hashesOf(schema, state)
      )
    }).pipe(quietly))

  it.effect.each([firstLevel.mapBlocks - 1, firstLevel.mapBlocks])(
    "use blocks only from their level on, and never between different schemas: level %i",
    (level) =>
      Effect.gen(function*() {
        const { apply, nodeHooks, snapshot, stateHashing = assert.fail() } = yield* StateMachine.StateMachine
        nodeHooks?.onTitanLevel?.(level, 1 as LogIndex)
        yield* apply([{ index: 2 as LogIndex, term: 1 as Term, command: StateMachine.codec(Schema.Void).encode() }])
        const present = (yield* stateHashing.capturePresent ?? assert.fail())?.content ?? assert.fail()
        const streams = yield* Effect.all([snapshot, stateHashing.capture, stateHashing.captureSorted ?? assert.fail()])
        const all = yield* Effect.forEach([...streams, present], (stream) => Stream.mkUint8Array(stream))
        const has = level >= firstLevel.mapBlocks
        deepStrictEqual(all.map((bytes) => textOf(bytes).includes(`"Block"`)), [has, has, has, false])
      }).pipe(Effect.provide(Depot.layer), quietly)
  )
})

describe("a snapshot with blocks", () => {
  const Later = Struct({
    owner: Schema.String,
    balance: Int,
    limit: Int.pipe(Schema.withDecodingDefaultKey(Effect.succeed(5)))
  })
  const later = [...accounts].map(([id]) => [id, { ...accountOf(id), limit: 5 }] as const)

  it.effect.each<[string, AnySchema, unknown]>([
    ["a Map with a new field", Schema.ReadonlyMap(Int, Later), new Map(later)],
    ["an array", Schema.Array(Tuple([Int, Later])), later],
    ["an optional map", Schema.optional(Schema.ReadonlyMap(Int, Later)), new Map(later)],
    ["an untyped value", Schema.Unknown, [...accounts]]
  ])("is read by a later schema as %s", ([, rows, expected]) =>
    Effect.gen(function*() {
      const bytes = encode(Struct({ rows: Accounts }), { rows: accounts })
      deepStrictEqual(yield* read(Struct({ rows }), bytes), { rows: expected })
    }))

  it("marks a large map that equals its default, so that a later schema may drop it", () => {
    const rows = Schema.toType(Accounts).pipe(Schema.withDecodingDefaultKey(Effect.succeed(accounts)))
    const content = StateContent.make(Struct({ rows }))
    for (const usesBlocks of [undefined, true] as const) {
      assert.include(textOf(content.encode({ rows: accounts }, { ...snapshot, usesBlocks })), `"Default"`)
    }
  })

  it.each([
    ["a column is too short", `[0,1,2,`, `[0,  2,`],
    ["a kind is unknown", `"Structs"`, `"Strucks"`],
    ["a name is repeated", `"note"`, `"grams"`],
    ["a choice has no column", `"Mixed","0`, `"Mixed","9`]
  ])("is refused if %s", (_, from, to) => {
    const schema = SortedMap.schema(Int, Parcels.value)
    const bytes = Buffer.from(encode(schema, SortedMap.fromIterable(HashMap.filter(parcels, (_, id) => id < 200))))
    const damaged = Buffer.from(textOf(bytes).replace(from, to), "latin1")
    damaged.writeUInt32BE(bytes.readUInt32BE(7) + to.length - from.length, 7)
    assert.throws(() => StateContent.make(schema).decode(damaged), /cannot be restored: a block of a map is damaged/)
  })

  it.live("is read from the fixture blocks-7", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/blocks-7")))
      const server = yield* Effect.acquireRelease(start(directory, withDepot), ({ stop }) => stop)
      assert.strictEqual(yield* Depot.on(yield* clientOf(() => server), "depot").read(), shown(parcels))
    }).pipe(Effect.scoped, quietly))
})
