/**
 * Finds the numbers in a request that would stall a server. SchemaBinary's time for a bigint grows
 * with the square of its length: 20 s for 400 kB. A decimal such as `1e300000` is short, but adding
 * 1 to it gives 300,001 digits. Only new requests are checked, never the commands of a log.
 */
import * as BigDecimal from "effect/BigDecimal"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import { allParts, findRepresentation } from "./SchemaLayout.ts"
import { type Codec, codec, findWithin, lenientCodec } from "./ValueCodec.ts"

const isDecimal = (ast: SchemaAST.AST): boolean => findRepresentation(ast)?.id === "effect/schema/BigDecimal"

const holdsBigInt = (ast: SchemaAST.AST): boolean =>
  ast._tag === "BigInt" || /^effect\/schema\/(BigDecimal|ByteSize|Duration)$/.test(findRepresentation(ast)?.id ?? "")

export const areIn = (ast: SchemaAST.AST): boolean => allParts(ast).some(holdsBigInt)

export const problemOf = (digitsMax: number): string =>
  `has a number of more than ${digitsMax} digits, counting the zeros of an exponent; send a shorter one`

const isBeyond = (value: bigint, limit: bigint): boolean => value >= limit || (value < 0n && -value >= limit)

/** Returns a test for numbers with too many digits when they are written without an exponent. */
const exceeding = (digitsMax: number): (root: unknown) => boolean => {
  const bound = 10n ** BigInt(digitsMax)
  const isLong = (value: unknown): boolean => {
    if (typeof value === "bigint") return isBeyond(value, bound)
    if (Redacted.isRedacted(value)) return findWithin(Redacted.value(value), isLong) !== undefined
    if (!BigDecimal.isBigDecimal(value)) return false
    return Math.abs(value.scale) > digitsMax
      || (value.scale < 0 && isBeyond(value.value, 10n ** BigInt(digitsMax + value.scale)))
  }
  return (root) => findWithin(root, isLong) !== undefined
}

/**
 * In an encoded bigint, every byte but the last has at least this value. But the same is true of
 * every byte of Chinese text in UTF-8, so a long run of such bytes need not be a bigint.
 */
const high = 0x80

/**
 * Returns a copy of a request in which huge bigints are cut short, so that it is quick to decode.
 * Returns `undefined` if the bytes can't hold a huge bigint.
 *
 * The copy has a few ASCII letters in each long run of bytes that are at least `high`. If the run
 * was text or a byte array, it still decodes as one. If it was a bigint, the number ends at the
 * first letter. The last `step` bytes of a run are unchanged, because they may belong to what
 * follows the text: a valid number, or the length of the next value.
 */
const interrupted = (bytes: Uint8Array, step: number): Uint8Array | undefined => {
  let copy: Uint8Array | undefined
  let start = 0
  for (let at = 0; at < bytes.length; at++) {
    if ((bytes[at] ?? 0) < high) start = at + 1
    else if (at - start > 2 * step) {
      // Find the boundaries of a UTF-8 character (at most four bytes), so that a whole one is
      // replaced and text stays valid.
      const endOf = (from: number): number =>
        [0, 1, 2].map((i) => from + i).find((i) => (bytes[i] ?? 0) >= 0xc0) ?? from + 3
      const first = endOf(start + step)
      start = endOf(first + 1)
      copy ??= new Uint8Array(bytes)
      copy.fill(0x41, first, start)
    }
  }
  return copy
}

export interface Limit {
  /** Returns the reason why a client must not send the value, if there is one. */
  readonly ofValue: (value: unknown) => string | undefined
  /** The same check for a server. Call it before decoding, since decoding is what would stall. */
  readonly ofBytes: (bytes: Uint8Array) => string | undefined
  /** The part of `ofBytes` that passes bytes of another format, which a wrapper may convert. */
  readonly ofAnyBytes?: (bytes: Uint8Array) => string | undefined
}

/**
 * Returns the checks that refuse numbers with more than `digitsMax` digits. Returns `undefined` for
 * a schema without bigints and decimals, whose requests need no check.
 */
export const limitOf = <T>(
  schema: Schema.Codec<T, unknown>,
  decode: Codec<T>["decode"],
  digitsMax: number
): Limit | undefined => {
  if (!areIn(schema.ast)) return undefined
  const hasDecimals = allParts(schema.ast).some(isDecimal)
  const isLong = exceeding(digitsMax)
  const problem = problemOf(digitsMax)
  let unchecked: Codec<unknown> | undefined
  const decodeCopy = (copy: Uint8Array): unknown => {
    const encoded = Schema.toEncoded(schema)
    return (unchecked ??= lenientCodec(codec(encoded), encoded, () => true)).decode(copy)
  }
  return {
    ofValue: (value) => isLong(value) ? problem : undefined,
    ofBytes: (bytes) => {
      // A byte holds fewer than three digits, so a short request can't have a bigint that is too
      // long.
      if (!hasDecimals && 3 * bytes.length < digitsMax) return undefined
      const copy = interrupted(bytes, digitsMax / 2)
      const trial = copy && Result.try(() => isLong(decodeCopy(copy)))
      if (trial?._tag === "Failure") return `does not fit the server's schema, or ${problem}`
      // Bytes that don't decode pass here, because the ordinary check of the schema refuses them.
      return trial?.success || Result.getOrUndefined(Result.try(() => isLong(decode(bytes)))) ? problem : undefined
    }
  }
}
