/**
 * Keeps the exact value where one of Effect's own schemas would round it or turn it into JSON, as
 * `DurationFromMillis` does. Such a schema is called a *leaf* here. The snapshot stores the exact
 * value together with the encoded form, which a later program needs if it has another schema. Both
 * go into a `Box`: a wrapper with a type name in the *tree*, the plain form of the state that a
 * snapshot stores.
 *
 * ```
 * precise value = Box "Precise" of [name of the leaf, encoded tree, raw value]
 *               | Box "Precise" of ["Unknown", plain data that holds precise values]
 * ```
 */
import * as BigDecimal from "effect/BigDecimal"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaGetter from "effect/SchemaGetter"
import { areSame } from "../../../support/Bytes.ts"
import * as Reply from "../encoding/Reply.ts"
import { allParts, hasTransformation } from "../encoding/SchemaLayout.ts"
import { watchedClass } from "./ClassLosses.ts"
import {
  absent,
  aside,
  attempt,
  type Compiler,
  complete,
  type Convert,
  inSlices,
  noteLoss,
  Refusal,
  type Run,
  storedBytes,
  Task,
  type Work
} from "./Conversion.ts"
import { copyOf, isExact } from "./Copies.ts"
import { isClass, typeOf } from "./DeclaredTypes.ts"
import * as RawValues from "./RawValues.ts"
import { replacing } from "./Replacing.ts"
import * as SchemaCompiler from "./SchemaCompiler.ts"
import * as Times from "./Times.ts"
import { Box, KeyLists } from "./Tree.ts"
import * as TreeWriter from "./TreeWriter.ts"
import { isJson } from "./Unions.ts"

const preciseType = "Precise"

const { strict } = SchemaCompiler

/** Snapshots store these names, so don't change them. */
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

/** True for a transformation that changes values only when decoding, such as a default. */
const writesUnchanged = ({ transformation }: SchemaAST.Link): boolean =>
  transformation._tag !== "Middleware" && transformation.encode === SchemaGetter.passthrough()

let lossyNames: ReadonlyMap<unknown, string> | undefined

const lossyOf = ({ transformation }: SchemaAST.Link): string | undefined => {
  lossyNames ??= new Map(
    Object.entries(lossy()).map(([name, schema]) => [schema.ast.encoding?.[0].transformation, name])
  )
  return lossyNames.get(transformation)
}

const lossyTypes: ReadonlySet<string> = new Set([
  "TimeZone",
  "Error",
  "DateTimeUtc",
  "DateTimeZoned",
  "RegExp",
  "Redacted"
])

const leafOf = (ast: SchemaAST.AST): string | undefined => {
  const [first, ...others] = ast.encoding ?? []
  if (first === undefined) {
    if (isUntyped(ast)) return "Unknown"
    if (ast._tag === "Void") return "Void"
    const type = typeOf(ast)
    return lossyTypes.has(type) && !hasTransformation(ast) ? type : undefined
  }
  if (!others.every(writesUnchanged) || ast.encoding?.some(({ to }) => to.encoding !== undefined)) return undefined
  return lossyOf(first)
}

const hasLeaf = (ast: SchemaAST.AST, name: string): boolean => {
  if (ast.encoding === undefined && ast._tag === "Suspend") return hasLeaf(ast.thunk(), name)
  if (ast.encoding === undefined && ast._tag === "Union") return ast.types.some((one) => hasLeaf(one, name))
  return leafOf(ast) === name
}

/**
 * Returns true if the program's own code encodes this schema to a value that may be untyped, such
 * as `Schema.Unknown`. The program's decoder may rely on getting plain JSON back, so no exact
 * values are kept within such a schema.
 */
const mayExpectJson = (ast: SchemaAST.AST): boolean => {
  if (isClass(ast)) return false
  if (ast.encoding === undefined) return ast._tag === "Declaration" && typeOf(ast) === ""
  return !ast.encoding.every(writesUnchanged) && ast.encoding.some(({ to }) => allParts(to).some(isUntyped))
}

