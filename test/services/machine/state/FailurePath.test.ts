import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import { make } from "../../../../src/services/machine/state/StateContent.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as Table from "../../../../src/services/Table.ts"

const cycle: Record<string, unknown> = {}
cycle["next"] = cycle

const Node = Schema.Struct({ next: Schema.suspend((): Schema.Codec<unknown> => Node) })

const cases: ReadonlyArray<readonly [string, Schema.Codec<unknown, unknown>, unknown, string]> = [
  ["a function", Schema.Array(Schema.Int), [1, Math.round], "[1]"],
  ["a symbol", Schema.ReadonlyMap(Schema.String, Schema.Int), new Map([["a", Symbol("local")]]), `["a"]`],
  ["an instance", SortedMap.schema(Schema.Int, Schema.Int), SortedMap.fromIterable([[7, new WeakMap()]]), "[7]"],
  ["a row of a Table", Table.schema(Schema.Int, Schema.Int), Table.make([7, new WeakMap()]), "[7]"],
  ["a cycle under Schema.Unknown", Schema.Unknown, [cycle], `[0]["next"]`],
  ["a cycle under a recursive schema", Node, cycle, `["next"]`]
]

for (const [name, schema, value, path] of cases) {
  it.effect(`a failed snapshot names the place of ${name}, and ignores an earlier unfit value`, () =>
    Effect.gen(function*() {
      const found: Array<string | undefined> = []
      const content = make(Schema.Struct({ cents: Schema.Int, value: schema })).write(
        { cents: 4.5, value },
        latestEncodings.snapshot,
        (unfit) => Effect.sync(() => found.push(unfit?.problem.split("; ").at(-1)))
      )
      yield* Effect.exit(Stream.runDrain(content))
      assert.deepStrictEqual(found, [`the value is at ["value"]${path}`])
    }))
}
