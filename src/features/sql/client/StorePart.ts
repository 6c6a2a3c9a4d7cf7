/**
 * Collects the jobs, keys and conditions of a transaction into one command for the key-value store,
 * which takes effect together with the transaction's SQL statements.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { expecting, malformed } from "../../../layers/kv/client/StoreAccess.ts"
import type * as Txn from "../../../layers/kv/client/Txn.ts"
import { codecs, decoded } from "../../../layers/kv/full-path/Messages.ts"
import type * as Operations from "../../../layers/kv/full-path/Operations.ts"
import { tooManyParts } from "../../../layers/kv/model/Limits.ts"
import { Unauthorized } from "../../../services/client/ClientErrors.ts"
import { foreignLeasePart } from "../../../services/errors/Refusal.ts"
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import { DatabaseError, type SqlFailure } from "./DatabaseError.ts"

/**
 * Converts an operation for `StorePart.include`. The result is a deep copy, because the program may
 * reuse its buffers before the commit.
 */
export const toStorePart = ({ operation }: Txn.Operation<unknown>): Effect.Effect<Operations.Txn, SqlFailure> => {
  if (Result.isFailure(operation)) return Effect.fail(malformed(operation.failure))
  const copy = decoded(codecs.command, codecs.command.encode({ _tag: "Write", operation: operation.success }))
  return copy?._tag === "Write" && copy.operation._tag === "Txn"
    ? Effect.succeed(copy.operation)
    : Effect.fail(malformed("this operation of the store has too many parts; split it"))
}

const falseCondition = (): DatabaseError =>
  new DatabaseError({
    reason: "Condition",
    message: "not applied: a condition of require is false; read its keys, and decide again"
  })

/**
 * Fails with the error for a commit whose command the key-value store has refused. `reply` is the
 * store's answer.
 */
export const storeRefusal = (reply: Uint8Array): Effect.Effect<never, SqlFailure> => {
  if (Reply.isDenied(reply)) return Effect.fail(new Unauthorized({ attempts: [], part: foreignLeasePart }))
  // `toStorePart` has checked that each part can be decoded. So if the server can't decode the
  // command, it must have too many parts.
  if (reply[0] === Reply.unreadable[0]) return Effect.fail(malformed(tooManyParts))
  return Reply.read(reply, codecs.result).pipe(
    Effect.flatMap((result) => expecting(result, ["Done"])),
    Effect.andThen(() => Effect.fail(falseCondition()))
  )
}

export class StorePart {
  readonly #operations: Array<Operations.Operation> = []
  readonly #conditions: Array<Operations.Compare> = []

  /** Adds a result of `toStorePart`. Its conditions become those of the whole transaction. */
  include({ compare, then }: Operations.Txn): void {
    for (const operation of then) this.#operations.push(operation)
    for (const condition of compare) this.#conditions.push(condition)
  }

  /** Returns the present position, for `rollbackTo`. */
  mark(): number {
    return this.#operations.length
  }

  /**
   * Removes the operations that were added since `mark`. Conditions stay, because the program may
   * have acted on the assumption that they hold.
   */
  rollbackTo(mark: number): void {
    this.#operations.splice(mark)
  }

  /** Returns the command of the store, or `undefined` if the transaction needs none. */
  command(): Uint8Array | undefined {
    if (this.#operations.length + this.#conditions.length === 0) return undefined
    const operation: Operations.Txn = { _tag: "Txn", compare: this.#conditions, then: this.#operations, else: [] }
    return codecs.command.encode({ _tag: "Write", operation })
  }
}
