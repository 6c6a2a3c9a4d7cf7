/** Decides which schemas are plain, and composes their parts. */
import * as SchemaAST from "effect/SchemaAST"
import { findRepresentation } from "../SchemaLayout.ts"
import * as Parts from "./Parts.ts"

type AST = SchemaAST.AST

const encoder = new TextEncoder()

/** FNV-1a with 32 bits. */
const hashOf = (bytes: ReadonlyArray<number>): number =>
  bytes.reduce((hash, byte) => Math.imul(hash ^ byte, 0x0100_0193), 0x811c_9dc5) >>> 0

const varint = (number: number): ReadonlyArray<number> =>
  number < 0x80 ? [number] : [number & 0x7f | 0x80, ...varint(Math.floor(number / 0x80))]

const withLength = (text: string): ReadonlyArray<number> => {
  const bytes = encoder.encode(text)
  return [...[0, 8, 16, 24].map((shift) => bytes.length >> shift & 0xff), ...bytes]
}

/** The hash of a tag numbers these types from 1. */
const literalTypes = ["string", "number", "boolean"] as const

const hashOfTag = ({ literal, name }: Parts.Tag): number => {
  const type = 1 + literalTypes.findIndex((one) => typeof literal === one)
  return hashOf([1, ...withLength(name), type, ...withLength(String(literal))])
}

const declarations = new Map<string | undefined, (...parameters: ReadonlyArray<Parts.Part>) => Parts.Part>([
  ["effect/schema/Date", () => Parts.date],
  ["effect/schema/DateTimeUtc", () => Parts.dateTimeUtc],
  ["effect/schema/Option", Parts.option]
])

const childrenOf = (ast: AST): ReadonlyArray<AST> => {
  if (ast._tag === "Declaration") return ast.typeParameters
  if (ast._tag === "Objects") return ast.propertySignatures.map(({ type }) => type)
  if (ast._tag === "Arrays") return [...ast.elements, ...ast.rest]
  return ast._tag === "Union" ? ast.types : []
}

const membersOf = (ast: AST): ReadonlyArray<AST> =>
  ast._tag === "Union" ? [...new Set(ast.types.flatMap(membersOf))] : [ast]

const tagsOf = (ast: AST): ReadonlyArray<Parts.Tag> =>
  (ast._tag === "Objects" ? ast.propertySignatures : []).flatMap(({ name, type }) =>
    type._tag === "Literal" && typeof type.literal !== "bigint" && isPlain(type) && !SchemaAST.isOptional(type)
      ? [{ name: String(name), literal: type.literal }]
      : []
  )

const flattened = (checks: ReadonlyArray<SchemaAST.Check<unknown>> = []): ReadonlyArray<SchemaAST.Check<unknown>> =>
  checks.flatMap((check) => check._tag === "Filter" ? [check] : [check, ...flattened(check.checks)])

/** True for explicit ids of fields, fixed widths of numbers, and options of the parser. */
const hasOptions = (ast: AST): boolean =>
  [ast, ast.context, ...flattened(ast.checks)]
    .flatMap((one) => Object.keys(one?.annotations ?? {}))
    .some((key) => /SchemaBinary|parseOptions/.test(key))

/** True if a value can belong to only one member. */
const isPlainUnion = (ast: SchemaAST.Union): boolean => {
  const members = membersOf(ast)
  // `Void` accepts the values of the other members too.
  if ((ast.options?.mode ?? "anyOf") !== "anyOf" || members.some(({ _tag }) => _tag === "Void")) return false
  if (!ast.types.every(isPlain)) return false
  const structs = members.filter(({ _tag }) => _tag === "Objects").map(tagsOf)
  // A struct may accept an instance.
  if (structs.length > 0 && members.some(({ _tag }) => _tag === "Declaration")) return false
  const [first = []] = structs
  if (first.length === 0) return structs.length <= 1
  return structs.every((tags) => tags.length === 1 && tags[0]?.name === first[0]?.name)
    && new Set(structs.map(([tag]) => tag?.literal)).size === structs.length
}

/** The fields of a plain struct may have any schema. */
const isPlain = (ast: AST): boolean => {
  if (ast.encoding !== undefined || Reflect.get(ast, "encodingChecks") !== undefined) return false
  if (ast._tag === "Number" || ast._tag === "String" || ast._tag === "Boolean" || ast._tag === "Arrays") return true
  if (ast.checks !== undefined) return false
  if (ast._tag === "Union") return isPlainUnion(ast)
  if (ast._tag === "Declaration") {
    return declarations.has(findRepresentation(ast)?.id) && ast.typeParameters.every(isPlain)
  }
  // The literal 0 also accepts -0.
  if (ast._tag === "Literal") return typeof ast.literal !== "bigint" && ast.literal !== 0
  if (ast._tag !== "Objects") return ast._tag === "Null" || ast._tag === "Undefined" || ast._tag === "Void"
  return ast.indexSignatures.length === 0 && ast.propertySignatures.length > 0
    && ast.propertySignatures.every(({ name }) => typeof name === "string" && !(name in Object.prototype))
}

