/**
 * The key-value store for the holder of a lock. Each write also checks, in the same transaction,
 * that the lock is still held.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Arguments from "../../layers/kv/Arguments.ts"
import { deleteProblem, putProblem } from "../../layers/kv/client/KeyOperations.ts"
import { conditional, refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../layers/kv/client/Txn.ts"
import * as TypedValues from "../../layers/kv/client/TypedValues.ts"
import { mayWrite } from "../../layers/kv/full-path/Operations.ts"
import { type LockLost, RevisionMismatch, type Service } from "../../layers/kv/KeyValueClient.ts"
import { bound } from "../../services/composition/BoundService.ts"
import { untilLeft } from "./LeaseEnd.ts"

/** The lock that the writes depend on. */
export interface Fence {
  readonly isHeld: Txn.Condition
  /** Returns the time until others may hold the lock. 0 if it is known to be lost. */
  readonly remainingMs: Effect.Effect<number>
  /**
   * Fails with `LockLost`. `outcome` says whether the write may have been applied. `isMissing` is
   * true if the cluster found that `isHeld` is false, so the lock's key is gone.
   */
  readonly fail: (outcome: LockLost["outcome"], isMissing?: boolean) => Effect.Effect<never, LockLost>
}

interface Fenced extends Fence {
  readonly store: Service
}

/**
 * Runs an operation if the lock is held, and returns its result. The operation is sent even in the
 * grace period, when the lease is about to end and the work is told to stop, because the lease can
 * still be renewed.
 */
const held = Effect.fnUntraced(function*<A>({ fail, isHeld, remainingMs, store }: Fenced, operation: Txn.Operation<A>) {
  if ((yield* remainingMs) <= 0) return yield* fail("not-applied")
  /** Fails if the lease ends before the answer arrives. The write may have been applied. */
  const overtaken = Effect.andThen(untilLeft(store, remainingMs, 0), fail("unknown"))
  const done = yield* Effect.raceFirst(store.txn(Txn.if(isHeld).then(operation)), overtaken)
  return done.succeeded ? { revision: done.revision, result: done.results[0] } : yield* fail("not-applied", true)
})

/** Runs a write of one key that may depend on its revision. */
const write = Effect.fnUntraced(
  function*<A>(on: Fenced, key: string, write: Txn.Operation<A>, options: Arguments.Condition) {
    const { result, revision } = yield* held(on, conditional(key, write, options.ifRevision))
    if (result.succeeded) return { result: result.results[0], revision }
    return yield* new RevisionMismatch({ key, revision: result.results[0]?.revision ?? 0 })
  }
)

const put = Effect.fnUntraced(function*(on: Fenced, [key, value, options = {}]: Parameters<Service["put"]>) {
  yield* refuseIf(putProblem(key, value, options))
  const lease = options.lease === undefined ? {} : { lease: options.lease }
  const { revision } = yield* write(on, key, Txn.put(key, value, lease), options)
  return { revision }
})

const deleteKey = Effect.fnUntraced(function*(on: Fenced, [key, condition = {}]: Parameters<Service["delete"]>) {
  yield* refuseIf(deleteProblem(key, condition))
  const { result, revision } = yield* write(on, key, Txn.delete(key), condition)
  return { revision, deleted: result.deleted > 0 }
})

const deleteRange = Effect.fnUntraced(function*(on: Fenced, [keys, options]: Parameters<Service["deleteRange"]>) {
  // Leave an empty prefix to the store, which refuses it because it would delete everything.
  if (keys === "") return yield* on.store.deleteRange(keys, options)
  const { result, revision } = yield* held(on, Txn.delete(typeof keys === "string" ? { prefix: keys } : keys, options))
  return { ...result, revision }
})

/** Returns `store` with writes that fail with `LockLost` once the lock is lost. */
export const make = (store: Service, fence: Fence): Service => {
  const on: Fenced = { ...fence, store }
  const fenced: Service = {
    ...bound(store),
    put: (...given) => put(on, given),
    delete: (...given) => deleteKey(on, given),
    deleteRange: (...given) => deleteRange(on, given),
    txn: (txn, reading) => {
      const { operation } = txn
      if (!Result.isResult(operation) || !Result.isSuccess(operation) || !mayWrite(operation.success)) {
        return store.txn(txn, reading)
      }
      return Effect.map(held(on, txn), ({ result, revision }) => ({ ...result, revision }))
    },
    schema: (schema) => TypedValues.make(fenced, TypedValues.formatOf(schema))
  }
  return fenced
}
