/**
 * Describes SchemaBinary's fixed widths, such as `int32`. Such a number has other bytes than one
 * with the same checks but no width.
 *
 * Titan 0.7.0 recorded no widths in its layouts (`SchemaLayout.ts`). But each width comes with a
 * check of its range, which that release did record. So only a layout with such a check is in
 * doubt, and later releases mark those layouts with `hasWidths`.
 */
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"

/** The names of the schemas in SchemaBinary. */
export const Width = Schema.Literals(["int32", "uint32", "int64", "uint64"])

export type Width = typeof Width.Type

const byAnnotation: Readonly<Record<string, Readonly<Record<string, Width>>>> = {
  Number: { i32: "int32", u32: "uint32" },
  BigInt: { i64: "int64", u64: "uint64" }
}

/** Returns the width with which SchemaBinary writes a number or bigint, if that width is fixed. */
export const of = ({ _tag, checks }: SchemaAST.AST): Width | undefined => {
  const kinds = (checks ?? []).map(({ annotations }) => annotations?.["~effect/encoding/SchemaBinary/fixedWidth"])
  return byAnnotation[_tag]?.[String(kinds.find((kind) => kind !== undefined))]
}

/** The check of each width, as a layout lists it. */
const ranges: Readonly<Record<Width, string>> = {
  int32: `isBetween({"minimum":-2147483648,"maximum":2147483647})`,
  uint32: `isBetween({"minimum":0,"maximum":4294967295})`,
  int64: `isBetweenBigInt({"minimum":"-9223372036854775808","maximum":"9223372036854775807"})`,
  uint64: `isBetweenBigInt({"minimum":"0","maximum":"18446744073709551615"})`
}

interface Layout {
  readonly checks: ReadonlyArray<string>
  readonly hasWidths?: boolean
}

export const hasRange = ({ checks }: Layout): boolean => Object.values(ranges).some((range) => checks.includes(range))

/** True if a layout may have widths that it doesn't record. */
export const areInDoubt = (layout: Layout): boolean => layout.hasWidths !== true && hasRange(layout)

/**
 * True if a number without a width in `layout` may yet have the `width` that `other` records. If
 * `other` lacks the check too, the number is within a type of the program's own, whose checks no
 * layout lists.
 */
export const mayHide = (layout: Layout, width: Width, other: Layout): boolean =>
  layout.hasWidths !== true && (layout.checks.includes(ranges[width]) || !other.checks.includes(ranges[width]))
