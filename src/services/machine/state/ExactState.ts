/**
 * Stores a state that its schema refuses. The command that produced it is already acknowledged, and
 * without a snapshot the log would fill up. So each *unfit* part, one that its schema refuses, is
 * stored without the schema (`RawValues.ts`), and the rest as usual.
 *
 * ```
 * unfit part = Box "Unfit" of [fingerprint of the part's schema, raw value]
 * ```
 *
 * An unfit part can lie inside a value whose schema has a check, or is a union or a transformation.
 * That schema would refuse the part when the snapshot is read, so the whole value is stored as
 * unfit.
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as Reply from "../encoding/Reply.ts"
import { allParts, describeForHash, findFieldId, hasTransformation } from "../encoding/SchemaLayout.ts"
import {
  absent,
  attempt,
  type Compiler,
  type Convert,
  expected,
  inSlices,
  Refusal,
  type Run,
  Task,
  type Work
} from "./Conversion.ts"
import { copyOf } from "./Copies.ts"
import { isClass, isCollection, isContainer, typeOf } from "./DeclaredTypes.ts"
import * as PreciseValues from "./PreciseValues.ts"
import * as RawValues from "./RawValues.ts"
import * as SchemaCompiler from "./SchemaCompiler.ts"
import { Box, KeyLists } from "./Tree.ts"

const unfitType = "Unfit"

const { strict } = SchemaCompiler

const outlineOf = (ast: SchemaAST.AST): string => {
  if (ast._tag === "Objects") return ast.propertySignatures.map(({ name }) => String(name)).join()
  return ast._tag === "Literal" ? String(ast.literal) : ast._tag
}

/**
 * Hashes the schema of an unfit part, so that a reader notices if the schema has changed. It
 * borrows the hash function of field ids, because that never changes.
 */
const fingerprintOf = (ast: SchemaAST.AST): number => {
  const encoded = JSON.stringify(describeForHash(Schema.make(ast)))
  // Include the decoded side of a transformation. An unfit part is stored in that form, which can
  // change while the encoded side stays the same.
  const decoded = hasTransformation(ast) ? allParts(ast).map(outlineOf).join(";") : ""
  return findFieldId(encoded + decoded, SchemaAST.unknown)
}

const takesUnfitParts = (ast: SchemaAST.AST): boolean =>
  (ast.checks ?? ast.encoding) === undefined &&
  (ast._tag === "Objects" || ast._tag === "Arrays" || ast._tag === "Suspend" || isContainer(ast))

/**
 * Turns an exception from a check or a transformation into a refusal. A lack of stack or memory is
 * thrown again, because it says nothing about the value.
 */
const refusalFor = (cause: unknown): Refusal => {
  if (Reply.isLocal(cause)) throw cause
  return new Refusal(() => Reply.describe(cause))
}

/**
 * True if a schema may refuse to read what it has written. For example, an object may turn into a
 * string in JSON, and the text of a time zone has room for only two digits of hours.
 */
const mayBeUnreadable = (ast: SchemaAST.AST): boolean =>
  (ast.encoding !== undefined && !isClass(ast)) || ast._tag === "ObjectKeyword" || typeOf(ast) === "TimeZone"

/**
 * Returns a conversion that refuses the whole value if any part of it is unfit. It also refuses a
 * value that the schema can write, but can't read back.
 */
const whole = (writing: Compiler, ast: SchemaAST.AST, reading: Compiler = strict.Reading): Convert => {
  const write = writing.of(ast)
  const readsBack = !writing.isSorted && allParts(ast).some(mayBeUnreadable)
  const slowly = inSlices(function*(value, run) {
    try {
      run.readBack = undefined
      const tree = yield* attempt(write, value, run)
      if (!readsBack || run.readBack === ast || tree instanceof Refusal) return tree
      // Read back a copy: the written form, `tree`, shares objects with the state, and a
      // transformation may change its input.
      const copy = yield* attempt(reading.of(ast), yield* copyOf(PreciseValues.doubtfulPart(tree)), { ...run })
      return copy instanceof Refusal ? copy : tree
    } catch (cause) {
      return refusalFor(cause)
    }
  })
  return (value, run) => {
    try {
      const result = write(value, run)
      return result instanceof Task ? slowly(value, run) : result
    } catch (cause) {
      return refusalFor(cause)
    }
  }
}