const bytesOf = (tree: unknown): Uint8Array => TreeWriter.gathered(TreeWriter.pieces(tree, new KeyLists(), false, true))

/**
 * Writes exact values of standard types. It doesn't support the program's own classes, because a
 * later program may rename or change them.
 */
const rawWriter = (): Convert => RawValues.writer(Schema.TimeZoneNamed.ast, SchemaAST.unknown, strict.Ordered.of, true)

const rawReader = (): Convert => RawValues.reader(Schema.TimeZoneNamed.ast, SchemaAST.unknown)

type Content = readonly [name: string, tree: unknown, raw?: unknown]

const contentOf = (tree: unknown): Content | undefined =>
  tree instanceof Box && tree.type === preciseType ? tree.value as Content : undefined

const boxed = (content: Content, run: Run): Box => {
  run.hasPreciseValues = true
  return new Box(preciseType, content)
}

/**
 * Returns the part of a tree that must be read back to prove that the tree is readable. For a boxed
 * decimal, it leaves out the exact value, which is always readable.
 */
export const doubtfulPart = (tree: unknown): unknown => {
  const content = contentOf(tree)
  return content?.[0] === "BigDecimalFromString" ? content[1] : tree
}

/**
 * Returns true if a decimal survives its conversion to text. The text drops trailing zeros after
 * the point, and uses an exponent for 16 or more zeros before it.
 */
const keepsDigits = ({ scale, value }: BigDecimal.BigDecimal): boolean =>
  scale === 0 ? value === 0n || value % 10n ** 16n !== 0n : scale > 0 && value % 10n !== 0n

/**
 * Returns true for common values that the leaf `name` is known to encode without loss. They needn't
 * be read back to check that.
 */
const isKept = (name: string, value: unknown): boolean => {
  switch (name) {
    case "DateTimeUtcFromDate":
    case "DateTimeUtcFromString":
      return DateTime.isDateTime(value) && Number.isInteger(value.epochMilliseconds) && !Times.isRounded(value)
    case "DateTimeUtc":
    case "DateTimeZoned":
      return !Times.isRounded(value)
    case "RegExp":
      return value instanceof RegExp && Object.is(value.lastIndex, 0)
    case "Redacted":
      return Redacted.isRedacted(value) && value.label === undefined
    case "DurationFromMillis":
      return Duration.isDuration(value) && value.value._tag === "Millis" && Number.isInteger(value.value.millis)
    case "DurationFromNanos":
      return Duration.isDuration(value) && value.value._tag === "Nanos"
    case "BigDecimalFromString":
      return BigDecimal.isBigDecimal(value) && keepsDigits(value)
    default:
      return name === "Unknown" && typeof value !== "object" && typeof value !== "function" && typeof value !== "symbol"
  }
}

/**
 * Returns the exact form of a value if reading `tree` back would change it. Returns `absent` if
 * `tree` alone is enough.
 */
function* lostValue(ast: SchemaAST.AST, raw: Convert, value: unknown, tree: unknown, run: Run): Work {
  const precise = yield* complete(raw, value, run)
  if (isUntyped(ast) && ast.encoding === undefined) return Object.is(precise, value) ? absent : precise
  const copy = yield* attempt(strict.Reading.of(ast), yield* copyOf(tree, true), run)
  // If the tree is unreadable, `ExactState.ts` stores the value, so nothing is needed here.
  if (copy instanceof Refusal || Object.is(copy, value)) return absent
  if (copy instanceof Error) return precise
  return (yield* isExact(value, copy, run)) ? absent : precise
}

