/**
 * The wrapper for a request of a limited token, when the permission depends on the state of the
 * store. Servers wrap the request after they have checked its keys (`rights/Decision.ts`), and the
 * store checks the rest when it executes the request. Wrapped commands need feature level 3.
 *
 * ```
 * scoped = 9 · Scoped
 * ```
 */
import { bytes, list, positive, struct, text, type TypeOf } from "../../wire/Encoding.ts"

export const scopedKind = 9

export const scoped = struct({
  /** The name of the token. It owns the leases that it grants. */
  owner: text,
  /** The keys for which the token has the role that the request needs. Lists leave out others. */
  prefixes: list(bytes),
  /** The request is denied if one of these leases exists and the token may not use it. */
  leases: list(positive),
  /** A command, query or watch of the store, in either protocol. */
  request: bytes
})
export type Scoped = TypeOf<typeof scoped>

export const isScoped = (request: Uint8Array): boolean => request[0] === scopedKind
