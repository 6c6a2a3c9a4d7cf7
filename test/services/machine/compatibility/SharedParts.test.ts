import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { int32, uint32 } from "effect/encoding/SchemaBinary"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Version from "effect/Version"
import { deflateRawSync, inflateRawSync } from "node:zlib"
import * as AnnouncedLayouts from "../../../../src/services/machine/compatibility/AnnouncedLayouts.ts"
import * as SharedParts from "../../../../src/services/machine/compatibility/SharedParts.ts"
import { alone } from "../../../../src/services/machine/interface/HostedMachines.ts"
import type { AnySchema } from "../../../../src/services/machine/requests/Layouts.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

const { Array: List, Int, NullOr, optionalKey, String: Text, Struct } = Schema
const run = TestCluster.whileTimePasses

const above = (least: number) => Int.check(Schema.isGreaterThan(least))
const own = Text.check(Schema.makeFilter(() => true))

const counting = (command: AnySchema, more: object = {}) =>
  StateMachine.make({
    command,
    result: Int,
    query: Schema.Void,
    answer: Int,
    state: Int,
    initial: 0,
    apply: (count) => ({ state: count + 1, result: count + 1 }),
    respond: (count) => count,
    ...more
  })

type Program = ReturnType<typeof counting>

const serviceOf = ({ layer }: Program) => Effect.runSync(Effect.provide(StateMachine.StateMachine, layer))

/** Returns the change that `next` finds beside `previous`, or else the tag of the result. */
const compare = (previous: Program, next: Program, isReleased = false): string => {
  const other = serviceOf(previous)
  const announced = Object.entries(AnnouncedLayouts.of(other)).filter(([name]) =>
    !isReleased || !name.includes("/checks/")
  )
  const found = SharedParts.compare(alone(serviceOf(next)), Object.fromEntries(announced), other.levels?.supported ?? 0)
  return found._tag === "Changed" ? found.change : found._tag
}

const withField = (a: Schema.Top) => counting(Struct({ a }) as never)

class Item extends Schema.Class<Item>("Item")({ n: above(0) }) {}

interface Tree {
  readonly n: number
  readonly children: ReadonlyArray<Tree>
}

const treeOf = (n: typeof Int): AnySchema => {
  const tree: Schema.Codec<Tree> = Struct({ n, children: List(Schema.suspend(() => tree)) })
  return tree
}

