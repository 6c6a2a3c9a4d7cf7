/**
 * A SQL transaction can also add jobs, write keys and check conditions in the key-value store. This
 * module passes that *part* of the transaction to the store.
 */
import * as Effect from "effect/Effect"
import { codecs, decoded, scopedRequest } from "../../../../layers/kv/full-path/Messages.ts"
import type { Compare, Operation } from "../../../../layers/kv/full-path/Operations.ts"
import { isScoped } from "../../../../layers/kv/full-path/Scoped.ts"
import { asPart } from "../../../../layers/kv/machine/DatabasePart.ts"
import { partProblem } from "../../../../layers/kv/machine/Validation.ts"
import { unwrap } from "../../../../layers/kv/rights/Scope.ts"
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import type { ApplyToStore, Committed } from "../../../../services/StateMachine.ts"

const operationOf = (part: Uint8Array): Operation | undefined => {
  const command = decoded(codecs.command, unwrap(part).bytes)
  return command?._tag === "Write" ? command.operation : undefined
}

/**
 * Applies the part of a transaction that is for the store, which the caller passes as
 * `committed.command`. Returns the store's reply if the store has refused it, or if a condition is
 * false.
 */
export const applyPart = (
  store: ApplyToStore | undefined,
  committed: Committed
): Effect.Effect<Uint8Array | undefined> => {
  if (store === undefined || operationOf(committed.command) === undefined) return Effect.succeed(Reply.unreadable)
  return Effect.map(store(asPart(committed)), (reply) => {
    const result = reply[0] === Reply.understood ? decoded(codecs.result, reply.subarray(1)) : undefined
    const isDone = result?._tag === "Done" && (result.result._tag !== "Ran" || result.result.succeeded)
    return isDone ? undefined : reply
  })
}

/**
 * Returns a query that only evaluates the conditions. It uses `RunAsEtcd`, because `Run` has too
 * low a limit on the number of conditions.
 */
const asking = (compare: ReadonlyArray<Compare>): Uint8Array =>
  codecs.query.encode({ _tag: "RunAsEtcd", operation: { _tag: "Txn", compare, then: [], else: [] } })

/**
 * Asks the store whether the conditions of `part` hold now. If they don't, returns the reply that
 * `applyPart` would return. Returns `undefined` in every other case, and in any doubt.
 */
export const precheck = Effect.fnUntraced(function*(
  query: (bytes: Uint8Array) => Effect.Effect<Uint8Array>,
  part: Uint8Array
): Effect.fn.Return<Uint8Array | undefined> {
  const operation = operationOf(part)
  if (operation?._tag !== "Txn" || operation.compare.length === 0 || operation.else.length > 0) return undefined
  // Ask without the token's scope, which would hide the keys that the token may read but not write.
  const reply = yield* query(asking(operation.compare))
  const answer = reply[0] === Reply.understood ? decoded(codecs.answer, reply.subarray(1)) : undefined
  if (answer?._tag !== "Done" || answer.result._tag !== "Ran" || answer.result.succeeded) return undefined
  // Report the false condition only if `applyPart` would get as far as checking it. Before the
  // store reads any key, it refuses a part that is invalid, or whose lease the token may not use.
  if (partProblem(operation) !== undefined) return undefined
  if (isScoped(part)) {
    const permitted = yield* query(scopedRequest.encode({ ...scopedRequest.decode(part), request: asking([]) }))
    if (permitted[0] !== Reply.understood) return undefined
  }
  return Reply.success(codecs.result.encode(answer))
})