const parseOptions = {}

const checkOf = (ast: AST): Parts.Check => {
  const filters = flattened(ast.checks).filter((check) => check._tag === "Filter")
  return (value) => {
    for (let i = 0; i < filters.length; i++) {
      if (filters[i]?.run(value, ast, parseOptions) !== undefined) return false
    }
    return true
  }
}

interface Compiler {
  /** The order of decoded keys, which `apply` can see. */
  readonly order: "Bytes" | "Schema"
  /** Nested schemas that share their members would otherwise take exponential time. */
  readonly known: Map<AST, Parts.Part>
}

const structOf = ({ propertySignatures }: SchemaAST.Objects, compiler: Compiler, tag?: Parts.Tag): Parts.Part => {
  // Only this struct goes to Effect, and not the other members of its union.
  if (!propertySignatures.every(({ type }) => isPlain(type))) return Parts.declining
  const fields = propertySignatures
    .filter(({ name }) => name !== tag?.name)
    .map(({ name, type }) => ({ name: String(name), type, id: hashOf([...encoder.encode(String(name))]) }))
    .toSorted((a, b) => a.id - b.id)
    .map(({ id, name, type }): Parts.Field => ({
      name,
      head: Uint8Array.from(varint(8 * id)),
      isOptional: SchemaAST.isOptional(type),
      part: partOf(type, compiler)
    }))
  const ordered = compiler.order === "Schema" ? propertySignatures : [...fields, ...tag === undefined ? [] : [tag]]
  return Parts.struct(fields, ordered.map(({ name }) => String(name)), tag)
}

const leaves = { string: Parts.string, number: Parts.number, boolean: Parts.boolean }

const unionOf = (members: ReadonlyArray<AST>, compiler: Compiler): Parts.Part => {
  const literals = new Set<unknown>()
  const variants: Array<Parts.Variant> = []
  const others: Array<Parts.Part> = []
  for (const member of members) {
    const [tag] = tagsOf(member)
    if (member._tag === "Literal") literals.add(member.literal)
    else if (member._tag !== "Objects" || tag === undefined) others.push(partOf(member, compiler))
    else variants.push({ tag, hash: hashOfTag(tag), part: structOf(member, compiler, tag) })
  }
  for (const type of literalTypes) {
    if ([...literals].some((literal) => typeof literal === type)) others.push(leaves[type]((one) => literals.has(one)))
  }
  return variants.length === 0 && others.length <= 1 ? others[0] ?? Parts.declining : Parts.union(variants, others)
}

/** Another array sends only the values that contain it to Effect, not all members of its union. */
const arrayOf = (ast: SchemaAST.Arrays, compiler: Compiler): Parts.Part => {
  const [item] = ast.rest
  const isTexts = childrenOf(ast).length === 1 && item?._tag === "String" && isPlain(item)
  return isTexts ? Parts.texts(partOf(item, compiler), checkOf(ast)) : Parts.declining
}

const newPart = (ast: AST, compiler: Compiler): Parts.Part => {
  if (ast._tag === "Number") return Parts.number(checkOf(ast))
  if (ast._tag === "String") return Parts.string(checkOf(ast))
  if (ast._tag === "Boolean") return Parts.boolean(checkOf(ast))
  if (ast._tag === "Null") return Parts.constant(Parts.kinds.null, null)
  if (ast._tag === "Undefined" || ast._tag === "Void") return Parts.constant(Parts.kinds.undefined, undefined)
  if (ast._tag === "Objects") return structOf(ast, compiler)
  if (ast._tag === "Literal" || ast._tag === "Union") return unionOf(membersOf(ast), compiler)
  if (ast._tag === "Arrays") return arrayOf(ast, compiler)
  const parameters = childrenOf(ast).map((child) => partOf(child, compiler))
  return declarations.get(findRepresentation(ast)?.id)?.(...parameters) ?? Parts.declining
}

const partOf = (ast: AST, compiler: Compiler): Parts.Part => {
  const part = compiler.known.get(ast) ?? newPart(ast, compiler)
  compiler.known.set(ast, part)
  return part
}

/** Returns `undefined` if the schema is not plain. SchemaBinary must have accepted it. */
export const compile = (root: AST): Parts.Part | undefined => {
  const all = new Set([root])
  for (const ast of all) for (const child of childrenOf(ast)) all.add(child)
  if (!isPlain(root) || [...all].some(hasOptions)) return undefined
  // With any check or transformation, Effect's parser builds all objects again.
  const isRebuilt = [...all].some(({ checks, encoding }) => (checks ?? encoding) !== undefined)
  // Otherwise that depends on the parts that only Effect knows.
  if (!isRebuilt && ![...all].every(isPlain)) return undefined
  return partOf(root, { order: isRebuilt ? "Schema" : "Bytes", known: new Map() })
}
