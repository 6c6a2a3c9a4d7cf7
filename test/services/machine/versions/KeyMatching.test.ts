import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { a, call, deploy, following, keyed, release, running, unkeyed } from "../keys/releases.ts"

const first = release({ commands: [keyed("Pay")] })
const reasonOf = (...given: Parameters<typeof call>) => Effect.map(Effect.flip(call(...given)), ({ reason }) => reason)
const finerKey = ({ cents, order }: typeof a) => `${order}/${cents}`
const country = Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed("DE")))

describe("the leader", () => {
  it.effect("adds the key for a client of the next version, which has lost it", () =>
    Effect.gen(function*() {
      const next = following(first, { commands: [unkeyed("Pay")] })
      for (const till of [next, next, first]) assert.strictEqual(yield* call(till, "Pay", a), 100)
      assert.strictEqual(yield* reasonOf(next, "Pay", { ...a, cents: 1 }), "KeyReused")
    }).pipe(running(first)))

  it.effect("adds no key for a client from before the key, which may send one value in all calls", () =>
    Effect.gen(function*() {
      const older = release({ commands: [unkeyed("Pay")] })
      for (const total of [100, 200]) assert.strictEqual(yield* call(older, "Pay", { ...a, order: "none" }), total)
    }).pipe(running(first, 1)))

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

  it.effect("refuses a client with a finer key another payload under the stored one", () =>
    Effect.gen(function*() {
      const edited = release({ commands: [keyed("Pay", {}, finerKey)] })
      yield* call(first, "Pay", a)
      assert.strictEqual(yield* reasonOf(edited, "Pay", { ...a, cents: 1 }), "KeyReused")
    }).pipe(running(first, 1)))

  it.effect.each([
    { size: 20_001, names: "ab", stated: "b" },
    { size: 15_000, names: "abcd", stated: "bd" },
    { size: 0, names: "abcdef", stated: "bdf" }
  ])("refuses such a client if it can't try all forms of $size values and the defaults $names", (one) => {
    const byName = <A>(names: string, of: (name: string) => A) =>
      Object.fromEntries(names.split("").map((name) => [name, of(name)]))
    const fields = {
      numbers: Schema.Array(Schema.Int),
      ...byName(one.names, (name) => Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed(name))))
    }
    const till = release({ commands: [keyed("Pay", fields)] })
    const edited = release({ commands: [keyed("Pay", fields, finerKey)] })
    const payload = { ...a, numbers: Array(one.size).fill(1) }
    return Effect.gen(function*() {
      yield* call(till, "Pay", { ...payload, ...byName(one.stated, String) })
      assert.strictEqual(yield* reasonOf(edited, "Pay", payload), "KeyReused")
      assert.strictEqual(yield* call(till, "Pay", { ...payload, order: "b" }), 200)
    }).pipe(running(till, 1))
  })

  it.effect("refuses such a client if its repetition differs by one of two defaults of the same name", () => {
    const address = Schema.Struct({ country })
    const till = release({ commands: [keyed("Pay", { from: address, to: address })] })
    const edited = release({ commands: [keyed("Pay", { from: address, to: address }, finerKey)] })
    return Effect.gen(function*() {
      yield* call(till, "Pay", { ...a, from: {}, to: { country: "DE" } })
      assert.strictEqual(yield* reasonOf(edited, "Pay", { ...a, from: { country: "DE" }, to: {} }), "KeyReused")
    }).pipe(running(till, 1))
  })

  it.effect("finds the stored key for a client with another primaryKey, and leaves it its new ones", () =>
    Effect.gen(function*() {
      const edited = release({ commands: [keyed("Pay", {}, finerKey)] })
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
