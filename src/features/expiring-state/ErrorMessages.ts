/**
 * Error messages for the Effect services that Titan implements, such as `KeyValueStore`. Each
 * contains the store's own message, which says whether the request was applied and what to do.
 */
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Limits from "../../layers/kv/model/Limits.ts"

const shownMax = 60

export const shown = (key: string): string => JSON.stringify(key.length > shownMax ? `${key.slice(0, shownMax)}…` : key)

/** Returns the message for a failed operation. It names the operation and the caller's key. */
export const describe = (operation: string, error: { readonly message: string }, prefix: string, key?: string) => {
  if (key === undefined) return `${operation} failed: ${error.message}`
  // If the store's key, `prefix + key`, is invalid, mention the prefix. The prefix counts towards
  // the limit on a key's length, but the caller doesn't know about it.
  const hint = Limits.keyProblem(prefix + key) === undefined ? "" : `, including the prefix ${prefix}`
  return `${operation} of ${shown(key)} failed: ${error.message}${hint}`
}

/** Logs an error that has no caller to receive it, at Effect's log level for unhandled errors. */
export const report = (message: string, error: unknown): Effect.Effect<void> =>
  Effect.withFiber((fiber) => {
    const level = fiber.getRef(References.UnhandledLogLevel)
    return level === undefined ? Effect.void : Effect.logWithLevel(level)(message, error)
  })
