/** Notices that the servers refuse a program that would otherwise try again forever. */
import * as Effect from "effect/Effect"
import * as Txn from "../../layers/kv/client/Txn.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { untilAnswered } from "../../services/retries/Retry.ts"

/**
 * Fails if this program may not write a key, and never succeeds. A job that has begun tries again
 * after every error.
 */
export const refusal = Effect.fnUntraced(function*(key: string) {
  // The condition never holds, but the servers check the right for both branches.
  const asked = (yield* KeyValueClient).txn(Txn.if(Txn.version(key).isBelow(0)).then(Txn.delete(key)))
  yield* Effect.catch(untilAnswered(asked), (error) => error._tag === "Unauthorized" ? error : Effect.void)
  return yield* Effect.never
})
