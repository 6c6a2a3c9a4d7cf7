/**
 * Chooses the member of a union that converts a value: the narrowest member that keeps all of the
 * value's properties, or else the narrowest member that accepts the value.
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { findRepresentation, resolved } from "../encoding/SchemaLayout.ts"
import { absent, type Compiler, type Convert, expected, inSlices, Refusal, Task } from "./Conversion.ts"
import { unmarked } from "./Defaults.ts"
import { isOmitted } from "./Structs.ts"
import type { Properties } from "./Tree.ts"

/**
 * Ranks the members of a union: a wider member accepts more values. A *tag* is a required field
 * with a literal type, such as `_tag`. A struct with tags gets -1 for each, so that it is tried
 * before a struct with fewer.
 */
const Width = { Instance: -1000, Exact: 0, Struct: 1, Json: 2, Unknown: 3, Void: 4 } as const

export const isJson = (ast: SchemaAST.Declaration): boolean =>
  /^effect\/schema\/(Mutable)?Json$/.test(findRepresentation(ast)?.id ?? "")

/** Returns a quick test for values whose tags belong to another member of a union. */
const exclusion = ({ isWriting }: Compiler, member: SchemaAST.AST): (value: Properties) => boolean => {
  const ast = resolved(isWriting ? SchemaAST.toType(member) : SchemaAST.toEncoded(member))
  const tags = (ast._tag === "Objects" ? ast.propertySignatures : []).flatMap(({ name, type }) =>
    type._tag === "Literal" ? [{ key: String(name), literal: type.literal }] : []
  )
  return (value) =>
    tags.some(({ key, literal }) =>
      unmarked(value[key]) !== literal && Object.hasOwn(value, key) && !isOmitted(value[key])
    )
}

/** Lists the members of a union, and replaces a nested union with its own members. */
const membersOf = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> => {
  if (ast.encoding !== undefined || ast.checks !== undefined) return [ast]
  if (ast._tag === "Suspend") return membersOf(ast.thunk())
  return ast._tag === "Union" ? ast.types.flatMap(membersOf) : [ast]
}

const widthOf = (ast: SchemaAST.AST): number => {
  switch (ast._tag) {
    case "Suspend":
      return widthOf(ast.thunk())
    case "Union":
      return Math.max(...ast.types.map(widthOf))
    case "Objects": {
      const tags = ast.propertySignatures.filter(({ type }) => type._tag === "Literal" && !SchemaAST.isOptional(type))
      return tags.length === 0 ? Width.Struct : -tags.length
    }
    case "Declaration":
      return isJson(ast) ? Width.Json : Width.Exact
    case "Unknown":
    case "Any":
    case "ObjectKeyword":
      return Width.Unknown
    case "Void":
      return Width.Void
    default:
      return Width.Exact
  }
}

interface Member {
  readonly width: number
  readonly convert: Convert
  /**
   * Replaces `convert` once a narrower member has accepted the value but dropped properties. A
   * member such as `Unknown` accepts anything, so this function refuses the values that the member
   * can't store.
   */
  readonly strictly: Convert
  readonly excludes: (value: Properties) => boolean
}

const memberOf = (compiler: Compiler, ast: SchemaAST.AST): Member => {
  const encoded = widthOf(SchemaAST.toEncoded(ast))
  // Try a class before the structs, which would accept an instance's fields and lose its type.
  const isInstance = compiler.isWriting && ast._tag === "Declaration" && !isJson(ast)
  const convert = compiler.of(ast)
  const isUntyped = widthOf(ast) === Width.Unknown && (ast.encoding ?? ast.checks) === undefined
  return {
    width: isInstance ? Width.Instance + encoded : encoded,
    convert,
    strictly: isUntyped ? compiler.of(Schema.Json.ast) : encoded < Width.Unknown ? convert : () => expected("a type"),
    excludes: exclusion(compiler, ast)
  }
}

export const union = (compiler: Compiler, ast: SchemaAST.Union): Convert => {
  const members = ast.types.flatMap(membersOf).map((one) => memberOf(compiler, one))
  members.sort((a, b) => a.width - b.width)
  return inSlices(function*(value, run) {
    const { dropped, inexact, lost } = run
    let partial: unknown = absent
    let isPartialLossy = false
    let partialInexact = inexact
    let deepest: Refusal | undefined
    for (const { convert, excludes, strictly } of members) {
      if (run.pace.isDue(0.1)) yield
      if (typeof value === "object" && value !== null && excludes(value as Properties)) continue
      let result = partial === absent ? convert(value, run) : strictly(value, run)
      if (result instanceof Task) result = yield result
      if (result instanceof Refusal) {
        if (result.path.length > (deepest?.path.length ?? 0)) deepest = result
      } else if (run.dropped === dropped) return result
      else if (partial === absent || (isPartialLossy && run.lost === lost)) {
        partial = result
        partialInexact = run.inexact
        isPartialLossy = run.lost > lost
      }
      run.lost = lost
      run.inexact = inexact
      run.dropped = dropped
    }
    if (partial === absent) return deepest ?? expected("a member of the union")
    run.dropped++
    run.inexact = partialInexact
    if (isPartialLossy) run.lost++
    return partial
  })
}