describe("two programs of one version", () => {
  it.each<[string, Schema.Top, Schema.Top]>([
    ["command.a has isGreaterThan", above(0), above(-1)],
    ["command.a has no check there, and isMinLength", Text, Schema.NonEmptyString],
    ["command.a has a check of your own there, and no check here", own, Text],
    ["command.a has isGreaterThan", optionalKey(NullOr(above(0))), optionalKey(NullOr(above(1)))],
    ["command.a[…].n has isGreaterThan", List(Item), List(Struct({ n: above(1) }))],
    ["command.a[key] has no check", Schema.Record(Text, Int), Schema.Record(Schema.NonEmptyString, Int)],
    ["command.a<1> has isGreaterThan", Schema.HashMap(Text, above(0)), Schema.HashMap(Text, Int)],
    ["command.a has no check there, and isFinite", Schema.Number, Schema.Finite],
    ["command.a has isLessThan", Schema.FiniteFromString.check(Schema.isLessThan(5)), Schema.FiniteFromString],
    ["command.a.n has isGreaterThan", treeOf(above(0)), treeOf(above(1))],
    ["command.a was of type whole number and is of type text", Int, Text],
    ["command.a was of type text and is of type union", Text, NullOr(Text)]
  ])("differ: %s", (change, before, after) => {
    assert.include(compare(withField(before), withField(after)), change)
    assert.notInclude(["Same", "Unknown"], compare(withField(after), withField(before)))
    // The layouts of 0.6.0 lack the checks of a record's keys.
    if (change.includes("[key]")) return
    assert.notInclude(["Same", "Unknown"], compare(withField(before), withField(after), true))
  })

  it("differ if two fields exchange their checks, or a result or an event gets one", () => {
    const pair = (a: number, b: number) => counting(Struct({ a: above(a), b: above(b) }))
    assert.include(compare(pair(0, 1), pair(1, 0)), "command.a has")
    assert.include(compare(counting(Int), counting(Int, { result: above(5) })), "result has no check there")
    assert.include(compare(counting(Int, { event: own }), counting(Int, { event: Text })), "event has a check")
  })

  const Place = Schema.TaggedStruct("Place", { n: above(0) })
  it.each<[string, Schema.Top, Schema.Top]>([
    ["a new field with a check", Struct({ n: Int }), Struct({ n: Int, more: optionalKey(above(0)) })],
    ["a new procedure", Schema.Union([Place]), Schema.Union([Schema.TaggedStruct("Cancel", { n: above(1) }), Place])],
    ["a new member of a union", NullOr(own), Schema.Union([own, Schema.Null, Schema.Boolean])],
    ["a new literal", Schema.Literals(["a", "b"]), Schema.Literals(["a", "b", "c"])],
    ["any text instead of literals", Schema.Literals(["a", "b"]), Text],
    ["a Number instead of an Int", Int, Schema.Number],
    ["a class instead of its fields", Struct(Item.fields), Item],
    ["a brand and an annotation", above(0), above(0).pipe(Schema.brand("Cents")).annotate({ description: "cents" })],
    [
      "another order of checks",
      above(0).check(Schema.isLessThan(9)),
      Int.check(Schema.isLessThan(9), Schema.isGreaterThan(0))
    ],
    ["a shared schema", Struct({ x: above(0), y: above(0) }), Struct({ x: Place.fields.n, y: Place.fields.n })]
  ])("are the same with %s", (_, before, after) => {
    for (const isReleased of [false, true]) {
      assert.strictEqual(compare(withField(before), withField(after), isReleased), "Same")
      assert.strictEqual(compare(withField(after), withField(before), isReleased), "Same")
    }
  })

  it("may differ in a check if one has a further level", () => {
    const looser = counting(Struct({ a: above(-1) }), { levels: [({ a }: { a: number }) => a === 0] })
    assert.strictEqual(compare(withField(above(0)), looser), "Unknown")
  })

  it("may not add a level for a stricter check of a result", () => {
    const levels = [() => false]
    const giving = (least: number, more = {}) => counting(Int, { result: above(least), ...more })
    assert.include(compare(giving(0), giving(1, { levels })), "result has isGreaterThan")
    assert.include(compare(counting(Int), giving(1, { levels })), "result has no check there")
    const upTo = (maximum: number, more = {}) =>
      counting(Int, { result: Int.check(Schema.isBetween({ minimum: 0, maximum })), ...more })
    assert.include(compare(upTo(9), upTo(8, { levels })), "result has isBetween")
    assert.strictEqual(compare(giving(0), giving(-1, { levels })), "Unknown")
  })

  it("are not certain to differ if they have different versions of Effect", () => {
    const version = Version.getCurrentVersion()
    Version.setCurrentVersion("4.99.0")
    const announced = AnnouncedLayouts.of(serviceOf(withField(above(0))))
    Version.setCurrentVersion(version)
    assert.deepInclude(SharedParts.compare(alone(serviceOf(withField(above(1)))), announced, 0), { isCertain: false })
  })

  it("certainly differ in a result's width, even beside a server with another Effect that announces no widths", () => {
    const announced = Object.keys(AnnouncedLayouts.of(serviceOf(counting(Int, { result: uint32 })))).map((name) => {
      const [, prefix, text = ""] = /^(titan\/checks\/\/1\/)(.*)/.exec(name) ?? []
      if (prefix === undefined) return [name, 0]
      const { places } = JSON.parse(inflateRawSync(Buffer.from(text, "base64")).toString())
      return [prefix + deflateRawSync(JSON.stringify({ effect: "4.1.0", places })).toString("base64"), 0]
    })
    const beside = (result: AnySchema) =>
      SharedParts.compare(alone(serviceOf(counting(Int, { result }))), Object.fromEntries(announced), 0)
    assert.deepInclude(beside(int32), { _tag: "Changed", isCertain: true })
    assert.deepInclude(beside(uint32), { _tag: "Same" })
  })
})

