/** Constructs payloads as Effect's `RpcClient` does. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import { Malformed } from "../machine/encoding/Reply.ts"
import { allParts } from "../machine/encoding/SchemaLayout.ts"
import { type MachineError, wrap } from "./MachineError.ts"
import type { Procedure } from "./Procedures.ts"

/** True for a field with a default, and for a class, which `make` builds from its fields. */
const isConstructed = (ast: SchemaAST.AST): boolean =>
  ast.context?.constructorDefault !== undefined || (ast._tag === "Declaration" && ast.encoding !== undefined)

type Constructor = (payload: object | undefined) => Effect.Effect<object | void, MachineError>

/**
 * Returns `undefined` for the usual payload, whose encoding does all that `make` would. A check of
 * the whole payload needs `make`, because the encoding also shows it the tag.
 */
export const constructorOf = ({ _tag, payloadSchema }: Procedure): Constructor | undefined => {
  const { ast } = payloadSchema
  if (ast.checks === undefined && !allParts(ast).some(isConstructed)) return undefined
  return (payload) =>
    Effect.mapError(payloadSchema.makeEffect({ ...payload }), (issue) => {
      const message = `not applied: not a payload of ${_tag}: ${new Schema.SchemaError(issue).message}`
      return wrap(new Malformed({ message, reason: "Unencodable" }))
    })
}