const leaf = (name: string, ast: SchemaAST.AST, encode: Convert): Convert => {
  let raw: Convert | undefined
  let read: Convert | undefined
  return inSlices(function*(value, run) {
    const tree = yield* attempt(encode, value, run)
    if (tree instanceof Refusal || tree === absent || value === absent) return tree
    if (name === "BigDecimalFromString") {
      // Decimals with trailing zeros are common, so box them directly. Trying each standard type in
      // turn (`RawValues.ts`) and running the checks below would be too slow.
      const decimal = yield* attempt(strict.Ordered.of(Schema.BigDecimal.ast), value, run)
      return boxed([name, tree, new Box("BigDecimal", decimal)], run)
    }
    try {
      const precise = yield* lostValue(ast, raw ??= rawWriter(), value, tree, aside(run))
      if (precise === absent) return tree
      // Check that the restored value encodes to the same bytes, because servers compare hashes of
      // those bytes. For an instance of a subclass, the exact value that is stored may lack
      // something that the encoded form has.
      const copy = yield* complete(read ??= rawReader(), yield* copyOf(precise), aside(run))
      const again = yield* complete(encode, copy, { ...aside(run), usesBlocks: run.usesBlocks })
      if (!areSame(bytesOf(again), bytesOf(tree))) throw new Error("an instance has more than its class declares")
      if (!(yield* isExact(value, copy, run))) noteLoss(run, `${name}: an instance loses its class or a field`)
      return boxed([name, tree, precise], run)
    } catch (cause) {
      if (Reply.isLocal(cause)) throw cause
      noteLoss(run, `${name}: ${Reply.describe(cause)}`)
      return tree
    }
  })
}

/**
 * Converts a value whose schema is untyped, such as `Schema.Unknown`. Each class instance within
 * the value gets a box. If there is such an instance, the whole value gets a box too. The untyped
 * schema may be one member of a union, and that outer box tells the reader which member to use.
 */
const untypedLeaf = (encode: Convert): Convert => {
  const boxInstances = replacing(leaf("Unknown", SchemaAST.unknown, (value) => value), storedBytes)
  return inSlices(function*(value, run) {
    const plain = yield* attempt(encode, value, run)
    if (plain instanceof Refusal) return plain
    const tree = yield* attempt(boxInstances, plain, run)
    return tree === plain || tree instanceof Box ? tree : boxed(["Unknown", tree], run)
  })
}

const nameOf = (ast: SchemaAST.AST): string => String(ast.annotations?.["identifier"] ?? (typeOf(ast) || ast._tag))

/**
 * Wraps a conversion so that it notes a loss if the schema's transformation doesn't restore the
 * value that was written. It doesn't store the exact value, because a program's transformation may
 * encrypt or omit a part on purpose.
 */
const watched = (ast: SchemaAST.AST, convert: Convert): Convert => {
  const isLinked = ast._tag === "Declaration" && ["", "Redacted"].includes(typeOf(ast))
  if (ast.encoding === undefined && !isLinked) return convert
  if (isClass(ast)) return watchedClass(nameOf(ast), ast, convert)
  const isLenient = ast.encoding === undefined || allParts(ast).some(isUntyped)
  const problem = `the transformation of ${nameOf(ast)} reads back another value, or its fields in another order`
  const readingBack = inSlices(function*(value, run) {
    const { inexact, isEncoded } = run
    const tree = yield* attempt(convert, value, run)
    run.readBack = undefined
    if (tree instanceof Refusal) return tree
    try {
      const copy = yield* attempt(reader.of(ast), yield* copyOf(tree, isLenient), { ...run, ...aside(run), isEncoded })
      // Leave an unreadable tree to `ExactState.ts`, which finds it by its own test read. It skips
      // that test if `run.readBack` is set. Its test isn't lenient, so set `run.readBack` only if
      // this read wasn't lenient either.
      if (copy instanceof Refusal) return tree
      if (!isLenient) run.readBack = ast
      // If the value is restored exactly, forget the losses that were noted on its encoded side.
      if (yield* isExact(value, copy, run)) run.inexact = inexact
      else noteLoss(run, problem)
    } catch (cause) {
      if (Reply.isLocal(cause)) throw cause
      noteLoss(run, `${nameOf(ast)}: ${Reply.describe(cause)}`)
    }
    return tree
  })
  return (value, run) => run.notesLosses ? readingBack(value, run) : convert(value, run)
}

