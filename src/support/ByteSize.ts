/** Parses the byte sizes in settings, which may have a unit. */

/** A number of bytes, or text with a unit, such as `"64MiB"` or `"1.5GB"`. */
export type ByteSize = number | string

/** Describes valid sizes, for error messages. */
export const expected = "a whole number of bytes, or a size with kB, MB, GB, TB, KiB, MiB, GiB or TiB, such as 64MiB"

/** Returns the bytes of a size, rounded down, or `undefined` if the text is no size. */
export const parse = (text: string): number | undefined => {
  const [, whole, fraction = "", letter, binary] = /^(\d+)(?:\.(\d+))? ?(?:([kKMGT])(i)?B|B)?$/.exec(text) ?? []
  if (whole === undefined) return undefined
  const power = letter === undefined ? 0 : 1 + "KMGT".indexOf(letter.toUpperCase())
  const unit = BigInt((binary === undefined ? 1000 : 1024) ** power)
  // Floating point would make 4.1MB one byte too small.
  const bytes = Number(BigInt(whole + fraction) * unit / 10n ** BigInt(fraction.length))
  return Number.isSafeInteger(bytes) ? bytes : undefined
}

/** Like `parse`, but refuses a fraction without a unit, because the unit was probably forgotten. */
export const parseSetting = (text: string): number | undefined => /\.\d+$/.test(text) ? undefined : parse(text)

/** Converts text that is a size. Returns any other value as it is, for the caller's own checks. */
export const normalized = <A>(value: A): A | number => typeof value === "string" ? parseSetting(value) ?? value : value

/** Returns the bytes of the option `name`. Throws a `RangeError` for text that is no size. */
export const ofOption = (name: string, size: ByteSize | undefined): number | undefined => {
  const bytes = normalized(size)
  if (typeof bytes !== "string") return bytes
  throw new RangeError(`${name}: expected ${expected}, but it is ${JSON.stringify(size)}`)
}

/** Options whose sizes may have units. The name of every size contains "Bytes". */
export type WithUnits<O> = { readonly [K in keyof O]: K extends `${string}Bytes${string}` ? O[K] | string : O[K] }

/** Applies `normalized` to all sizes among `options`. */
export const allNormalized = <O extends object>(options: WithUnits<O>): O =>
  Object.fromEntries(
    Object.entries(options).map(([name, value]) => [name, name.includes("Bytes") ? normalized(value) : value])
  ) as O
