import { assert, describe, it } from "@effect/vitest"
import * as BigDecimal from "effect/BigDecimal"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as Stream from "effect/Stream"
import * as Path from "node:path"
import type { LogIndex, Term } from "../../../../src/domain/Entry.ts"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import { beforePreciseValues } from "../../../../src/services/machine/legacy/EarlierEncodings.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { Times, withTimes } from "../../../fixtures/precise.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import type { AnySchema } from "../generatedStates.ts"

const Seconds = Schema.DateTimeUtcFromHttpDate
const at = DateTime.makeUnsafe(1234)
const { decode, encode } = StateContent.make(Seconds)

class Visit extends Schema.Class<Visit>("Visit")({ at: Seconds }) {}

const places: ReadonlyArray<readonly [string, AnySchema, unknown]> = [
  ["a union", Schema.NullOr(Seconds), at],
  ["a class", Visit, new Visit({ at })],
  ["a check", Schema.Array(Seconds).check(Schema.isMinLength(1)), [at]],
  ["a default", Schema.Struct({ at: Seconds.pipe(Schema.withDecodingDefaultKey(Effect.succeed(""))) }), { at }],
  ["Unknown", Schema.Unknown, Option.some(1n)]
]

const { Unknown } = Schema
const map = new Map([[1, 2]])

const reread = (from: AnySchema, to: AnySchema, value: unknown): unknown =>
  StateContent.make(to).decode(StateContent.make(from).encode(value, latestEncodings.snapshot))

const point = Schema.Struct({ x: Schema.Int })

class Point extends Schema.Class<Point>("Point")(point) {}

class Shape extends Schema.Class<Shape>("Shape")(point) {}

class Square extends Shape {
  readonly area = () => this.x ** 2
}

class Failed extends Schema.TaggedError<Failed>()("Failed", {}) {}

class Hidden {
  readonly #x: number
  constructor(x: number) {
    this.#x = x
  }
  toJSON(): number {
    return this.#x
  }
}

class Comparable {
  readonly #x: number
  constructor(x: number) {
    this.#x = x
  }
  [Equal.symbol](other: Comparable): boolean {
    return this.#x === other.#x
  }
}

const storedAsZero = (type: new(x: number) => object, onDecode?: () => void): AnySchema =>
  Schema.Int.pipe(Schema.decodeTo(Schema.instanceOf(type), {
    decode: SchemaGetter.transform((x) => {
      onDecode?.()
      return new type(x)
    }),
    encode: SchemaGetter.transform(() => 0)
  }))

const warningsOf = Effect.fnUntraced(function*(schema: AnySchema, states: ReadonlyArray<unknown>) {
  const lines: Array<string> = []
  const logger = Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))])
  const { write } = StateContent.make(schema)
  for (const state of states) yield* Effect.provide(Stream.runDrain(write(state, latestEncodings.snapshot)), logger)
  return lines
})

