/**
 * Finds the places at which a tree that is read may keep its blocks (`Blocks.ts`). That saves an
 * array for each entry of a map. Only a collection can read blocks; other schemas expect pairs.
 */
import type * as SchemaAST from "effect/SchemaAST"
import { isCollectionSchema } from "./DeclaredTypes.ts"
import { isOwnKey } from "./OwnTrees.ts"

/** Returns true if these keys lead through plain structs to a collection. */
export const isCollectionAt = (ast: SchemaAST.AST, path: ReadonlyArray<string | undefined>): boolean => {
  if (ast.encoding !== undefined) return false
  if (ast._tag !== "Objects") return path.length === 0 && isCollectionSchema(ast)
  const field = ast.propertySignatures.find(({ name }) => name === path[0])
  if (field === undefined || !isOwnKey(field) || ast.indexSignatures.length > 0) return false
  return isCollectionAt(field.type, path.slice(1))
}
