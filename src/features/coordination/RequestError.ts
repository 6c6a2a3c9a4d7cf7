/** The errors of the store requests that locks, elections, semaphores and barriers send. */
import type { RangeError, WriteError } from "../../layers/kv/KeyValueClient.ts"

/**
 * The errors of a request to the store.
 *
 * @category errors
 * @since 0.5.0
 */
export type RequestError = RangeError | WriteError
