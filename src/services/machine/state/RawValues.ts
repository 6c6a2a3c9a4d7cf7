/**
 * Converts a value to and from its form in a snapshot by its run-time type, ignoring its schema. An
 * instance of a class is wrapped in a `Box` that names its *kind*: a standard type such as `Map`,
 * or a type that the schema declares.
 */
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { propertiesOf } from "../../../support/Properties.ts"
import * as MapSchema from "../encoding/MapSchema.ts"
import { allParts, changed } from "../encoding/SchemaLayout.ts"
import { isPlain } from "../json/JsonDraft.ts"
import * as SortedTree from "../sorted/SortedTree.ts"
import * as TableVersion from "../table/TableVersion.ts"
import {
  absent,
  atOnce,
  chain,
  type Compiler,
  type Convert,
  expected,
  inSlices,
  Refusal,
  storedBytes,
  Task
} from "./Conversion.ts"
import { isClass } from "./DeclaredTypes.ts"
import * as SchemaCompiler from "./SchemaCompiler.ts"
import * as Times from "./Times.ts"
import { Box, type Properties, Unstorable } from "./Tree.ts"

// Destructuring would make bundlers keep all of `Schema`.
const Unknown = Schema.Unknown

const items = Schema.Array(Unknown).ast
const properties = Schema.Record(Schema.String, Unknown).ast

/** Snapshots store these names, so don't change them. */
const standardKinds = (): Readonly<Record<string, Schema.Constraint>> => ({
  Map: Schema.ReadonlyMap(Unknown, Unknown),
  Set: Schema.ReadonlySet(Unknown),
  HashMap: Schema.HashMap(Unknown, Unknown),
  HashSet: Schema.HashSet(Unknown),
  Chunk: Schema.Chunk(Unknown),
  Option: Schema.Option(Unknown),
  Result: Schema.Result(Unknown, Unknown),
  Exit: Schema.Exit(Unknown, Unknown, Unknown),
  Redacted: Schema.Redacted(Unknown),
  Duration: Schema.Duration,
  BigDecimal: Schema.BigDecimal,
  DateTimeUtc: Schema.DateTimeUtc,
  DateTimeZoned: Schema.DateTimeZoned,
  URL: Schema.URL,
  SortedMap: MapSchema.make(SortedTree.kind, Schema.Any, Unknown),
  Table: MapSchema.make(TableVersion.kind, Schema.Any, Unknown)
})

const namesOf = (ast: SchemaAST.AST): ReadonlyArray<string> => {
  const fields = ast.encoding?.[0].to
  return fields?._tag === "Objects" ? fields.propertySignatures.map(({ name }) => String(name)) : []
}

/**
 * Converts an instance of a class to its declared fields and back. These are the same fields that a
 * snapshot keeps of a valid instance.
 */
const instance = (compiler: Compiler, ast: SchemaAST.AST): Convert => {
  const { strict } = SchemaCompiler
  const encoding = ast.encoding?.map(({ transformation }) => new SchemaAST.Link(SchemaAST.unknown, transformation))
  const construct = atOnce(strict.Reading, changed(SchemaAST.unknown, { encoding }))
  const recognize = atOnce(strict.Reading, changed(ast, { encoding: undefined, checks: undefined }))
  const names = namesOf(ast)
  const open: Convert = (value, run) => {
    if (recognize(value, run) instanceof Refusal) return expected("an instance")
    const object = value as Properties
    const keys = [...Object.keys(object), ...names].filter((key) => names.includes(key) && key in object)
    const fields = Object.fromEntries(keys.map((key) => [key, object[key]]))
    // Test the constructor now. If it refused the fields at a restore, the snapshot would be
    // unreadable.
    const copy = construct({ ...fields }, run)
    return copy instanceof Refusal ? copy : fields
  }
  return chain(compiler, [compiler.isWriting ? open : construct, compiler.of(properties)])
}

/**
 * Converts a `Date` to its milliseconds and back. Unlike `Schema.Date`, it accepts an invalid date.
 */
const date = ({ isWriting }: Compiler): Convert =>
  isWriting ? (value) => value instanceof Date ? value.getTime() : expected("Date") : (ms) => new Date(Number(ms))

interface PreciseKind {
  /** Returns the parts of a value, or false for a value of another kind. */
  open(value: unknown): ReadonlyArray<unknown> | false
  close(parts: unknown): unknown
}

/**
 * The kinds that keep details which Effect's encoding loses. Snapshots of format 5 store these
 * names.
 */
