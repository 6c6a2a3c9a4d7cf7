/**
 * Wraps a request that was sent with an access token with limited rights, if the permission depends
 * on the state of the store. The server first checks that the token may use the request's keys
 * (`rights/Decision.ts`). The wrapper carries the token's rights to the store, which checks the
 * leases and hides other keys when it executes the request. Wrapped commands need feature level 3.
 *
 * ```
 * scoped = 9 · Scoped
 * ```
 */
import { bytes, list, positive, struct, text, type TypeOf } from "../../wire/Encoding.ts"

export const scopedKind = 9

export const scoped = struct({
  /** The name of the token. Leases that are granted with the token belong to this name. */
  owner: text,
  /**
   * The key prefixes for which the token has the role that the request needs. A list or a watch
   * leaves out all other keys.
   */
  prefixes: list(bytes),
  /** The request is denied if one of these leases exists and the token may not use it. */
  leases: list(positive),
  /** A command, query or watch of the store, in the encoding of `fast-path` or `full-path`. */
  request: bytes
})
export type Scoped = TypeOf<typeof scoped>

export const isScoped = (request: Uint8Array): boolean => request[0] === scopedKind
