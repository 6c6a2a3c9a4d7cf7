import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { a, call, deploy, following, keyed, release, running, unkeyed } from "../keys/releases.ts"

const first = release({ commands: [keyed("Pay")] })
const reasonOf = (...given: Parameters<typeof call>) => Effect.map(Effect.flip(call(...given)), ({ reason }) => reason)
const finerKey = ({ cents, order }: typeof a) => `${order}/${cents}`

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

  it.effect("leaves a client of the running version its own key, and warns once", () => {
    const at = (shop: string) => release({ commands: [keyed("Pay", {}, ({ order }) => `${shop}/${order}`)] })
    const lines: Array<string> = []
    const warnings = () => lines.filter((line) => line.includes("primaryKey of Pay gives a different key"))
    return Effect.gen(function*() {
      for (const order of ["1", "2"]) yield* call(at("web"), "Pay", { order, cents: 100 })
      assert.isEmpty(warnings())
      assert.strictEqual(yield* call(at("kiosk"), "Pay", { order: "1", cents: 7 }), 207)
      for (let i = 0; i < 2; i++) assert.strictEqual(yield* call(at("kiosk"), "Pay", { order: "2", cents: 100 }), 307)
      assert.lengthOf(warnings(), 1)
    }).pipe(
      running(at("web"), 1),
      Effect.provideService(Logger.CurrentLoggers, new Set([Logger.make(({ message }) => lines.push(String(message)))]))
    )
  })

  it.effect("gets no call with an edited key from the next version, unless that drops the keys", () =>
    Effect.gen(function*() {
      const commands = [keyed("Pay", {}, finerKey)]
      const b = { order: "b", cents: 1 }
      yield* call(first, "Pay", a)
      for (const payment of [a, b]) {
        const { message } = yield* Effect.flip(call(following(first, { commands }), "Pay", payment))
        assert.match(message, /^not applied: this release has edited the primaryKey of Pay/)
      }
      assert.strictEqual(yield* call(following(first, { commands, dropKeys: ["Pay"] }), "Pay", b), 101)
    }).pipe(running(first)))

  it.effect("takes the next version's call if only a setting of its program changes the key", () => {
    const at = (shop: string) => ({ commands: [keyed("Pay", {}, ({ order }) => `${shop}/${order}`)] })
    return Effect.gen(function*() {
      yield* call(release(at("web")), "Pay", a)
      assert.strictEqual(yield* call(following(release(at("kiosk")), at("kiosk")), "Pay", a), 200)
    }).pipe(running(release(at("web")), 1))
  })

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
