/**
 * Compiles a schema into conversions between a state and its *tree*, the plain form that a snapshot
 * stores (`Tree.ts`). Each part of the schema is compiled on first use.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { changed, findLink, generics, hasTransformation } from "../encoding/SchemaLayout.ts"
import { isPlain } from "../json/JsonDraft.ts"
import * as Blocks from "./Blocks.ts"
import { rowsMin } from "./Columns.ts"
import {
  absent,
  atOnce,
  chain,
  type Compiler,
  type Convert,
  expected,
  inSlices,
  passes,
  Refusal,
  type Run,
  Task
} from "./Conversion.ts"
import { boxing, builtIn, isClass, typeOf } from "./DeclaredTypes.ts"
import * as Extras from "./Extras.ts"
import * as OwnTrees from "./OwnTrees.ts"
import { struct } from "./Structs.ts"
import { Box, jsonType } from "./Tree.ts"
import { isJson, union } from "./Unions.ts"

const array = (compiler: Compiler, ast: SchemaAST.Arrays): Convert => {
  const head = ast.elements.map(compiler.of)
  const [middle, ...tail] = ast.rest.map(compiler.of)
  const required = ast.elements.map((one) => !SchemaAST.isOptional(compiler.isWriting ? SchemaAST.toEncoded(one) : one))
  const usesBlocks = Blocks.test(compiler, ast)
  return inSlices(function*(items, run) {
    if (!Array.isArray(items)) return expected("array")
    const length = Math.max(items.length, head.length + tail.length)
    const tailAt = length - tail.length
    let copy: Array<unknown> | undefined
    for (let i = 0; i < length; i++) {
      const convert = i < head.length ? head[i] : i < tailAt ? middle : tail[i - tailAt]
      if (convert === undefined) return expected("no further element").at(i)
      const item: unknown = i < items.length ? items[i] : absent
      const { unfit } = run
      let result = convert(item, run)
      if (result instanceof Task) result = yield result
      // A hole is a missing index of a sparse array. If the schema refuses one, refuse the whole
      // array. Storing only that item without its schema (`ExactState.ts`) would turn the hole into
      // `undefined`.
      if (run.unfit > unfit && !(i in items)) result = expected("an element")
      if (result === absent && required[i] !== false) result = new Refusal(() => "Missing key")
      if (result instanceof Refusal) return result.at(i)
      if (!Object.is(result, item)) copy ??= items.slice(0, i)
      if (copy !== undefined && result === undefined && !(i in items)) copy.length++
      else if (result !== absent) copy?.push(result)
      if (run.pace.isDue(0.25)) yield
    }
    return length >= rowsMin && usesBlocks(run) ? yield* Blocks.gathered(copy ?? items, run) : copy ?? items
  })
}

/**
 * Runs Effect's parser on a value, wrapped as the field of a struct, because a transformation may
 * add or omit a field.
 */
const asField = (compiler: Compiler, ast: SchemaAST.AST): Convert => {
  const convert = atOnce(compiler, new SchemaAST.Objects([new SchemaAST.PropertySignature("value", ast)], []))
  return (value, run) => {
    const result = convert(value === absent ? {} : { value }, run) as Refusal | { readonly value?: unknown }
    if (result instanceof Refusal) return result
    run.encoded = result.value
    return "value" in result ? result.value : absent
  }
}

/**
 * Converts a schema with a transformation. The transformation's own functions can't be interrupted.
 * The conversions before and after them pause regularly, so that the server can do other work
 * (`Conversion.ts`).
 */
const transformed = (compiler: Compiler, ast: SchemaAST.AST, links: ReadonlyArray<SchemaAST.Link>): Convert => {
  // A middleware must see the failures of the schema that it wraps, so the two can't be converted
  // in separate stages. Let Effect's parser run them together, without a pause.
  if (links.some(({ transformation }) => transformation._tag === "Middleware")) {
    return chain(compiler, [asField(compiler, ast), compiler.of(SchemaAST.toEncoded(ast))])
  }
  const anything = Schema.optionalKey(Schema.Unknown).ast
  return chain(compiler, [
    compiler.inner().of(changed(ast, { encoding: undefined })),
    ...links.flatMap(({ to, transformation }, i) => {
      const transform = asField(
        compiler,
        changed(anything, { encoding: [new SchemaAST.Link(anything, transformation)] })
      )
      const encoded = (i === links.length - 1 ? compiler : compiler.inner()).of(to)
      const isOfClass = i === 0 && isClass(changed(ast, { encoding: links.slice(0, 1) }))
      return [
        isOfClass && !compiler.isWriting ? Extras.constructing(to, transform) : transform,
        Extras.onSide(!isOfClass, encoded)
      ]
    })
  ])
}

/**
 * Converts a value of `Schema.Unknown` or `Schema.Any`. SchemaBinary stores such a value as JSON,
 * so the sorted form, which servers hash, has only what JSON keeps of it.
 */
const untyped = ({ isSorted, isStored }: Compiler): Convert => (value) =>
  isSorted && isStored ? new Box(jsonType, value) : value instanceof Box ? expected("JSON") : value

const json = (compiler: Compiler): Convert => {
  const parts = compiler.inner().of(Schema.Record(Schema.String, Schema.Json).ast)
  const items = compiler.inner().of(Schema.Array(Schema.Json).ast)
  return (value, run) => {
    if (value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value)) {
      return value
    }
    if (typeof value !== "object" || !isPlain(value)) return expected("JSON value")
    return Array.isArray(value) ? items(value, run) : parts(value, run)
  }
}

/**
 * Uses a parser only to check a value. It returns the value itself, because the parser's copy may
 * have its keys in another order.
 */
