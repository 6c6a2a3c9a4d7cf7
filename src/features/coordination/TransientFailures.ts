/** The errors of the store requests that locks, elections, semaphores and barriers send. */
import type { RangeError, WriteError } from "../../layers/kv/KeyValueClient.ts"
import { untilLevelPart } from "../../services/errors/Refusal.ts"

/**
 * The errors of a request to the store.
 *
 * @category errors
 * @since 0.5.0
 */
export type RequestError = RangeError | WriteError

/**
 * Returns true if a request failed because the servers have not yet agreed on the feature level
 * that it needs. In a new cluster, they agree only once the last server has started.
 */
export const isNotReady = (
  error: { readonly _tag: string; readonly reason?: unknown; readonly part?: unknown }
): boolean =>
  (error._tag === "Malformed" && error.reason === "TooNew") ||
  (error._tag === "Unauthorized" && String(error.part).startsWith(untilLevelPart))