describe("a snapshot", () => {
  const bytes = codec(Schema.Uint8Array)
  const kept: ReadonlyArray<readonly [string, AnySchema, unknown]> = [
    ...places,
    ["a command's bytes", Schema.Uint8Array, bytes.decode(Buffer.from(bytes.encode(Buffer.from("a"))))],
    ["a subclass that is the schema", Square, new Square({ x: 1 })],
    ["an unset field", Point, Object.assign(new Point({ x: 1 }), { cache: undefined })],
    ["a later member", Schema.Union([point, Unknown]), { x: 1, y: 1 }],
    ["a failure", Schema.Exit(Schema.Int, Failed, Schema.Defect()), Exit.fail(new Failed())],
    ["private fields", storedAsZero(Comparable), new Comparable(0)]
  ]

  it.effect.each(kept)(
    "keeps %s without a warning",
    ([, schema, value]) => Effect.map(warningsOf(schema, [value]), (lines) => assert.deepStrictEqual(lines, []))
  )

  it("lacks a secret that a replacer omits", () => {
    const schema = Schema.fromJsonString(Unknown, { replacer: (key, value) => key === "pw" ? undefined : value })
    assert.notInclude(
      Buffer.from(StateContent.make(schema).encode({ pw: "SECRET" }, latestEncodings.snapshot)).toString(),
      "SECRET"
    )
  })

  it.effect("names each problem once, up to a limit", () =>
    Effect.gen(function*() {
      const keys = Array.from({ length: 40 }, (_, i) => `key${i}`)
      const schema = Schema.Struct(Object.fromEntries(keys.map((key) => [key, Schema.optionalKey(Unknown)])))
      const lines = yield* warningsOf(schema, keys.map((key) => ({ key0: new WeakSet(), [key]: new WeakSet() })))
      assert.deepStrictEqual(lines.map((line) => line.match(/key\d+/g)?.join()), keys.slice(0, 32))
    }))

  it.effect.each(["snapshot", "comparison"] as const)(
    "decodes a value once for a %s",
    (purpose) =>
      Effect.gen(function*() {
        let count = 0
        yield* Stream.runDrain(
          StateContent.make(storedAsZero(Hidden, () => count++)).write(new Hidden(0), latestEncodings[purpose])
        )
        assert.strictEqual(count, 1)
      })
  )
})

const losses: ReadonlyArray<readonly [string, AnySchema, unknown]> = [
  ["a Buffer as text", Schema.Uint8ArrayFromHex, Buffer.from("a")],
  ["a subclass", Schema.Array(Point), [new Point({ x: 1 }), new (class extends Point {})({ x: 1 })]],
  ["an undeclared instance", Point, Object.assign(new Point({ x: 1 }), { y: new Hidden(1) })],
  ["a symbol's field", Point, Object.assign(new Point({ x: 1 }), { [Symbol("y")]: 1 })],
  ["an instance as a struct", point, new Point({ x: 1 })],
  ["an undeclared property in JSON", Schema.fromJsonString(point), { x: 1, y: 1 }],
  ["toJSON", storedAsZero(Hidden), new Hidden(1)],
  ["Equal", storedAsZero(Comparable), new Comparable(1)],
  ["JSON text", Schema.fromJsonString(Unknown), map],
  ["a declared class", Schema.Struct({ v: Schema.optionalKey(Visit), u: Unknown }), { u: new Visit({ at }) }],
  ["OptionFromNullOr", Schema.OptionFromNullOr(Unknown), Option.some(map)],
  ["fromJsonString", Schema.fromJsonString(Schema.Struct({ a: Unknown })), { a: NaN }],
  ["-0 in JSON", Schema.fromJsonString(Schema.Finite), -0],
  ["RedactedFromValue", Schema.RedactedFromValue(Schema.Int), Redacted.make(1, { label: "a" })],
  ["encodeKeys", Schema.Struct({ at: Seconds }).pipe(Schema.encodeKeys({ at: "x" })), { at }],
  ["Defect", Schema.Defect(), new Error("a")]
]

const holding = (initial: unknown, version = 1) =>
  StateMachine.make({
    version,
    command: Schema.Void,
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.Void,
    state: Unknown,
    initial,
    apply: (state) => ({ state, result: undefined }),
    respond: () => undefined
  })

