/** Constructs payloads as Effect's `RpcClient` does. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import { describe, Malformed } from "../machine/encoding/Reply.ts"
import { allParts } from "../machine/encoding/SchemaLayout.ts"
import * as FilledFields from "../machine/keys/FilledFields.ts"
import { type MachineError, wrap } from "./MachineError.ts"
import { countedTag, type Procedure, requestOf } from "./Procedures.ts"

/** True for a field with a default, and for a class, which `make` builds from its fields. */
const isConstructed = (ast: SchemaAST.AST): boolean =>
  ast.context?.constructorDefault !== undefined || (ast._tag === "Declaration" && ast.encoding !== undefined)

type Constructor = (payload: object | undefined) => Effect.Effect<object | void, MachineError>

const refuse = (problem: string): Effect.Effect<never, MachineError> =>
  Effect.fail(wrap(new Malformed({ message: `not applied: ${problem}`, reason: "Unencodable" })))

/** Stands for a payload that its checks refuse once it has the field `_tag`. */
const hasCountedTag = Symbol()

/**
 * Returns `undefined` for the usual payload, whose encoding does all that `make` would. A check of
 * the whole payload needs `make`, because the encoding also shows it the tag.
 */
export const constructorOf = (procedure: Procedure): Constructor | undefined => {
  const { _tag, payloadSchema } = procedure
  const { ast } = payloadSchema
  if (ast.checks === undefined && !allParts(ast).some(isConstructed)) return undefined
  const isRequest = ast.checks && Schema.is(requestOf(procedure))
  const hasDefaults = allParts(ast).some(FilledFields.defaultOf)
  const noted = (given: object | undefined, made: object | void): object | void =>
    hasDefaults ? FilledFields.noted(made, FilledFields.find(ast, given, made)) : made
  const construct = (payload: object | undefined): Effect.Effect<object | void | typeof hasCountedTag, unknown> =>
    Effect.map(
      Effect.suspend(() => payloadSchema.makeEffect({ ...payload })),
      (made) => isRequest?.({ ...made, _tag }) === false ? hasCountedTag : noted(payload, made)
    )
  const finish = (exit: Exit.Exit<object | void | typeof hasCountedTag, unknown>): ReturnType<Constructor> => {
    if (Exit.isSuccess(exit)) {
      return exit.value === hasCountedTag
        ? refuse(countedTag(_tag))
        : Effect.succeed(exit.value)
    }
    const error = Cause.squash(exit.cause)
    // An asynchronous default goes on in its fiber, whose result every retry gets.
    if (Cause.isAsyncFiberError(error)) return Effect.flatMap(Fiber.await(error.fiber as Fiber.Fiber<object>), finish)
    const problem = SchemaIssue.isIssue(error) ? new Schema.SchemaError(error).message : describe(error)
    return refuse(`not a payload of ${_tag}: ${problem}`)
  }
  // Runs at the call, so that a retry of its effect repeats the same defaults, such as an id.
  return (payload) => finish(Effect.runSyncExit(construct(payload)))
}
