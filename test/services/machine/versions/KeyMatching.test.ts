import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { a, call, deploy, fields, following, keyed, release, running, unkeyed } from "../keys/releases.ts"

const first = release({ commands: [keyed("Pay")] })
const reasonOf = (...given: Parameters<typeof call>) => Effect.map(Effect.flip(call(...given)), ({ reason }) => reason)

describe("the leader", () => {
  it.effect("adds the key for a client whose definition lacks it", () =>
    Effect.gen(function*() {
      const older = release({ commands: [unkeyed("Pay"), unkeyed("Tip")] })
      for (let i = 0; i < 2; i++) yield* call(older, "Tip", { ...a, cents: 0 })
      for (const till of [older, older, first]) assert.strictEqual(yield* call(till, "Pay", a), 100)
      assert.strictEqual(yield* reasonOf(older, "Pay", { ...a, cents: 1 }), "KeyReused")
      // A function of the program gets no envelope.
      const { client } = yield* TestCluster.TestCluster
      const access = older.on({ propose: (bytes) => client.propose(bytes), read: client.read }, "till")
      yield* access.propose({ _tag: "Pay", ...a })
      assert.strictEqual(yield* call(first, "Total"), 100)
    }).pipe(running(release({ commands: [keyed("Pay"), unkeyed("Tip")] }))))

  it.effect("adds no key to a converted command, whose field may be the same for all calls", () => {
    const older = release({ commands: [unkeyed("Pay")] })
    const commands = [keyed("Pay", { key: Schema.String }, (payload) => Reflect.get(payload, "key"))]
    const newer = following(older, { commands, convert: (old) => ({ ...old, _tag: "Pay", key: "none" }) })
    return Effect.gen(function*() {
      yield* deploy(newer)
      assert.strictEqual(yield* call(newer, "Pay", { ...a, key: "k" }), 100)
      for (const total of [200, 300]) assert.strictEqual(yield* call(older, "Pay", a), total)
    }).pipe(running(older, 1))
  })

  const optional = { key: Schema.optionalKey(Schema.String) }
  const byKey = (payload: object) => `${Reflect.get(payload, "order")}/${Reflect.get(payload, "key")}`
  it.effect.each([
    { field: "an optional field", Pay: keyed("Pay", optional, byKey), total: 200 },
    { field: "the whole payload", Pay: keyed("Pay", optional, JSON.stringify), total: 200 },
    {
      field: "a field with a default",
      Pay: keyed("Pay", { key: Schema.String.pipe(Schema.withDecodingDefaultKey(Effect.succeed("none"))) }, byKey),
      total: 200
    },
    { field: "a required field beside an optional one", Pay: keyed("Pay", optional), total: 100 }
  ])("adds a key only if every client sends its parts: $field", ({ Pay, total }) =>
    Effect.gen(function*() {
      const older = release({ commands: [unkeyed("Pay")] })
      yield* call(older, "Pay", a)
      assert.strictEqual(yield* call(older, "Pay", a), total)
    }).pipe(running(release({ commands: [Pay] }), 1)))

  it.effect.each([
    {
      field: "a constructor's default",
      key: Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed("none")))
    },
    { field: "null", key: Schema.NullOr(Schema.String), given: { key: null } },
    { field: "an Option", key: Schema.Option(Schema.String), given: { key: Option.none() } },
    { field: "a record", key: Schema.Record(Schema.String, Schema.String), given: { key: {} } }
  ])(
    "adds no key from a field that an older client has, but may not fill: $field",
    ({ given, key }) =>
      Effect.gen(function*() {
        const older = release({ commands: [Rpc.make("Pay", { payload: { ...fields, key }, success: Schema.Int })] })
        for (const total of [100, 200]) assert.strictEqual(yield* call(older, "Pay", { ...a, ...given }), total)
      }).pipe(running(release({ commands: [keyed("Pay", { key }, byKey)] }), 1))
  )

  it.effect("leaves a client its key if each server computes another one", () =>
    Effect.gen(function*() {
      const on = (host: string) => release({ commands: [keyed("Pay", {}, ({ order }) => `${host}/${order}`)] })
      const cluster = yield* TestCluster.TestCluster
      for (const id of cluster.ids) yield* deploy(on(id), [id])
      const leader = yield* cluster.awaitLeader
      assert.strictEqual(yield* call(on(leader), "Pay", a), 100)
      assert.strictEqual(yield* call(on("other"), "Pay", a), 200)
    }).pipe(running(first)))

  it.effect("leaves a client its key if its own depends on the clock", () => {
    const daily = release({ commands: [keyed("Pay", {}, ({ order }) => `${order}/${Math.sign(Date.now())}`)] })
    return Effect.gen(function*() {
      yield* call(daily, "Pay", a)
      const tomorrow = release({ commands: [keyed("Pay", {}, ({ order }) => `${order}/2`)] })
      assert.strictEqual(yield* call(tomorrow, "Pay", a), 200)
    }).pipe(running(daily, 1))
  })

  it.effect("leaves a client its key if that tells another payload from the stored one", () =>
    Effect.gen(function*() {
      const edited = release({ commands: [keyed("Pay", {}, ({ cents, order }) => `${order}/${cents}`)] })
      yield* call(first, "Pay", a)
      for (let i = 0; i < 2; i++) assert.strictEqual(yield* call(edited, "Pay", { ...a, cents: 1 }), 101)
    }).pipe(running(first, 1)))

  it.effect("finds the stored key for a client with another primaryKey, and leaves it its new ones", () =>
    Effect.gen(function*() {
      const edited = release({ commands: [keyed("Pay", {}, ({ cents, order }) => `${order}/${cents}`)] })
      yield* call(first, "Pay", a)
      assert.strictEqual(yield* call(edited, "Pay", a), 100)
      yield* call(edited, "Pay", { order: "b", cents: 1 })
      assert.strictEqual(yield* call(edited, "Pay", { order: "b", cents: 2 }), 103)
    }).pipe(running(first)))

  it.effect("knows a repetition whose new field has the value that convert gives it", () =>
    Effect.gen(function*() {
      const commands = [keyed("Pay", { currency: Schema.String })]
      const second = following(first, { commands, convert: (old) => ({ ...old, _tag: "Pay", currency: "EUR" }) })
      yield* call(first, "Pay", a)
      yield* deploy(second)
      assert.strictEqual(yield* call(second, "Pay", { ...a, currency: "EUR" }), 100)
      assert.strictEqual(yield* reasonOf(second, "Pay", { ...a, currency: "EUR", cents: 1 }), "KeyReused")
      const b = { order: "b", cents: 1 }
      yield* call(second, "Pay", { ...b, currency: "EUR" })
      assert.strictEqual(yield* call(first, "Pay", b), 101)
      assert.strictEqual(yield* reasonOf(second, "Pay", { ...b, currency: "USD" }), "KeyReused")
    }).pipe(running(first, 1)))

  it.effect("says that a command has run if a renamed field keeps it from comparing the payloads", () =>
    Effect.gen(function*() {
      const payload = { reference: Schema.String, cents: Schema.Int }
      const Pay = Rpc.make("Pay", { payload, success: Schema.Int, primaryKey: ({ reference }) => reference })
      const convert = ({ cents, order }: typeof a) => ({ _tag: "Pay", reference: order, cents })
      const second = following(first, { commands: [Pay], convert })
      yield* call(first, "Pay", a)
      yield* deploy(second)
      assert.match((yield* Effect.flip(call(second, "Pay", convert(a)))).message, /^unknown: the command has run/)
      assert.strictEqual(yield* call(first, "Pay", a), 100)
      assert.strictEqual(yield* call(second, "Total"), 100)
    }).pipe(running(first, 1)))
})
