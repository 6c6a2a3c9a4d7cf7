/** Refuses a version of Effect whose SchemaBinary would misread stored logs. */
import * as BigDecimal from "effect/BigDecimal"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { memoize } from "effect/Function"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Version from "effect/Version"
import { refused } from "../../machine/compatibility/StateRestoring.ts"
import { hashOf } from "../../machine/encoding/SchemaLayout.ts"
import { effectCodec } from "../../machine/encoding/ValueCodec.ts"
import type { StorageError } from "../../Storage.ts"

const samples = (): ReadonlyArray<readonly [Schema.Codec<unknown, unknown>, unknown]> => {
  const fields = {
    count: Schema.Int,
    price: Schema.Number,
    isOpen: Schema.Boolean,
    text: Schema.optional(Schema.String)
  }
  const Row = Schema.TaggedStruct("Row", fields)
  const row = { _tag: "Row", count: -300, price: 0.25, isOpen: true, text: "é😀" }
  const timeZone = DateTime.zoneMakeOffset(3_600_000)
  return [
    [Row, row],
    [Schema.Array(Row), [row, row, { ...row, text: undefined }]],
    [Schema.Array(Schema.Union([Row, Schema.Number, Schema.Literals(["a", "b"]), Schema.Null])), [
      row,
      1 / 3,
      "b",
      null
    ]],
    [Schema.Record(Schema.String, Schema.Array(Schema.Number)), { a: [1, 2 ** 48], b: [-0.5] }],
    [Schema.ReadonlyMap(Schema.BigInt, Schema.Uint8Array), new Map([[-(2n ** 70n), Uint8Array.of(0, 255)]])],
    [Schema.Result(Schema.Option(Schema.Date), Schema.String), Result.succeed(Option.some(new Date(-1)))],
    [Schema.DateTimeUtc, DateTime.makeUnsafe(2 ** 41)],
    [Schema.DateTimeZoned, DateTime.makeZonedUnsafe(1, { timeZone })],
    [Schema.Duration, Duration.millis(1500)],
    [Schema.BigDecimal, BigDecimal.make(-125n, 2)],
    [Schema.Unknown, { a: [1, null] }]
  ]
}

/** The hash of the samples' bytes under Effect 4.1.0. It must never change. */
const releasedHash = 878_607_572

const isReleased = memoize((codecOf: typeof effectCodec): boolean => {
  try {
    const all = samples()
    const { decode, encode } = codecOf<unknown>(Schema.Tuple(all.map(([schema]) => schema)))
    const bytes = encode(all.map(([, value]) => value))
    return [bytes, encode(decode(bytes))].every((one) => hashOf([...one]) === releasedHash)
  } catch {
    return false
  }
})

export const check = (codecOf: typeof effectCodec = effectCodec): Effect.Effect<void, StorageError> =>
  isReleased(codecOf) ? Effect.void : Effect.fail(refused(
    `Effect ${Version.getCurrentVersion()} has another binary format (SchemaBinary) than Titan's logs and servers`,
    "Install the version of effect that ran here last, or 4.2.1, or a later version of titan-raft"
  ))
