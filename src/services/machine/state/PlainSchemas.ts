/**
 * Recognizes the schemas that read a value back exactly as it was written, because they have no
 * transformation, no constructor and no ambiguous union. The guarantee covers only values that fit
 * the schema and have no oddity that a copy would lose, such as a class instance in place of a
 * struct (`Run.isIrregular`).
 */
import * as SchemaAST from "effect/SchemaAST"
import { allParts } from "../encoding/SchemaLayout.ts"
import { isContainer, typeOf } from "./DeclaredTypes.ts"
import { isOwnKey } from "./OwnTrees.ts"

const primitives = new Set<string>(["String", "Number", "Boolean", "BigInt", "Literal", "Null", "Undefined"])

export const isPrimitive = (ast: SchemaAST.AST): boolean =>
  ast._tag === "Union" ? ast.types.every(isPrimitive) : primitives.has(ast._tag)

const tagOf = (ast: SchemaAST.AST): unknown => {
  const type = ast._tag === "Objects" ? ast.propertySignatures.find(({ name }) => name === "_tag")?.type : undefined
  return type?._tag === "Literal" && !SchemaAST.isOptional(type) ? type.literal : undefined
}

const isPlainPart = (ast: SchemaAST.AST): boolean => {
  if (ast.encoding !== undefined) return false
  switch (ast._tag) {
    case "Arrays":
    case "Suspend":
      return true
    case "Objects":
      return ast.propertySignatures.every(isOwnKey) &&
        ast.indexSignatures.every(({ parameter }) => parameter._tag === "String" && parameter.encoding === undefined)
    case "Union": {
      const tags = ast.types.filter((member) => !isPrimitive(member)).map(tagOf)
      return tags.length <= 1 || (!tags.includes(undefined) && new Set(tags).size === tags.length)
    }
    case "Declaration":
      // Require primitive keys. The copy of an object may have another hash, which would change the
      // order of the collection.
      if (["HashMap", "HashSet"].includes(typeOf(ast))) return ast.typeParameters.slice(0, 1).every(isPrimitive)
      return isContainer(ast) || ["Date", "Uint8Array"].includes(typeOf(ast))
    default:
      return isPrimitive(ast)
  }
}

export const isPlainSchema = (ast: SchemaAST.AST): boolean => allParts(ast).every(isPlainPart)
