/**
 * Keeps the values that one of Effect's own schemas, a *leaf*, would round or turn into JSON. The
 * encoded form stays beside such a value, for a later program with another schema.
 *
 * ```
 * precise value = Box "Precise" of [name of the leaf, encoded tree, raw value]
 * ```
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaGetter from "effect/SchemaGetter"
import * as Reply from "../encoding/Reply.ts"
import { allParts } from "../encoding/SchemaLayout.ts"
import { areSame } from "../encoding/SchemaNotes.ts"
import { absent, attempt, type Compiler, type Convert, inSlices, Refusal, type Run, type Work } from "./Conversion.ts"
import { typeOf } from "./Declarations.ts"
import * as RawValues from "./RawValues.ts"
import * as SchemaCompiler from "./SchemaCompiler.ts"
import { Box, KeyLists } from "./Tree.ts"
import * as TreeWriter from "./TreeWriter.ts"

const preciseType = "Precise"

const { strict } = SchemaCompiler

/** The names are stored. */
const lossy = (): Readonly<Record<string, Schema.Constraint>> => ({
  BigDecimalFromString: Schema.BigDecimalFromString,
  DateTimeUtcFromDate: Schema.DateTimeUtcFromDate,
  DateTimeUtcFromHttpDate: Schema.DateTimeUtcFromHttpDate,
  DateTimeUtcFromString: Schema.DateTimeUtcFromString,
  DateTimeZonedFromString: Schema.DateTimeZonedFromString,
  DurationFromIsoString: Schema.DurationFromIsoString,
  DurationFromMillis: Schema.DurationFromMillis,
  DurationFromNanos: Schema.DurationFromNanos,
  LinkHeaderFromString: Schema.LinkHeaderFromString,
  RecordFromCookies: Schema.RecordFromCookies,
  RecordFromUrlParams: Schema.RecordFromUrlParams,
  RetryAfterFromString: Schema.RetryAfterFromString,
  StringFromBase64: Schema.StringFromBase64,
  StringFromBase64Url: Schema.StringFromBase64Url,
  StringFromHex: Schema.StringFromHex,
  TimeZoneFromString: Schema.TimeZoneFromString,
  Defect: Schema.Defect()
})

const isUntyped = ({ _tag }: SchemaAST.AST): boolean => _tag === "Unknown" || _tag === "Any" || _tag === "ObjectKeyword"

/** True for a link that only decodes, such as a default. */
const writesUnchanged = ({ transformation }: SchemaAST.Link): boolean =>
  transformation._tag !== "Middleware" && transformation.encode === SchemaGetter.passthrough()

const leafOf = (ast: SchemaAST.AST): string | undefined => {
  const [first, ...others] = ast.encoding ?? []
  if (first === undefined) {
    if (isUntyped(ast)) return "Unknown"
    return ast._tag === "Void" ? "Void" : ["TimeZone", "Error"].find((type) => type === typeOf(ast))
  }
  if (!others.every(writesUnchanged) || ast.encoding?.some(({ to }) => to.encoding !== undefined)) return undefined
  return Object.entries(lossy()).find(([, one]) => one.ast.encoding?.[0].transformation === first.transformation)?.[0]
}

const hasLeaf = (ast: SchemaAST.AST, name: string): boolean => {
  if (ast.encoding === undefined && ast._tag === "Suspend") return hasLeaf(ast.thunk(), name)
  if (ast.encoding === undefined && ast._tag === "Union") return ast.types.some((one) => hasLeaf(one, name))
  return leafOf(ast) === name
}

/** A program's own decoder may rely on getting the JSON of what its encoder has returned. */
const mayExpectJson = (ast: SchemaAST.AST): boolean => {
  if (RawValues.isClass(ast)) return false
  if (ast.encoding === undefined) return ast._tag === "Declaration" && typeOf(ast) === ""
  return !ast.encoding.every(writesUnchanged) && ast.encoding.some(({ to }) => allParts(to).some(isUntyped))
}

