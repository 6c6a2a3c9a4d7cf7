import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { LogIndex, Term } from "../../../../src/domain/Entry.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"

const mapOf = (...keys: ReadonlyArray<SortedMap.Key>) => SortedMap.fromIterable(keys.map((key) => [key, null] as const))
const count = (map: SortedMap.SortedMap<SortedMap.Key, null>, options: unknown): number =>
  SortedMap.range(map, options as never).length

const bySeller = mapOf(["ann", 1], ["ann", 2], ["bob", 3])

it.each([
  [{ prefix: "ann" }, "prefix of SortedMap.range has another type"],
  [{ max: "bob" }, "max of SortedMap.range has another type"],
  [{ min: [1] }, "min of SortedMap.range has another type"],
  [{ after: ["ann", "1"] }, "after of SortedMap.range has another type"],
  [{ limit: null }, "must be a number"],
  [{ limit: NaN }, "must be a number"],
  [{ reverse: "false" }, "must be true or false"],
  [{ offset: 1 }, "offset of SortedMap.range doesn't exist"],
  [10, "must be an object"]
])("a range refuses the options %j", (options, message) => {
  assert.throws(() => count(bySeller, options), TypeError, message)
})

it("a range refuses a cursor whose date has become text in JSON", () => {
  assert.throws(() => count(mapOf([new Date(5), 1]), { after: [new Date(5).toJSON(), 1] }), TypeError)
})

it("a range accepts undefined options, any bound on an empty map, and each type that a mixed map has", () => {
  assert.strictEqual(count(bySeller, { limit: undefined, offset: undefined }), 3)
  assert.strictEqual(count(mapOf(), { prefix: "ann" }), 0)
  for (const min of [5, ""]) assert.strictEqual(count(mapOf(1, "a"), { min }), 1)
  assert.strictEqual(count(mapOf(["id", 1], ["title", "a"]), { prefix: ["name", "a"] }), 0)
})

const wrongCount = (): number => count(bySeller, { prefix: "ann" })

const counter = (version: number) =>
  StateMachine.reducer({ version, command: Schema.Int, state: Schema.Int, initial: 1, apply: wrongCount })

it.effect.each([[firstLevel.checkedRanges - 1, false], [firstLevel.checkedRanges, true]] as const)(
  "at level %i, a wrong range fails a command and a conversion: %s",
  ([level, fails]) =>
    Effect.gen(function*() {
      const { apply, nodeHooks } = yield* StateMachine.StateMachine
      nodeHooks?.onTitanLevel?.(level, 1 as LogIndex)
      const command = StateMachine.codec(Schema.Int).encode(1)
      const replies = yield* apply([{ index: 2 as LogIndex, term: 1 as Term, command }])
      assert.deepStrictEqual(replies.map(Reply.isFailure), [fails])
      const trial = yield* nodeHooks?.versions?.tryNext ?? Effect.die("the machine has no versions")
      assert.strictEqual(trial._tag, fails ? "Failed" : "Converted")
      assert.throws(wrongCount, TypeError)
    }).pipe(Effect.provide(StateMachine.upgrade(counter(1), counter(2), { state: wrongCount }).layer))
)
