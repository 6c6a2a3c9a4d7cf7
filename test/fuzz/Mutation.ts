/**
 * Changes to bytes, described as data, so that a list of them shrinks to the few that matter.
 * Positions are taken modulo the length, so they fit input of any length.
 */
import * as Schema from "effect/Schema"

export const whole = (minimum: number, maximum: number) => Schema.Int.check(Schema.isBetween({ minimum, maximum }))

const Place = whole(0, 1 << 20)

/**
 * Values for lengths, counts, terms and indexes: the limits of their ranges and values beyond them.
 */
export const oddNumbers = [
  0,
  1,
  2,
  7,
  8,
  127,
  128,
  255,
  256,
  2 ** 15 - 1,
  2 ** 16 - 1,
  2 ** 24,
  2 ** 31 - 1,
  2 ** 31,
  2 ** 32 - 2,
  2 ** 32 - 1,
  2 ** 32,
  2 ** 48 - 1,
  2 ** 53 - 1
] as const

/** The same numbers, and others that are not valid integers. */
export const oddDoubles = [
  ...oddNumbers,
  -1,
  -0,
  0.5,
  2 ** 48,
  2 ** 53,
  2 ** 64,
  1e300,
  Number.NaN,
  Number.POSITIVE_INFINITY,
  Number.NEGATIVE_INFINITY
] as const

export const Mutation = Schema.Union([
  Schema.TaggedStruct("Flip", { at: Place, bit: whole(0, 7) }),
  Schema.TaggedStruct("Set", { at: Place, byte: whole(0, 255) }),
  Schema.TaggedStruct("Truncate", { at: Place }),
  Schema.TaggedStruct("Behead", { at: Place }),
  Schema.TaggedStruct("Cut", { at: Place, bytes: whole(1, 64) }),
  Schema.TaggedStruct("Insert", { at: Place, junk: Schema.Array(whole(0, 255)).check(Schema.isMaxLength(24)) }),
  Schema.TaggedStruct("Zero", { at: Place, bytes: whole(1, 4096) }),
  /** Copies a piece to the same place or elsewhere. */
  Schema.TaggedStruct("Repeat", { at: Place, bytes: whole(1, 512), to: Place }),
  /** Exchanges two pieces. */
  Schema.TaggedStruct("Swap", { at: Place, bytes: whole(1, 64), with: Place }),
  /** Writes an odd number of one to eight bytes, such as a length or a count. */
  Schema.TaggedStruct("Number", {
    at: Place,
    width: Schema.Literals([1, 2, 4, 6, 8]),
    odd: whole(0, oddNumbers.length - 1)
  }),
  Schema.TaggedStruct("Double", { at: Place, odd: whole(0, oddDoubles.length - 1) }),
  /** Adds a little to a byte, which gives lengths and counts that are nearly right. */
  Schema.TaggedStruct("Add", { at: Place, by: whole(-2, 2) }),
  /** Continues with the end of another valid input. */
  Schema.TaggedStruct("Splice", { at: Place, from: Place }),
  /** Replaces everything with junk. */
  Schema.TaggedStruct("Junk", { junk: Schema.Array(whole(0, 255)).check(Schema.isMaxLength(64)) })
])
export type Mutation = typeof Mutation.Type

/** Up to five mutations. The list may be empty, because unchanged input must be accepted. */
export const Mutations = Schema.Array(Mutation).check(Schema.isMaxLength(5))

/**
 * Mutations that apply to about one input in eight. For parts that must mostly stay intact, so that
 * the rest of the input is reached.
 */
export const Rarely = Schema.Array(Schema.Struct({ isWanted: whole(0, 3), mutations: Mutations })).check(
  Schema.isMaxLength(1)
)

export const rarely = (all: typeof Rarely.Type): ReadonlyArray<Mutation> =>
  all.flatMap(({ isWanted, mutations }) => isWanted === 3 ? mutations : [])

const numberBytes = (width: number, value: number): Buffer => {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)))
  return bytes.subarray(8 - width)
}

const doubleBytes = (value: number): Buffer => {
  const bytes = Buffer.alloc(8)
  bytes.writeDoubleBE(value)
  return bytes
}

const overwritten = (bytes: Buffer, at: number, piece: Uint8Array): Buffer => {
  bytes.set(piece.subarray(0, bytes.length - at), at)
  return bytes
}

const swapped = (bytes: Buffer, a: number, b: number, count: number): Buffer => {
  const first = Math.min(a, b)
  const second = Math.max(a, b)
  const length = Math.min(count, second - first, bytes.length - second)
  const piece = Buffer.from(bytes.subarray(first, first + length))
  bytes.copy(bytes, first, second, second + length)
  return overwritten(bytes, second, piece)
}

const changed = (bytes: Buffer, mutation: Mutation, donor: Uint8Array): Uint8Array => {
  const place = (at: number): number => bytes.length === 0 ? 0 : at % bytes.length
  switch (mutation._tag) {
    case "Flip": {
      const at = place(mutation.at)
      return overwritten(bytes, at, Uint8Array.of((bytes[at] ?? 0) ^ (1 << mutation.bit)))
    }
    case "Set":
      return overwritten(bytes, place(mutation.at), Uint8Array.of(mutation.byte))
    case "Add": {
      const at = place(mutation.at)
      return overwritten(bytes, at, Uint8Array.of((bytes[at] ?? 0) + mutation.by))
    }
    case "Truncate":
      return bytes.subarray(0, place(mutation.at))
    case "Behead":
      return bytes.subarray(place(mutation.at))
    case "Cut":
      return Buffer.concat([bytes.subarray(0, place(mutation.at)), bytes.subarray(place(mutation.at) + mutation.bytes)])
    case "Insert": {
      const at = place(mutation.at)
      return Buffer.concat([bytes.subarray(0, at), Buffer.from(mutation.junk), bytes.subarray(at)])
    }
    case "Zero":
      return overwritten(bytes, place(mutation.at), Buffer.alloc(mutation.bytes))
    case "Repeat": {
      const from = place(mutation.at)
      const to = place(mutation.to)
      return Buffer.concat([bytes.subarray(0, to), bytes.subarray(from, from + mutation.bytes), bytes.subarray(to)])
    }
    case "Swap":
      return swapped(bytes, place(mutation.at), place(mutation.with), mutation.bytes)
    case "Number":
      return overwritten(bytes, place(mutation.at), numberBytes(mutation.width, oddNumbers[mutation.odd] ?? 0))
    case "Double":
      return overwritten(bytes, place(mutation.at), doubleBytes(oddDoubles[mutation.odd] ?? 0))
    case "Splice": {
      const from = donor.length === 0 ? 0 : mutation.from % donor.length
      return Buffer.concat([bytes.subarray(0, place(mutation.at)), donor.subarray(from)])
    }
    case "Junk":
      return Buffer.from(mutation.junk)
    default:
      return mutation satisfies never
  }
}

/** Returns a changed copy of `bytes`; `donor` is another valid input of the same kind. */
export const mutate = (bytes: Uint8Array, mutations: ReadonlyArray<Mutation>, donor: Uint8Array): Buffer => {
  return mutations.reduce((copy, mutation) => Buffer.from(changed(copy, mutation, donor)), Buffer.from(bytes))
}
