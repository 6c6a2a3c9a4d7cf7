/** Constructs payloads as Effect's `RpcClient` does. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import { describe, Malformed } from "../machine/encoding/Reply.ts"
import { allParts } from "../machine/encoding/SchemaLayout.ts"
import { type MachineError, wrap } from "./MachineError.ts"
import { countedTag, type Procedure, requestOf } from "./Procedures.ts"

/** True for a field with a default, and for a class, which `make` builds from its fields. */
const isConstructed = (ast: SchemaAST.AST): boolean =>
  ast.context?.constructorDefault !== undefined || (ast._tag === "Declaration" && ast.encoding !== undefined)

type Constructor = (payload: object | undefined) => Effect.Effect<object | void, MachineError>

const refuse = (problem: string): Effect.Effect<never, MachineError> =>
  Effect.fail(wrap(new Malformed({ message: `not applied: ${problem}`, reason: "Unencodable" })))

/**
 * Returns `undefined` for the usual payload, whose encoding does all that `make` would. A check of
 * the whole payload needs `make`, because the encoding also shows it the tag.
 */
export const constructorOf = (procedure: Procedure): Constructor | undefined => {
  const { _tag, payloadSchema } = procedure
  const { ast } = payloadSchema
  if (ast.checks === undefined && !allParts(ast).some(isConstructed)) return undefined
  const isRequest = ast.checks && Schema.is(requestOf(procedure))
  // Runs at the call, so that a retry of its effect repeats the same defaults, such as an id.
  return (payload) => {
    try {
      const made = payloadSchema.make({ ...payload })
      return isRequest?.({ ...made, _tag }) === false ? refuse(countedTag(_tag)) : Effect.succeed(made)
    } catch (thrown) {
      const { cause } = Object(thrown)
      const problem = SchemaIssue.isIssue(cause) ? new Schema.SchemaError(cause).message : describe(thrown)
      return refuse(`not a payload of ${_tag}: ${problem}`)
    }
  }
}
