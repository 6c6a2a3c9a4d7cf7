import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { chainOf } from "../../../../src/services/machine/typed/Definition.ts"
import * as KeyChanges from "../../../../src/services/machine/typed/KeyChanges.ts"
import * as Simulation from "../../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import {
  a,
  call,
  deploy,
  fields,
  following,
  keyed,
  release,
  running,
  unkeyed,
  versionStatus
} from "../keys/releases.ts"

const first = release({ commands: [keyed("Pay")] })
const toCharge = (old: object) => ({ ...old, _tag: "Charge" })

const edits = {
  "a new name": { commands: [keyed("Charge")] },
  "setPayload": { commands: [keyed("Pay").setPayload(fields)] },
  "another field": { commands: [keyed("Pay", {}, ({ cents, order }) => `${order}/${cents}`)] },
  "lower case": { commands: [keyed("Pay", {}, ({ order }) => order.toLowerCase())] }
}

describe.each(Object.entries(edits))("a release that loses keys by %s", (_, edit) => {
  const [{ _tag } = { _tag: "" }] = edit.commands
  const options = { ...edit, ...(_tag === "Charge" && { convert: toCharge }) }

  it.effect("doesn't switch, and its client's repetition doesn't count", () =>
    Effect.gen(function*() {
      const second = following(first, options)
      yield* call(first, "Pay", a)
      yield* deploy(second)
      const status = yield* versionStatus
      assert.strictEqual(status?.running, 1)
      assert.match(status?.failure ?? "", /idempotency keys of Pay.*dropKeys: \["Pay"\]/)
      yield* Effect.ignore(call(second, _tag, a))
      assert.strictEqual(yield* call(first, "Total"), 100)
      const dropping = following(first, { ...options, dropKeys: ["Pay"] })
      yield* deploy(dropping)
      // A leader doesn't notice a restart that takes no time.
      yield* deploy(dropping)
      assert.strictEqual((yield* versionStatus)?.running, 2)
    }).pipe(running(first)))

  it.effect("doesn't start without a new version, from the log and from a snapshot", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const edited = release({ commands: edit.commands })
      const refusal = Effect.flip(cluster.restartWith("n1", { machines: { till: edited } }))
      yield* call(first, "Pay", a)
      assert.match((yield* refusal).message, /idempotency keys of Pay.*Nothing was changed/)
      yield* deploy(first)
      yield* cluster.client.takeSnapshots
      assert.match((yield* refusal).message, /idempotency keys of Pay/)
      yield* deploy(release({ commands: [...edit.commands], dropKeys: ["Pay"] }))
      yield* deploy(edited)
    }).pipe(running(first, 1)))
})

describe("a release that loses no key", () => {
  it.effect("switches with a renamed field, and says how long the keys need the old version", () =>
    Effect.gen(function*() {
      const payload = { reference: Schema.String, cents: Schema.Int }
      const Pay = Rpc.make("Pay", { payload, success: Schema.Int, primaryKey: ({ reference }) => reference })
      const convert = ({ cents, order }: typeof a) => ({ _tag: "Pay", reference: order, cents })
      yield* call(first, "Pay", a)
      yield* deploy(following(first, { commands: [Pay], convert }))
      assert.include(yield* versionStatus, { running: 2, neededByKeys: 1 })
      yield* TestClock.adjust("25 hours")
      assert.notProperty(yield* versionStatus, "neededByKeys")
    }).pipe(running(first)))

  it.effect("may drop a key that has never been used, or has expired", () =>
    Effect.gen(function*() {
      const without = release({ commands: [unkeyed("Pay")] })
      yield* deploy(without)
      yield* deploy(first)
      yield* call(first, "Pay", a)
      yield* TestClock.adjust("25 hours")
      yield* (yield* TestCluster.TestCluster).client.takeSnapshots
      yield* deploy(without)
      yield* deploy(following(first, { commands: [unkeyed("Pay")] }))
      assert.strictEqual((yield* versionStatus)?.running, 2)
    }).pipe(running(first, 1)))

  it.effect("starts after its switch, whatever the old version has become", () =>
    Effect.gen(function*() {
      yield* call(first, "Pay", a)
      const dropping = { commands: [unkeyed("Pay")], dropKeys: ["Pay"] }
      yield* deploy(following(first, dropping))
      assert.strictEqual((yield* versionStatus)?.running, 2)
      yield* deploy(following(release({ commands: [unkeyed("Pay")] }), { commands: [unkeyed("Pay")] }))
      assert.strictEqual(yield* call(first, "Total"), 100)
    }).pipe(running(first, 1)))

  it.effect("can roll a new key back until every member has it", () => {
    const before = release({ commands: [unkeyed("Pay")] })
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* deploy(first, ["n1", "n2"])
      yield* cluster.client.transferLeadership("n1")
      yield* call(first, "Pay", a)
      yield* deploy(before, ["n3", "n2"])
      yield* deploy(first)
      const refused = yield* Effect.flip(cluster.restartWith("n2", { machines: { till: before } }))
      assert.include(refused.message, "idempotency keys of Pay")
    }).pipe(running(before))
  })

  it.effect("can roll a new procedure with a key back until its first call", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const withRefunds = release({ commands: [keyed("Pay"), keyed("Refund")] })
      yield* call(first, "Pay", a)
      yield* deploy(withRefunds)
      yield* call(withRefunds, "Pay", { ...a, order: "b" })
      yield* deploy(first)
      yield* deploy(withRefunds)
      yield* call(withRefunds, "Refund", a)
      const refused = yield* Effect.flip(cluster.restartWith("n1", { machines: { till: first } }))
      assert.include(refused.message, "idempotency keys of Refund")
    }).pipe(running(first, 1)))

  it.effect("starts on another day with a key that has the date, and can correct that key", () => {
    const daily = () =>
      release({ commands: [keyed("Pay", {}, ({ order }) => `${order}/${new Date().toDateString()}`)] })
    return Effect.gen(function*() {
      yield* call(first, "Pay", a)
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.setSystemTime(Date.now() + 86_400_000)),
        () => Effect.sync(() => vi.useRealTimers())
      )
      yield* deploy(daily())
      assert.strictEqual(yield* call(daily(), "Total"), 100)
      yield* deploy(first)
      assert.strictEqual(yield* call(first, "Pay", a), 100)
    }).pipe(Effect.scoped, running(daily(), 1))
  })

  it("has the marks that the log depends on, whatever fields and checks it adds", () => {
    const more = { note: Schema.optional(Schema.String), order: Schema.NonEmptyString }
    for (const till of [first, release({ commands: [unkeyed("Tip"), keyed("Pay", more)] })]) {
      assert.deepStrictEqual(KeyChanges.recordOf(chainOf(till)[0]), { version: 1, marks: { Pay: "NNrazH6UmpY" } })
    }
  })
})

