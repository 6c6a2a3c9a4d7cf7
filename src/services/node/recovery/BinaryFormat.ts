/**
 * Refuses a version of Effect that would misread stored logs, or would iterate over a `HashMap` or
 * `HashSet` in another order.
 */
import * as BigDecimal from "effect/BigDecimal"
import * as Cause from "effect/Cause"
import * as Chunk from "effect/Chunk"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { memoize } from "effect/Function"
import * as Hash from "effect/Hash"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Version from "effect/Version"
import { refused } from "../../machine/compatibility/StateRestoring.ts"
import { hashOf } from "../../machine/encoding/SchemaLayout.ts"
import { effectCodec } from "../../machine/encoding/ValueCodec.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Service } from "../../machine/interface/MachineService.ts"
import { hasCollection } from "../../machine/state/UnstableKeys.ts"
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

/**
 * The hash of the samples' bytes under Effect 4.1.0. Never update it: if a new Effect gives another
 * hash, it would misread the logs that users have stored.
 */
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

const advice = "Install the version of effect that ran here last, or 4.2.3, or a later version of titan-raft"

export const check = (codecOf: typeof effectCodec = effectCodec): Effect.Effect<void, StorageError> =>
  isReleased(codecOf) ? Effect.void : Effect.fail(refused(
    `Effect ${Version.getCurrentVersion()} has another binary format (SchemaBinary) than Titan's logs and servers`,
    advice
  ))

/** Returns a key of each common type whose hash is the same in all processes. */
const keys = (): ReadonlyArray<unknown> => {
  const primitives = ["", "order-1", "é😀", 0, -7, 2 ** 48, 0.1, NaN, -(2n ** 70n), true, null, undefined]
  const wrappers = [Option.none(), Result.fail(1), Exit.succeed(1), Cause.fail(1), Chunk.make(1, 2), Redacted.make("a")]
  const others = [new Set([1, 2]), HashMap.make([1, 2]), HashSet.make(1, 2), Duration.nanos(1n), /a/u]
  return [...samples().map(([, value]) => value), ...primitives, ...wrappers, ...others]
}

/**
 * Returns the order in which a sample map and set list their items. The map also shrinks and grows
 * again, and some keys have equal hashes, because removals and hash collisions can affect the
 * order.
 */
const orders = (): ReadonlyArray<number> => {
  const all = Array.from({ length: 120 }, (_, n) => ({ n, [Hash.symbol]: () => Math.imul(n % 100, 0x9e37_79b1) }))
  const gone = all.filter(({ n }) => n % 3 > 0)
  const map = HashMap.fromIterable(all.map((key) => [key, key.n]))
  const smaller = gone.reduce((left, key) => HashMap.remove(left, key), map)
  const again = gone.reduce((grown, key) => HashMap.set(grown, key, key.n), smaller)
  const inSet = Array.from(HashSet.fromIterable(all), ({ n }) => n)
  return [...[map, smaller, again].flatMap((one) => HashMap.toValues(one)), ...inSet]
}

/**
 * The hash of `keys` and `orders` under Effect 4.1.0. Never update it: if a new Effect gives
 * another hash, handlers would see their collections in another order.
 */
const releasedOrder = 2_333_288_355

const hasReleasedOrder = memoize((hash: (key: unknown) => number): boolean =>
  hashOf([...keys().map((key) => hash(key)), ...orders()]) === releasedOrder
)

/**
 * Refuses an Effect under which a `HashMap` or `HashSet` has another order. A handler that iterates
 * over one would compute another state, and the hashes by which servers compare their states depend
 * on the order too.
 */
export const checkHashes = (
  machine: Service,
  hash: (key: unknown) => number = Hash.hash
): Effect.Effect<void, StorageError> => {
  const versions = hostedBy(machine).all.flatMap((one) => one.machine.nodeHooks?.versionSchemas?.all ?? [])
  if (versions.length === 0 || hasReleasedOrder(hash)) return Effect.void
  const problem = `Effect ${Version.getCurrentVersion()} orders a HashMap or HashSet differently than earlier versions`
  const isStored = versions.some(({ schemas: { command, result, state } }) =>
    [command, result, state].some((schema) => schema !== undefined && hasCollection(schema))
  )
  return isStored
    ? Effect.fail(refused(`${problem}, so this server would compute other states than the others`, advice))
    : Effect.logWarning(`${problem}. No handler may depend on that order`)
}