describe.each([{ name: undefined }, { name: "shop" }])("a starting server with the machine $name", ({ name }) => {
  const hosting = ({ layer }: Program) => name === undefined ? { stateMachine: layer } : { machines: { [name]: layer } }
  const first = withField(above(0))
  const send = ({ client }: TestCluster.TestCluster, program: Program, a: unknown) =>
    run(program.on(client, name).propose({ a }))
  const started = Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...hosting(first) })
    yield* send(cluster, first, 5)
    yield* TestClock.adjust("1 second")
    for (const id of cluster.ids) yield* run(cluster.node(id).takeSnapshot)
    return cluster
  })

  it.effect.each([above(-1), above(1), Text])(
    "refuses an edited field, and its former program then runs: %#",
    (edited) =>
      Effect.gen(function*() {
        const cluster = yield* started
        const { message } = yield* Effect.flip(cluster.restartWith("n1", hosting(withField(edited))))
        assert.match(
          message,
          /n2 runs version 1 .* command\.a .* Leave the schemas.*"version: 2".* StateMachine\.upgrade/
        )
        yield* cluster.restartWith("n1", hosting(first))
        assert.strictEqual(yield* send(cluster, first, 5), 2)
        yield* TestClock.adjust("1 second")
        assert.strictEqual((yield* run(first.on(cluster.node("n1"), name).readStale())).answer, 2)
      })
  )

  it.effect("refuses an edit while a member is dead, but not the former program beside an edited one", () =>
    quietly(Effect.gen(function*() {
      const cluster = yield* started
      const edited = hosting(withField(above(-1)))
      yield* cluster.crash("n3")
      assert.include((yield* Effect.flip(cluster.restartWith("n1", edited))).message, "n2 runs version 1")
      // After a power cut, the edited program starts first.
      yield* cluster.crash("n2")
      yield* cluster.restartWith("n1", edited)
      for (const id of ["n2", "n3"]) yield* cluster.restartWith(id, hosting(first))
      assert.strictEqual(yield* send(cluster, first, 5), 2)
    })))

  it.effect.each(
    [
      ["type", Schema.Union([Text, Schema.Boolean])],
      ["check", above(0)]
    ] as const
  )("refuses a result with another %s while a member is dead", ([, result]) =>
    quietly(Effect.gen(function*() {
      const cluster = yield* started
      yield* cluster.crash("n3")
      const edited = hosting(counting(Struct({ a: above(0) }), { result }))
      assert.match((yield* Effect.flip(cluster.restartWith("n1", edited))).message, /n2 runs version 1 .*: result /)
      yield* cluster.restartWith("n1", hosting(first))
      assert.strictEqual(yield* send(cluster, first, 5), 2)
    })))

  it.effect("starts with a bound that differs on each server", () =>
    quietly(Effect.gen(function*() {
      const cluster = yield* started
      for (const id of cluster.ids) yield* cluster.crash(id)
      yield* cluster.restartWith("n1", hosting(withField(above(-1))))
      cluster.network.partition([["n1"], ["n2", "n3"]])
      yield* cluster.restartWith("n2", hosting(withField(above(-2))))
      cluster.network.heal()
      yield* cluster.restartWith("n3", hosting(withField(above(-3))))
      assert.strictEqual(yield* send(cluster, first, 5), 2)
    })))

  it.effect("takes the edit as the next version, or after all servers have stopped", () =>
    Effect.gen(function*() {
      const looser = withField(above(-1))
      const upgraded = StateMachine.upgrade(first, counting(Struct({ a: above(-1) }), { version: 2 }))
      const rolling = yield* started
      for (const id of rolling.ids) yield* rolling.restartWith(id, hosting(upgraded))
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* send(rolling, upgraded, 0), 2)
      const stopped = yield* started
      for (const id of stopped.ids) yield* stopped.crash(id)
      for (const id of stopped.ids) yield* stopped.restartWith(id, hosting(looser))
      assert.strictEqual(yield* send(stopped, looser, 0), 2)
    }))
})