const verifying = (parse: Convert): Convert => (value, run) => {
  const result = parse(value, run)
  return result instanceof Refusal ? result : value
}

const declaration = (compiler: Compiler, ast: SchemaAST.Declaration): Convert => {
  const type = typeOf(ast)
  const known = isJson(ast) ? json(compiler) : builtIn(compiler, ast, type)
  if (known !== undefined) return known
  const link = compiler.isStored ? findLink(ast, ast.typeParameters) : undefined
  if (link === undefined) return hasTransformation(ast) ? atOnce(compiler, ast) : verifying(atOnce(compiler, ast))
  // `link` converts the parts of the value to their encoded side, so the declaration only has to
  // recognize the value itself.
  const shell = changed(ast, { typeParameters: ast.typeParameters.map(() => SchemaAST.unknown) })
  const convert = transformed(compiler, shell, [link])
  return generics.has(type) ? chain(compiler, [convert, boxing(compiler, type)]) : convert
}

const primitive = (type: string): Convert => (value) => typeof value === type ? value : expected(type)

/** Accepts only symbols from `Symbol.for`, because another process can't restore any other. */
const registered: Convert = (value) =>
  typeof value === "symbol" && Symbol.keyFor(value) !== undefined ? value : expected("a symbol of Symbol.for")

const constant = (only: unknown): Convert => {
  const problem = (): string => `Expected ${typeof only === "string" ? JSON.stringify(only) : String(only)}`
  return (value) => value === only ? value : new Refusal(problem)
}

const unchecked = (compiler: Compiler, ast: SchemaAST.AST): Convert => {
  switch (ast._tag) {
    case "String":
    case "Number":
    case "Boolean":
    case "BigInt":
      return primitive(ast._tag.toLowerCase())
    case "Symbol":
    case "UniqueSymbol":
      return compiler.isStored ? chain(compiler, [atOnce(compiler, ast), registered]) : atOnce(compiler, ast)
    case "Literal":
      return constant(ast.literal)
    case "Null":
      return constant(null)
    case "Undefined":
      return constant(undefined)
    case "Void":
      return compiler.isStored && !compiler.isWriting ? constant(undefined) : atOnce(compiler, ast)
    case "Unknown":
    case "Any":
      return untyped(compiler)
    case "ObjectKeyword":
      return chain(compiler, [atOnce(compiler, ast), untyped(compiler)])
    case "Objects": {
      const isEmpty = ast.propertySignatures.length + ast.indexSignatures.length === 0
      return isEmpty && !compiler.isStored ? atOnce(compiler, ast) : struct(compiler, ast)
    }
    case "Arrays":
      return array(compiler, ast)
    case "Union":
      return union(compiler, ast)
    case "Declaration":
      return declaration(compiler, ast)
    default:
      return atOnce(compiler, ast)
  }
}

const checked = (compiler: Compiler, ast: SchemaAST.AST): Convert => {
  const { checks } = ast
  if (checks === undefined) return unchecked(compiler, ast)
  const convert = unchecked(compiler, changed(ast, { checks: undefined }))
  const onlyChecks = changed(SchemaAST.unknown, { checks })
  const explain = atOnce(compiler, onlyChecks)
  const finish = (value: unknown, result: unknown, run: Run): unknown => {
    const decoded = compiler.isWriting ? value : result
    if (result instanceof Refusal || passes(checks, decoded, onlyChecks)) return result
    if (run.excused !== undefined && passes(checks, decoded, onlyChecks, run.excused)) {
      run.hasExcused = true
      return result
    }
    const outcome = explain(decoded, run)
    return outcome instanceof Refusal ? outcome : result
  }
  if (ast._tag === "String" || ast._tag === "Number") return (value, run) => finish(value, convert(value, run), run)
  return inSlices(function*(value, run) {
    const result = convert(value, run)
    return finish(value, result instanceof Task ? yield result : result, run)
  })
}

const lazily = (compiler: Compiler, ast: SchemaAST.AST): Convert => {
  const { encoding } = ast
  let convert: Convert | undefined
  if (encoding !== undefined) return (value, run) => (convert ??= transformed(compiler, ast, encoding))(value, run)
  if (ast._tag === "Suspend") return (value, run) => (convert ??= compiler.of(ast.thunk()))(value, run)
  return (value, run) => value === absent ? value : (convert ??= checked(compiler, ast))(value, run)
}

/**
 * A hook that can wrap or replace the conversion of each part of a schema. It isn't called for
 * values that only pass into or out of a transformation, and so aren't stored in the tree.
 */
export type Around = (ast: SchemaAST.AST, convert: Convert) => Convert

const unchanged: Around = (_, convert) => convert

type Purpose = "Ordered" | "Exact" | "Sorted" | "Reading"

export const make = (purpose: Purpose, around = unchanged, isStored = true): Compiler => {
  const inner = isStored ? make(purpose, unchanged, false) : undefined
  const skipping = isStored ? OwnTrees.skipping : unchanged
  const compiler: Compiler = {
    isWriting: purpose !== "Reading",
    isSorted: purpose === "Sorted",
    refusesKeys: purpose === "Exact",
    isStored,
    inner: () => inner ?? compiler,
    of: memoize((ast: SchemaAST.AST) => skipping(ast, around(ast, lazily(compiler, ast))))
  }
  return compiler
}

/**
 * The compilers without an `Around` hook. Their conversions refuse a value that doesn't fit its
 * schema, instead of storing it in another form.
 */
export const strict = {
  Ordered: make("Ordered"),
  Exact: make("Exact"),
  Sorted: make("Sorted"),
  Reading: make("Reading")
}
