/** Sends a write or deletion of one key, and finds out its outcome if the answer is lost. */
import { RequestFailed } from "../state/Requests.ts"
import type { StoredKey, Written } from "./StoreRequests.ts"

/** The value that a write stores, or `undefined` for a deletion. */
export type Wanted = Uint8Array | undefined

const isSame = (a: Uint8Array, b: Uint8Array): boolean => a.length === b.length && a.every((byte, i) => byte === b[i])

/** The outcome of a write. Unless it is `Written`, the user decides whether to try again. */
export type Outcome =
  | { readonly _tag: "Written" }
  /** Another client has changed the key, so nothing was written. */
  | { readonly _tag: "Conflict"; readonly stored: StoredKey | undefined }
  | { readonly _tag: "Refused"; readonly message: string }
  /**
   * The server's answer was lost, and the key has not changed so far. The write may still arrive.
   */
  | { readonly _tag: "Missing" }

/**
 * Infers the outcome of a write whose answer was lost. `seen` is the key as the user saw it before
 * the write, and `now` is the key as read afterwards.
 *
 * After `Missing`, the user can safely send the write again. Both copies require the revision of
 * `seen`, so at most one of them is applied.
 */
export const outcomeOf = (seen: StoredKey | undefined, wanted: Wanted, now: StoredKey | undefined): Outcome => {
  const isWritten = wanted === undefined ? now === undefined : now !== undefined && isSame(now.value, wanted)
  if (now?.revision === seen?.revision) return { _tag: "Missing" }
  return isWritten ? { _tag: "Written" } : { _tag: "Conflict", stored: now }
}

export interface WriteRequest {
  readonly seen: StoredKey | undefined
  readonly wanted: Wanted
  readonly send: () => Promise<Written>
  readonly read: () => Promise<StoredKey | undefined>
  /** Called before each read that tries to find out the outcome of the write. */
  readonly onUnknown: () => void
  readonly pause: () => Promise<unknown>
}

/** Sends a write. If its outcome is unknown, reads the key until a server answers. */
export const write = async (request: WriteRequest): Promise<Outcome> => {
  const { onUnknown, pause, read, seen, send, wanted } = request
  try {
    return await send()
  } catch (error) {
    if (!(error instanceof RequestFailed)) throw error
    if (error.outcome !== "unknown") return { _tag: "Refused", message: error.reason }
  }
  for (;;) {
    onUnknown()
    await pause()
    try {
      return outcomeOf(seen, wanted, await read())
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error
      if (error.status === 401 || error.status === 403) return { _tag: "Refused", message: error.reason }
    }
  }
}