/**
 * Returns a compiler for writing that keeps the exact values of leaves. It refuses the same values
 * as `strict[purpose]` does.
 */
export const writer = (purpose: "Ordered" | "Exact"): Compiler =>
  SchemaCompiler.make(purpose, (ast, convert) => {
    const name = leafOf(ast)
    const encode = strict[purpose].of(ast)
    if (name === undefined) return watched(ast, mayExpectJson(ast) ? encode : convert)
    const precisely = name === "Unknown" ? untypedLeaf(encode) : leaf(name, ast, encode)
    // For a `Redacted`, use `convert`, which also keeps the exact values of leaves in its content.
    const plainly = name === "Redacted" ? watched(ast, convert) : encode
    const missing = watched(ast, encode)
    return (value, run) => {
      // The field is absent, but a default may fill it when it is read. `missing` notes that as a
      // loss.
      if (value === absent && ast.encoding !== undefined) return missing(value, run)
      return isKept(name, value) ? plainly(value, run) : precisely(value, run)
    }
  })

/**
 * Removes all boxes with exact values from a tree. A box of the leaf named `kept` is replaced by
 * its exact value, and any other by its encoded form.
 */
const unboxing = (kept?: string): Convert => {
  let raw: Convert | undefined
  const convert: Convert = replacing(inSlices(function*(box, run) {
    if (!(box instanceof Box)) return box
    const content = contentOf(box)
    if (content?.length === 3 && content[0] === kept) return yield* attempt(raw ??= rawReader(), content[2], aside(run))
    let tree = convert(content === undefined ? box.value : content[1], run)
    if (tree instanceof Task) tree = yield tree
    return content !== undefined || tree instanceof Refusal ? tree : new Box(box.type, tree)
  }))
  return convert
}

/**
 * Wraps a conversion so that it can read boxes with exact values. It returns a box's exact value if
 * the schema still has the leaf that wrote the box, and otherwise decodes the box's encoded form.
 */
export const reading: SchemaCompiler.Around = (ast, convert) => {
  const passesOn = ast.encoding !== undefined || ast._tag === "Union" || ast._tag === "Suspend" ||
    typeOf(ast) === "Redacted"
  // These schemas take a tree as a whole, without visiting its parts. An earlier schema may have
  // written boxes into those parts, so the boxes must be removed here.
  const isOpaque = leafOf(ast) === "Unknown" || mayExpectJson(ast) || (ast._tag === "Declaration" && isJson(ast))
  const encoded = unboxing()
  const precise: Record<string, Convert> = {}
  const leaves: Record<string, boolean> = {}
  const open = inSlices(function*(tree, run) {
    const [name, inner]: Content = contentOf(tree) ?? ["Unknown", tree]
    leaves[name] ??= hasLeaf(ast, name)
    if (leaves[name]) {
      const value = yield* attempt(precise[name] ??= unboxing(name), tree, run)
      if (value instanceof Refusal) return value
      const check = strict.Ordered.inner().of(SchemaAST.toType(ast))
      if (!((yield* attempt(check, value, aside(run))) instanceof Refusal)) return value
    } else if (!isOpaque) return yield* attempt(convert, passesOn ? tree : inner, run)
    const result = convert(yield* attempt(encoded, tree, run), run)
    return result instanceof Task ? yield result : result
  })
  return (tree, run) => {
    const mayHaveBoxes = run.hasPreciseValues === true && typeof tree === "object"
    return mayHaveBoxes && (isOpaque || contentOf(tree) !== undefined) ? open(tree, run) : convert(tree, run)
  }
}

export const reader: Compiler = SchemaCompiler.make("Reading", reading)