const preciseKinds: Readonly<Record<string, PreciseKind>> = {
  Time: { open: (value) => Times.isRounded(value) && Times.toIrregular(value), close: Times.fromIrregular },
  RegExp: {
    open: (value) => value instanceof RegExp && [value.source, value.flags, value.lastIndex],
    close: ([source, flags, lastIndex]: readonly [string, string, number]) =>
      Object.assign(new RegExp(source, flags), { lastIndex })
  },
  LabelledRedacted: {
    open: (value) => Redacted.isRedacted(value) && value.label !== undefined && [value.label, Redacted.value(value)],
    close: ([label, value]: readonly [string, unknown]) => Redacted.make(value, { label })
  }
}

const precise = (compiler: Compiler, kind: PreciseKind): Convert => {
  if (!compiler.isWriting) return chain(compiler, [(parts) => kind.close(parts), compiler.of(items)])
  return (value, run) => {
    const parts = kind.open(value)
    if (parts === false) return expected("another kind")
    run.hasPreciseValues = true
    return compiler.of(items)(parts, run)
  }
}

/** Returns the conversions by name, in the order in which a writer tries them. */
const kindsOf = (
  compiler: Compiler,
  part: SchemaAST.AST,
  root: SchemaAST.AST,
  declared: Compiler["of"],
  isPrecise: boolean
): ReadonlyMap<string, Convert> => {
  const kinds = new Map([["Date", date(compiler)]])
  const add = (name: string, convert: Convert): void => {
    if (kinds.has(name)) add(`${name}'`, convert)
    else kinds.set(name, convert)
  }
  for (const [name, kind] of isPrecise ? Object.entries(preciseKinds) : []) add(name, precise(compiler, kind))
  for (const [name, { ast }] of Object.entries(standardKinds())) add(name, compiler.of(ast))
  // Try the classes with the most fields first. An instance also matches its base classes, which
  // would keep fewer of its fields.
  const classes = allParts(root).filter(isClass).toSorted((a, b) => namesOf(b).length - namesOf(a).length)
  for (const ast of classes) add(`class ${String(ast.annotations?.["identifier"])}`, instance(compiler, ast))
  for (const ast of allParts(part)) {
    if (ast._tag === "Declaration" && !isClass(ast)) add("declared", declared(ast))
  }
  add("TimeZoneOffset", Times.offset(compiler))
  return kinds
}

const unstorable = (what: string, value: unknown): Error => new Unstorable(`no snapshot can hold ${what}`, value)

const make = (
  purpose: "Ordered" | "Reading",
  other: (compiler: Compiler) => Convert
): Convert => {
  const raw: Convert = (value, run) => {
    if (typeof value === "function") throw unstorable("a function", value)
    if (typeof value === "symbol" && value !== absent && Symbol.keyFor(value) === undefined) {
      throw unstorable("a symbol that is not of Symbol.for", value)
    }
    if (typeof value !== "object" || value === null) return value
    if (value instanceof Uint8Array) return compiler.isWriting ? storedBytes(value, run) : value
    return isPlain(value) ? compiler.of(Array.isArray(value) ? items : properties)(value, run) : ofKind(value, run)
  }
  const compiler = SchemaCompiler.make(
    purpose,
    (ast, convert) => ast._tag === "Unknown" && ast.encoding === undefined ? raw : convert
  )
  const ofKind = other(compiler)
  return raw
}

/**
 * Returns a conversion that writes any value found in the place of the schema `part`, whether it
 * fits or not. `root` is the schema of the whole state. The conversion throws for a value of no
 * known kind. `declared` converts the custom types that `part` declares, and must refuse what it
 * can't restore.
 */
export const writer = (
  part: SchemaAST.AST,
  root: SchemaAST.AST,
  declared: Compiler["of"],
  isPrecise: boolean
): Convert =>
  make("Ordered", (compiler) => {
    const kinds = kindsOf(compiler, part, root, declared, isPrecise)
    return inSlices(function*(value, run) {
      for (const [name, convert] of kinds) {
        let result = convert(value, run)
        if (result instanceof Task) result = yield result
        if (!(result instanceof Refusal)) return new Box(name, result)
      }
      throw unstorable(`this object of the class ${propertiesOf(value).constructor?.name}`, value)
    })
  })

export const reader = (part: SchemaAST.AST, root: SchemaAST.AST): Convert =>
  make("Reading", (compiler) => {
    const kinds = kindsOf(compiler, part, root, SchemaCompiler.strict.Reading.of, true)
    return (box, run) => {
      const { type, value } = box as Box
      return kinds.get(type)?.(value, run) ?? expected(`a schema with the stored type "${type}"`)
    }
  })
