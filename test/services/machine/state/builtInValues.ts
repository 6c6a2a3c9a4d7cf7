/** Generates values of a schema, and adds the awkward ones that Effect's generators avoid. */
import * as Arbitrary from "effect/Arbitrary"
import * as BigDecimal from "effect/BigDecimal"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { AnySchema } from "../generatedStates.ts"

export const timeAt = (ms: number): DateTime.Utc => DateTime.mapEpochMillis(DateTime.makeUnsafe(0), () => ms)

const numbers = [1, 1000 / 3, -0.5, 1e-6, NaN, Infinity, -Infinity, 8.64e15, -8.64e15, 2 ** 53, Number.MAX_VALUE]

export const times = numbers.map(timeAt)

const zones = [DateTime.zoneMakeOffset(-1), DateTime.zoneMakeNamedUnsafe("Asia/Kolkata")]

const awkward: ReadonlyArray<unknown> = [
  [-0, 5e-324, 10n ** 400n, "", "\ud83d", "\ufeffa", "\0", "__proto__", null, undefined, Symbol.for("")],
  [new Date(8.64e15), new Date(NaN), new Uint8Array(4).subarray(1, 3), new URL("a:%ff"), /\ud83d/dsy],
  [BigDecimal.make(100n, 2), Duration.nanos(10n ** 400n), new TypeError("a")],
  numbers,
  numbers.map(Duration.millis),
  numbers.map(DateTime.zoneMakeOffset),
  times,
  zones.flatMap((zone) => times.map((time) => DateTime.setZone(time, zone)))
].flat()

const addresses = [
  ["0.0.0.0", "10.0.0.1", "127.0.0.1", "224.0.0.1", "255.255.255.255", "10.0.0.0/8", "10.0.0.1:65535"],
  ["::", "fe80::1", "fe80::1%2", "fd00::1", "::ffff:10.0.0.1", "fd00::/8", "[fe80::1%2]:1", "example.org"],
  ["ff:ff:ff:ff:ff:ff", "00:00:00:00:00:01", "/a b"]
].flat()

const name = "example.org"
const periods = { refresh: 0, retry: 1, expire: 2, minimum: 3 }

const records = [
  { _tag: "A", address: "10.0.0.1" },
  { _tag: "AAAA", address: "::1" },
  { _tag: "CNAME", target: name },
  { _tag: "MX", exchange: name, priority: 65_535 },
  { _tag: "NAPTR", order: 0, preference: 1, flags: "", service: "", regexp: "", replacement: name },
  { _tag: "NS", host: name },
  { _tag: "SOA", primary: name, admin: name, serial: 2 ** 32 - 1, ...periods },
  { _tag: "SRV", target: name, port: 0, priority: 0, weight: 0 }
]

const generated = (schema: AnySchema, seed: number): ReadonlyArray<unknown> => {
  try {
    return Effect.runSync(Arbitrary.sampleEffect(Arbitrary.schema(schema), { count: 20, maxDiscards: 200, seed }))
  } catch {
    // Effect has no generators for addresses and most DNS records.
    const decode = Schema.decodeUnknownOption(Schema.toCodecJson(schema))
    return [...addresses, ...records].flatMap((json) => Option.toArray(decode(json)))
  }
}

const isRecord = (schema: AnySchema): boolean => Schema.is(schema)({}) && !Schema.is(schema)({ a: 1n })

/** Leaves out the instances that a record would take for plain objects. */
export const valuesOf = (schema: AnySchema, seed: number): ReadonlyArray<unknown> => [
  ...generated(schema, seed),
  ...isRecord(schema) ? [] : awkward.filter(Schema.is(schema))
]
