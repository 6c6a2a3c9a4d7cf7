/** Detects that the token lacks a right, so that a program ends instead of retrying forever. */
import * as Effect from "effect/Effect"
import * as Txn from "../../layers/kv/client/Txn.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { untilAnswered } from "../../services/retries/Retry.ts"

/**
 * Fails if the token may not write `key`, and otherwise waits forever. `titan cron` and
 * `titan queue work` race it against their work, which would retry after every error.
 */
export const refusal = Effect.fnUntraced(function*(key: string) {
  // Test the right to write without changing anything. The condition never holds, so nothing is
  // deleted, but the servers check the token's rights for both branches of a transaction.
  const asked = (yield* KeyValueClient).txn(Txn.if(Txn.version(key).isBelow(0)).then(Txn.delete(key)))
  yield* Effect.catch(untilAnswered(asked), (error) => error._tag === "Unauthorized" ? error : Effect.void)
  return yield* Effect.never
})