describe("sharedKeys", () => {
  const sharedKeys = { Charge: "Pay" }

  it.effect("keeps a renamed procedure from running a call again", () =>
    Effect.gen(function*() {
      const second = following(first, { commands: [keyed("Charge")], convert: toCharge, sharedKeys })
      yield* call(first, "Pay", a)
      yield* deploy(second)
      const error = yield* Effect.flip(call(second, "Charge", a))
      assert.match(error.message, /^unknown: the command has run/)
      for (let i = 0; i < 2; i++) assert.strictEqual(yield* call(second, "Charge", { order: "b", cents: 1 }), 101)
      assert.strictEqual((yield* Effect.flip(call(second, "Charge", { order: "b", cents: 2 }))).reason, "KeyReused")
    }).pipe(running(first)))

  it.effect("counts for a procedure that is added beside the old one", () => {
    const both = release({ commands: [keyed("Pay"), keyed("Charge")], sharedKeys })
    return Effect.gen(function*() {
      yield* call(both, "Charge", a)
      assert.strictEqual((yield* Effect.flip(call(first, "Pay", a))).outcome, "unknown")
      assert.strictEqual(yield* call(both, "Total"), 100)
    }).pipe(running(both))
  })

  it("also counts for a primaryKey that throws on the sample", () => {
    const keyOf = ({ order }: typeof a) => new URL(order).host
    const [before] = chainOf(release({ commands: [keyed("Pay", {}, keyOf)] }))
    const commands = [keyed("Charge", {}, keyOf)]
    assert.isDefined(KeyChanges.switchProblem(before, chainOf(release({ commands }))[0]))
    assert.isUndefined(KeyChanges.switchProblem(before, chainOf(release({ commands, sharedKeys }))[0]))
  })

  it("must name a procedure with a key, and its first name", () => {
    assert.throws(() => release({ commands: [keyed("Charge")], sharedKeys: { Pay: "Charge" } }), /NewName: "OldName"/)
    const commands = [keyed("B"), keyed("C")]
    assert.throws(() => release({ commands, sharedKeys: { B: "A", C: "B" } }), /give C the first name/)
    assert.throws(() => release({ commands, dropKeys: "Pay" as never }), /dropKeys must list/)
  })
})

describe("Simulation.check", { tags: "slow" }, () => {
  const short = { seeds: 1, size: 3, faultyMs: 2000, commands: 0, kinds: [] }
  let orders = 0
  const command = () => ({ _tag: "Pay", order: `${orders++ >> 1}`, cents: 1 })
  const without = release({ commands: [unkeyed("Pay")] })
  const deploying = (previous: typeof first, next: typeof first) =>
    Simulation.check(next, { command }, { ...short, previous: { machine: previous, command } })

  it.effect("accepts a release that adds a key", () => deploying(without, first))

  it.effect("reports a release that loses one, with or without a version", () =>
    Effect.gen(function*() {
      for (const next of [without, following(first, { commands: [unkeyed("Pay")] })]) {
        assert.include((yield* Effect.flip(deploying(first, next))).message, "idempotency keys of Pay")
      }
    }))
})
