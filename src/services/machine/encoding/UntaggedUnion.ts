/** Explains why SchemaBinary refuses a union, because its own error names no place and no cure. */
import * as SchemaAST from "effect/SchemaAST"
import { partsOf } from "./SchemaLayout.ts"

const isUntagged = ({ propertySignatures }: SchemaAST.Objects): boolean =>
  !propertySignatures.some(({ type }) => type._tag === "Literal" && !SchemaAST.isOptional(type))

const shown = ({ propertySignatures }: SchemaAST.Objects): string =>
  `{ ${propertySignatures.map(({ name }) => String(name)).join(", ")} }`

/** Finds the first union with several untagged structs, and describes those structs. */
const findStructs = (root: SchemaAST.AST): string | undefined => {
  const all = new Set([SchemaAST.toEncoded(root)])
  for (const ast of all) {
    const structs = ast._tag === "Union" ? ast.types.filter(SchemaAST.isObjects).filter(isUntagged) : []
    if (structs.length > 1) return `${structs.map(shown).join(" and ")} have no tag`
    for (const part of ast._tag === "Suspend" ? [ast.thunk()] : partsOf(ast)) all.add(part)
  }
  return undefined
}

/**
 * If `cause` is SchemaBinary's error for a union whose members it can't tell apart, returns a
 * clearer error. Returns any other error as it is.
 */
export const explained = (cause: unknown, ast: SchemaAST.AST): unknown => {
  if (!(cause instanceof Error) || !cause.message.includes("not uniquely identifiable")) return cause
  const reason = findStructs(ast) ?? "two of them are encoded alike, such as two arrays or two kinds of string"
  return new TypeError(
    `a schema has a union whose members are not uniquely identifiable: ${reason}. `
      + "Give each member a tag, with Schema.TaggedUnion or Schema.TaggedStruct",
    { cause }
  )
}
