import { assert, describe, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { beforePreciseValues } from "../../../../src/services/machine/legacy/EarlierEncodings.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import { Times, withTimes } from "../../../fixtures/times.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import { timeAt } from "./builtInValues.ts"

const { decode, encode } = StateContent.make(Schema.Union([Schema.DateTimeUtc, Schema.DateTimeZoned]))

const zonedAt = (ms: number): DateTime.Zoned => DateTime.setZoneOffset(timeAt(ms), 0)

describe("irregular times", () => {
  it("get the new format only beyond the range that earlier versions read", () => {
    const edges = [
      [timeAt, 8.64e15],
      [timeAt, -8.64e15],
      [zonedAt, 8.64e15 - 50.4e6],
      [zonedAt, 43.2e6 - 8.64e15]
    ] as const
    for (const [make, edge] of edges) {
      for (const [ms, mark] of [[edge, "tree 1"], [edge + Math.sign(edge), "tree 4"]] as const) {
        const bytes = encode(make(ms), beforePreciseValues.snapshot)
        assert.strictEqual(Buffer.from(bytes).toString("latin1", 1, 7), mark)
        assert.strictEqual(decode(bytes).epochMilliseconds, ms)
      }
    }
  })

  it("have sorted bytes that tell fractions apart", () => {
    assert.notDeepEqual(encode(timeAt(0.25), StateEncoding.sorted), encode(timeAt(0.5), StateEncoding.sorted))
  })

  it.live("are read from times-4", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/times-4")))
      const server = yield* Effect.acquireRelease(start(directory, withTimes), ({ stop }) => stop)
      assert.deepStrictEqual(yield* Times.on(yield* clientOf(() => server), "times").read(), [0.5, 0.5, 0.5])
    }).pipe(Effect.scoped, quietly))
})