describe("untyped instances", () => {
  it("leave no box in the state of a wider schema", () => {
    const record = Schema.Record(Schema.String, Unknown)
    assert.deepStrictEqual(reread(record, Unknown, { a: [map] }), { a: [map] })
    assert.deepStrictEqual(reread(record, Schema.Json, { a: [map] }), { a: [{}] })
  })

  it("are kept one by one", () => {
    assert.deepStrictEqual(reread(Unknown, Unknown, [map, new WeakSet()]), [map, {}])
    assert.isBelow(StateContent.make(Unknown).encode([map, "a".repeat(1000)], latestEncodings.snapshot).length, 1500)
  })

  it.effect.each(losses)("cause one warning with %s", ([, schema, value]) =>
    Effect.gen(function*() {
      let count = 0
      const snapshot = Stream.runDrain(StateContent.make(schema).write(value, latestEncodings.snapshot))
      yield* Effect.provide(Effect.andThen(snapshot, snapshot), Logger.layer([Logger.make(() => count++)]))
      assert.strictEqual(count, 1)
    }))

  it.effect.each([[6, {}], [7, map]] as const)(
    "follow level %s in the initial state",
    ([level, expected]) =>
      Effect.gen(function*() {
        const { format, nodeHooks } = yield* StateMachine.StateMachine
        nodeHooks?.onTitanLevel?.(level, 1 as LogIndex)
        assert.deepStrictEqual(
          StateContent.make(Unknown).decode(format?.initial?.encoded() ?? new Uint8Array()),
          expected
        )
      }).pipe(Effect.provide(holding(map).layer))
  )

  it.effect("follow the switch's level, even if the trial had an earlier one", () => {
    const seen: Array<unknown> = []
    const state = (old: unknown): unknown => {
      seen.push(old)
      return old instanceof Map ? Option.some(1n) : old
    }
    const second = StateMachine.upgrade(holding(map), holding(0, 2), { state })
    return Effect.gen(function*() {
      const { apply, nodeHooks } = yield* StateMachine.StateMachine
      const trial = nodeHooks?.versions?.tryNext ?? Effect.die("no versions")
      nodeHooks?.onTitanLevel?.(6, 1 as LogIndex)
      yield* trial
      nodeHooks?.onTitanLevel?.(7, 2 as LogIndex)
      yield* apply([{ index: 3 as LogIndex, term: 1 as Term, command: VersionEntries.encode(2) }])
      assert.strictEqual((yield* trial)._tag, "Converted")
      assert.deepStrictEqual(seen, [{}, map, Option.some(1n)])
    }).pipe(Effect.provide(StateMachine.upgrade(second, holding(0, 3), { state }).layer))
  })
})

const minusZero = DateTime.mapEpochMillis(at, () => -0)

const details: ReadonlyArray<readonly [string, AnySchema, unknown, (copy: never) => unknown, unknown]> = [
  ["a time of -0", Schema.DateTimeUtc, minusZero, DateTime.toEpochMillis, -0],
  ["a time of -0 as text", Schema.DateTimeUtcFromString, minusZero, DateTime.toEpochMillis, -0],
  [
    "an offset",
    Schema.DateTimeZoned,
    DateTime.setZoneOffset(at, 0.5),
    ({ zone: { offset } }: { zone: DateTime.TimeZone.Offset }) => offset,
    0.5
  ],
  ["lastIndex", Schema.RegExp, Object.assign(/a/g, { lastIndex: 2 }), (copy: RegExp) => copy.lastIndex, 2],
  ["a label", Schema.Redacted(Schema.Int), Redacted.make(1, { label: "a" }), String, "<redacted:a>"],
  ["a redacted map", Schema.Redacted(Unknown), Redacted.make(map), Redacted.value, map]
]