/** A second conversion of a value must not count for the snapshot. */
const aside = ({ pace }: Run): Run => ({ pace, lists: new KeyLists(), dropped: 0, lost: 0, unfit: 0 })

const bytesOf = (tree: unknown): Uint8Array => TreeWriter.gathered(TreeWriter.pieces(tree, new KeyLists(), false, true))

function* orThrow(convert: Convert, value: unknown, run: Run): Work {
  const result = yield* attempt(convert, value, run)
  if (result instanceof Refusal) throw new Error(result.describe())
  return result
}

/** Returns the raw form of a value, or `absent` if its tree needs no box. */
function* lostValue(ast: SchemaAST.AST, raw: Convert, value: unknown, tree: unknown, run: Run): Work {
  const precise = yield* orThrow(raw, value, run)
  if (isUntyped(ast) && ast.encoding === undefined) return Object.is(precise, value) ? absent : precise
  const copy = yield* attempt(strict.Reading.of(ast), tree, run)
  // `ExactState.ts` keeps a value whose tree is unreadable.
  if (copy instanceof Refusal || Object.is(copy, value)) return absent
  if (copy instanceof Error) return precise
  return areSame(bytesOf(precise), bytesOf(yield* attempt(raw, copy, run))) ? absent : precise
}

/** Refuses the same values as the strict compiler of that purpose. */
export const writer = (purpose: "Ordered" | "Exact", root: SchemaAST.AST): Compiler => {
  let raw: Convert | undefined
  let read: Convert | undefined
  return SchemaCompiler.make(purpose, (ast, convert) => {
    const name = leafOf(ast)
    if (name === undefined) return mayExpectJson(ast) ? strict[purpose].of(ast) : convert
    return inSlices(function*(value, run) {
      const tree = yield* attempt(strict[purpose].of(ast), value, run)
      if (tree instanceof Refusal || tree === absent || value === absent) return tree
      raw ??= RawValues.writer(Schema.TimeZoneNamed.ast, root, strict.Ordered.of)
      try {
        const precise = yield* lostValue(ast, raw, value, tree, aside(run))
        if (precise === absent) return tree
        read ??= RawValues.reader(Schema.TimeZoneNamed.ast, root)
        // Servers compare the encoded form, which may have more than a kind keeps of a subclass.
        const copy = yield* orThrow(read, precise, aside(run))
        const again = yield* orThrow(strict[purpose].of(ast), copy, aside(run))
        if (!areSame(bytesOf(again), bytesOf(tree))) throw new Error("an instance has more than its class declares")
        run.hasPreciseValues = true
        return new Box(preciseType, [name, tree, precise])
      } catch (cause) {
        if (Reply.isLocal(cause)) throw cause
        run.inexact ??= `${name}: ${Reply.describe(cause)}`
        return tree
      }
    })
  })
}

/** Returns the precise value while the schema has its leaf, and otherwise decodes the tree. */
export const reading = (root: SchemaAST.AST): SchemaCompiler.Around => {
  let raw: Convert | undefined
  return (ast, convert) => {
    const passesOn = ast.encoding !== undefined || ast._tag === "Union" || ast._tag === "Suspend"
    const open = inSlices(function*(box, run) {
      const [name, tree, precise] = (box as Box).value as readonly [string, unknown, unknown]
      if (!hasLeaf(ast, name)) return yield* attempt(convert, passesOn && !mayExpectJson(ast) ? box : tree, run)
      raw ??= RawValues.reader(Schema.TimeZoneNamed.ast, root)
      const value = yield* attempt(raw, precise, aside(run))
      const check = strict.Ordered.inner().of(SchemaAST.toType(ast))
      const checked = value instanceof Refusal ? value : yield* attempt(check, value, aside(run))
      return checked instanceof Refusal ? yield* attempt(convert, tree, run) : value
    })
    return (tree, run) => tree instanceof Box && tree.type === preciseType ? open(tree, run) : convert(tree, run)
  }
}