/**
 * Returns a conversion that tries `convert`, and passes a refused value to `otherwise`. A missing
 * field has no value to pass, so it stays refused. The struct around the field is then refused too,
 * and the struct's `orElse` handles it.
 */
const orElse = (convert: Convert, otherwise: Convert): Convert => {
  const slowly = inSlices(function*(value, run) {
    const { field, inexact, isEncoded } = run
    let result = convert(value, run)
    if (result instanceof Task) result = yield result
    if (!(result instanceof Refusal) || value === absent) return result
    run.field = field
    run.inexact = inexact
    run.isEncoded = isEncoded
    run.unfit++
    result = otherwise(value, run)
    return result instanceof Task ? yield result : result
  })
  return (value, run) => {
    if (typeof value === "object") return slowly(value, run)
    const result = convert(value, run)
    return result instanceof Task || result instanceof Refusal ? slowly(value, run) : result
  }
}

const checking = (writing: Compiler, reading?: Compiler): SchemaCompiler.Around => (ast, convert) => {
  const checked = takesUnfitParts(ast) ? convert : whole(writing, ast, reading)
  // Refuse a collection here, because the schema of a record would take a map for an empty object.
  return ast._tag === "Objects"
    ? (value, run) => isCollection(value) ? expected("object") : checked(value, run)
    : checked
}

/** A compiler whose conversions refuse a state at its first unfit part, instead of storing it. */
export const checker: Compiler = SchemaCompiler.make("Exact", checking(strict.Exact))

/**
 * Converts a state to the sorted form that servers hash. For an unfit object it writes only a
 * placeholder: the object may have properties outside its schema that a restarted server has
 * already lost, and these must not count as a difference. Unfit primitives keep their values. This
 * form is never read back, so an unfit field of a class instance doesn't make the whole instance
 * unfit.
 */
export const sorter: Compiler = SchemaCompiler.make("Sorted", (ast, convert) =>
  orElse(
    takesUnfitParts(ast) || isClass(ast) ? convert : whole(strict.Sorted, ast),
    (value) => new Box(unfitType, typeof value === "object" ? null : value)
  ))

export const writer = (
  root: SchemaAST.AST,
  checked: SchemaCompiler.Around = checking(strict.Exact),
  isPrecise = false
): Compiler =>
  SchemaCompiler.make("Exact", (ast, convert) => {
    let raw: Convert | undefined
    let fingerprint: number | undefined
    const unfit = inSlices(function*(value, run) {
      raw ??= RawValues.writer(ast, root, (declared) => whole(strict.Ordered, declared), isPrecise)
      fingerprint ??= fingerprintOf(ast)
      return new Box(unfitType, [fingerprint, yield* attempt(raw, value, run)])
    })
    return orElse(checked(ast, convert), unfit)
  })

export const preciseWriter = (root: SchemaAST.AST): Compiler =>
  writer(root, checking(PreciseValues.writer("Exact"), PreciseValues.reader), true)

const schemaChanged = "This part was stored although its schema refused it, and that schema has changed. "
  + "With the earlier schema, correct the value by a command, and take snapshots on all servers"

/**
 * Returns true if a changed schema accepts a stored unfit value without loss. A schema with a
 * transformation never does, because it would need the encoded form, which wasn't stored.
 */
function* fits(ast: SchemaAST.AST, value: unknown, run: Run): Work<boolean> {
  if (hasTransformation(ast)) return false
  const trial: Run = { ...run, lists: new KeyLists(), dropped: 0 }
  return !((yield* attempt(checker.of(ast), value, trial)) instanceof Refusal) && trial.dropped === 0
}

export const reader = (root: SchemaAST.AST): Compiler =>
  SchemaCompiler.make("Reading", (ast, plain) => {
    const convert = PreciseValues.reading(ast, plain)
    let raw: Convert | undefined
    let fingerprint: number | undefined
    const unfit = inSlices(function*(content, run) {
      const [stored, tree] = content as readonly [number, unknown]
      raw ??= RawValues.reader(ast, root)
      fingerprint ??= fingerprintOf(ast)
      run.unfit++
      const value = yield* attempt(raw, tree, run)
      if (value instanceof Refusal || stored === fingerprint) return value
      return (yield* fits(ast, value, run)) ? value : new Refusal(() => schemaChanged)
    })
    return (tree, run) => tree instanceof Box && tree.type === unfitType ? unfit(tree.value, run) : convert(tree, run)
  })
