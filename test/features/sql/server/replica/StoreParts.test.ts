/** The store's part of a transaction, between a database and the store. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { queues } from "../../../../../src/features/queue/server/QueueExtension.ts"
import { StorePart, storeRefusal, toStorePart } from "../../../../../src/features/sql/client/StorePart.ts"
import { applyPart, precheck } from "../../../../../src/features/sql/server/replica/StoreParts.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import { permit } from "../../../../../src/layers/kv/rights/Decision.ts"
import * as Reply from "../../../../../src/services/machine/encoding/Reply.ts"
import { holderOf } from "../../../../layers/kv/rights/limited.ts"
import { all, get, itemsOf, make, put } from "../../../../layers/kv/store/coordinated.ts"

const partOf = Effect.fnUntraced(function*(...transactions: ReadonlyArray<Txn.Operation<unknown>>) {
  const part = new StorePart()
  for (const transaction of transactions) part.include(yield* toStorePart(transaction))
  return part.command() ?? assert.fail("no command")
})

const puts = (count: number) => Txn.all(...Array.from({ length: count }, (_, i) => Txn.put(`k${i}`, "")))

const requiring = (...conditions: ReadonlyArray<Txn.Condition>) => Txn.if(...conditions).then(Txn.put("shop/a", ""))

const storeAt = (level: number) => {
  const server = make({ level })
  let index = 1000
  const apply = (command: Uint8Array) =>
    applyPart(
      (committed) => Effect.map(server.machine.apply([committed]), ([reply = Reply.unreadable]) => reply),
      { index: ++index, term: 1, command }
    )
  const keys = Effect.map(server.read(get(all)), itemsOf)
  return { ...server, apply, keys, check: (part: Uint8Array) => precheck(server.machine.query, part) }
}

const errorOf = (reply: Uint8Array | undefined) => Effect.flip(storeRefusal(reply ?? assert.fail("it was not refused")))

describe("applyPart", () => {
  it.effect("applies 10,000 operations at level 4, and names the limit for more", () =>
    Effect.gen(function*() {
      const { apply, keys } = storeAt(4)
      const error = yield* errorOf(yield* apply(yield* partOf(puts(10_001))))
      assert.include(error.message, "at most 10000 conditions and operations")
      assert.isEmpty(yield* keys)
      assert.isUndefined(yield* apply(yield* partOf(puts(10_000))))
      assert.lengthOf(yield* keys, 10_000)
    }))

  it.effect("names the limit also for a part that is too long to be read", () =>
    Effect.gen(function*() {
      const part = new StorePart()
      const some = yield* toStorePart(puts(1000))
      for (let i = 0; i < 101; i++) part.include(some)
      const error = yield* errorOf(yield* storeAt(4).apply(part.command() ?? assert.fail("no command")))
      assert.include(error.message, "at most 10000 conditions and operations")
    }))

  it.effect("lets a part change a key twice at level 4, and takes all back after a failure", () =>
    Effect.gen(function*() {
      const { apply, keys } = storeAt(4)
      const twice = Txn.all(Txn.put("a", "1"), Txn.put("a", "2"))
      assert.isDefined(yield* apply(yield* partOf(twice, Txn.all(Txn.put("b", "", { lease: 7 })))))
      assert.isEmpty(yield* keys)
      assert.isUndefined(yield* apply(yield* partOf(twice)))
      assert.deepEqual(yield* keys, ["a=2"])
    }))

  it.effect("gets the replies of an ordinary transaction below level 4, whose limits stay", () =>
    Effect.gen(function*() {
      for (const transaction of [puts(129), Txn.all(Txn.put("a", "1"), Txn.put("a", "2"))]) {
        const part = yield* partOf(transaction)
        const ordinary = yield* storeAt(4).target.propose(part)
        assert.match((yield* errorOf(ordinary)).message, /at most 128 operations|twice/)
        assert.deepEqual(yield* storeAt(3).apply(part), ordinary)
      }
    }))

  it.effect("refuses a command that is no write", () =>
    Effect.gen(function*() {
      assert.deepEqual(yield* storeAt(4).apply(Uint8Array.of(2, 3, 1)), Reply.unreadable)
    }))
})

describe("precheck", () => {
  it.effect("returns the reply of applyPart if a condition is false, however many there are", () =>
    Effect.gen(function*() {
      const { apply, check, run } = storeAt(4)
      yield* run(put("open", ""))
      const others = Array.from({ length: 500 }, (_, i) => Txn.isMissing(`k${i}`))
      const part = yield* partOf(requiring(...others, Txn.isMissing("open")))
      const reply = yield* check(part)
      assert.propertyVal(yield* errorOf(reply), "reason", "Condition")
      assert.deepEqual(reply, yield* apply(part))
    }))

  it.effect("returns nothing for true, nested or no conditions, and changes nothing", () =>
    Effect.gen(function*() {
      const { check, keys } = storeAt(4)
      for (const one of [requiring(Txn.isMissing("open")), Txn.all(requiring(Txn.exists("open"))), puts(1)]) {
        assert.isUndefined(yield* check(yield* partOf(one)))
      }
      assert.isEmpty(yield* keys)
    }))

  it.effect("returns nothing if it can't tell", () =>
    Effect.gen(function*() {
      const closed = requiring(Txn.exists("open"))
      assert.isUndefined(yield* storeAt(0).check(yield* partOf(closed)))
      assert.isUndefined(yield* storeAt(4).check(Uint8Array.of(9, 9)))
      assert.isUndefined(yield* storeAt(4).check(yield* partOf(closed, puts(10_000))))
    }))

  it.effect("sees the keys that a limited token only reads, and says nothing beside a foreign lease", () =>
    Effect.gen(function*() {
      const { apply, check, execute, run } = storeAt(4)
      const { rights = [] } = holderOf("shop", "shop/", "read:bank/")
      const scoped = (condition: Txn.Condition, lease: number) =>
        Effect.map(partOf(requiring(condition), Txn.all(Txn.put("shop/b", "", { lease }))), (part) => {
          const permitted = permit(queues, "command", part, { name: "shop", rights }, "write")
          return permitted instanceof Uint8Array && permitted !== part ? permitted : assert.fail("it has no scope")
        })
      const own = 71
      const foreign = 72
      for (const lease of [own, foreign]) yield* execute({ _tag: "GrantLease", ttlMs: 1000, lease })
      yield* run(put("shop/held", "", { lease: own }))
      yield* run(put("bank/open", "", { lease: foreign }))
      assert.isUndefined(yield* check(yield* scoped(Txn.exists("bank/open"), own)))
      const refused = yield* check(yield* scoped(Txn.isMissing("bank/open"), own))
      assert.propertyVal(yield* errorOf(refused), "reason", "Condition")
      const denied = yield* scoped(Txn.isMissing("bank/open"), foreign)
      assert.isUndefined(yield* check(denied))
      assert.deepEqual(yield* apply(denied), Reply.denied)
    }))
})