describe("precise values", () => {
  it.each(details)("include %s, also in an untyped or unfit part", (_, schema, value, detailOf, expected) => {
    for (const place of [schema, Schema.NullOr(schema), Unknown, Schema.Int]) {
      assert.deepStrictEqual(detailOf(reread(place, place, value) as never), expected)
    }
  })

  it.effect.each(places)("survive and fit within %s", ([, schema, value]) =>
    Effect.gen(function*() {
      const { read, write } = StateContent.make(schema)
      const fits: StateContent.Observer = (found) => Effect.sync(() => assert.isUndefined(found))
      for (const form of [latestEncodings.snapshot, latestEncodings.conversion.next] as const) {
        assert.isTrue(Equal.equals(yield* read(write(value, form, fits), fits), value))
      }
      yield* read(write(value, latestEncodings.hashedCopy, fits))
    }))

  it("change neither hashes nor the bytes of other values", () => {
    const rounded = decode(encode(at, beforePreciseValues.snapshot))
    assert.strictEqual(rounded.epochMilliseconds, 1000)
    assert.deepStrictEqual(encode(at, latestEncodings.hashedCopy), encode(rounded, beforePreciseValues.comparison))
    assert.deepStrictEqual(encode(rounded, latestEncodings.snapshot), encode(rounded, beforePreciseValues.snapshot))
  })

  it.effect("differ from rounded ones like another order, so that a follower takes the leader's", () =>
    Effect.gen(function*() {
      const hashed = Effect.gen(function*() {
        const { nodeHooks, stateHashing } = yield* StateMachine.StateMachine
        nodeHooks?.onTitanLevel?.(7, 1 as LogIndex)
        const captures = [stateHashing?.capture, stateHashing?.captureSorted]
        return yield* Effect.forEach(captures, (one) => Stream.mkUint8Array(Stream.unwrap(one ?? assert.fail())))
      })
      const [exact, sorted] = yield* Effect.provide(hashed, holding(map).layer)
      const [roundedExact, roundedSorted] = yield* Effect.provide(hashed, holding({}).layer)
      assert.notDeepEqual(exact, roundedExact)
      assert.deepStrictEqual(sorted, roundedSorted)
    }))

  it.effect("give way to their encoded form if the initial state would not fit into the log", () =>
    Effect.gen(function*() {
      const { format, nodeHooks } = yield* StateMachine.StateMachine
      nodeHooks?.onTitanLevel?.(7, 1 as LogIndex)
      assert.deepStrictEqual(format?.initial?.encoded(), StateContent.make(Unknown).encode({}, StateEncoding.ordered))
    }).pipe(Effect.provide(holding(new Set(["a".repeat(2 << 20)])).layer)))

  it.each([0n, 100n, -100n, 10n ** 15n])("are not needed for the whole decimal %s", (value) => {
    const content = StateContent.make(Schema.BigDecimalFromString)
    const bytes = content.encode(BigDecimal.fromBigInt(value), latestEncodings.snapshot)
    assert.isFalse(StateContent.hasPreciseValues(bytes))
    assert.include(content.decode(bytes), { value, scale: 0 })
  })

  it("leave the JSON of a subclass as it is", () => {
    class Tags extends Set<string> {
      readonly owner = "a"
    }
    const untyped = StateContent.make(Schema.Unknown)
    assert.deepStrictEqual(untyped.decode(untyped.encode(new Tags(), latestEncodings.snapshot)), { owner: "a" })
  })

  it("give another schema the encoded form", () => {
    assert.strictEqual(
      StateContent.make(Schema.String).decode(encode(at, latestEncodings.snapshot)),
      "Thu, 01 Jan 1970 00:00:01 GMT"
    )
  })

  it.effect("warn of a class that no snapshot keeps", () =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      yield* Stream.runDrain(StateContent.make(Schema.Unknown).write(new TypeError("a"), latestEncodings.snapshot))
        .pipe(
          Effect.provide(Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))]))
        )
      assert.include(lines.join(), "class TypeError")
    }))

  it.live("are read from precise-5", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/precise-5")))
      const server = yield* Effect.acquireRelease(start(directory, withTimes), ({ stop }) => stop)
      assert.deepStrictEqual(yield* Times.on(yield* clientOf(() => server), "times").read(), [1234])
    }).pipe(Effect.scoped, quietly))
})

it.effect.each([[map, 1], [/a/, 1], [{ a: 1 }, 0]] as const)(
  "an initial %o causes %i warnings",
  ([initial, count]) =>
    Effect.gen(function*() {
      const lines: Array<unknown> = []
      const { layer } = StateMachine.reducer({ command: Schema.Int, state: Unknown, initial, apply: (state) => state })
      const logger = Logger.layer([Logger.make(({ message }) => lines.push(message))])
      yield* Effect.provide(Layer.build(layer), logger)
      assert.lengthOf(lines.filter((line) => String(line).includes("the initial state has")), count)
    })
)
