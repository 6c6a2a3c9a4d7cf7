/** Builds the payload of a call as Effect's `RpcClient` does: fills defaults and runs checks. */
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
import { type AnyRequest, countedTag, type Procedure, requestOf } from "./Procedures.ts"

/**
 * Returns true if the schema's `make` does more than copy this field: if `make` fills in a default,
 * or builds an instance of a class.
 */
const isConstructed = (ast: SchemaAST.AST): boolean =>
  ast.context?.constructorDefault !== undefined || (ast._tag === "Declaration" && ast.encoding !== undefined)

type Constructor = (payload: object | undefined) => Effect.Effect<AnyRequest, MachineError>

const refuse = (problem: string): Effect.Effect<never, MachineError> =>
  Effect.fail(wrap(new Malformed({ message: `not applied: ${problem}`, reason: "Unencodable" })))

/** Signals a payload that passes its checks, but fails them once Titan adds the field `_tag`. */
const hasCountedTag = Symbol()

/**
 * Returns a function that builds a payload with the schema's `make`, and adds its `_tag`. Returns
 * `undefined` if the payload has no default, no class and no check of the whole struct, because
 * encoding it then does all that `make` would. A check of the whole struct needs `make`, because
 * the encoding runs that check only after `_tag` has been added, and never on the payload alone.
 */
export const constructorOf = (procedure: Procedure): Constructor | undefined => {
  const { _tag, payloadSchema } = procedure
  const { ast } = payloadSchema
  if (ast.checks === undefined && !allParts(ast).some(isConstructed)) return undefined
  const isRequest = ast.checks && Schema.is(requestOf(procedure))
  const hasDefaults = FilledFields.hasDefaults(ast)
  const requestFrom = (given: object | undefined, made: object | void): AnyRequest | typeof hasCountedTag => {
    const request = { ...made, _tag }
    if (isRequest?.(request) === false) return hasCountedTag
    return hasDefaults ? FilledFields.noted(request, FilledFields.find(ast, given, made)) : request
  }
  // The result is usually an `Exit` already, and then needs no fiber.
  const construct = (payload: object | undefined): Effect.Effect<AnyRequest | typeof hasCountedTag, unknown> => {
    try {
      return Effect.mapEager(payloadSchema.makeEffect({ ...payload }), (made) => requestFrom(payload, made))
    } catch (cause) {
      return Effect.die(cause)
    }
  }
  const finish = (exit: Exit.Exit<AnyRequest | typeof hasCountedTag, unknown>): ReturnType<Constructor> => {
    if (Exit.isSuccess(exit)) {
      return exit.value === hasCountedTag
        ? refuse(countedTag(_tag))
        : Effect.succeed(exit.value)
    }
    const error = Cause.squash(exit.cause)
    // This error means that a default is asynchronous. Await the fiber that is already computing
    // it, so that retries get the same value.
    if (Cause.isAsyncFiberError(error)) {
      return Effect.flatMap(Fiber.await(error.fiber as Fiber.Fiber<AnyRequest>), finish)
    }
    const problem = SchemaIssue.isIssue(error) ? new Schema.SchemaError(error).message : describe(error)
    return refuse(`not a payload of ${_tag}: ${problem}`)
  }
  // Construct the payload now, and not when the effect runs. A retry of the effect then sends the
  // same defaults, such as a generated id.
  return (payload) => finish(Effect.runSyncExit(construct(payload)))
}
