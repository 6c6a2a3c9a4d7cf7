/**
 * A scope holds the keys and leases that an access token with limited rights may use. A server
 * wraps the token's request with its scope (`full-path/Scoped.ts`), so that the store can make the
 * checks that depend on its state.
 */
import { decoded, scopedRequest, type StoreCommand, type StoreQuery } from "../full-path/Messages.ts"
import { isScoped, type Scoped } from "../full-path/Scoped.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import type { Grants } from "../store/Grants.ts"
import type { State } from "../store/State.ts"
import { KeySet } from "./KeySet.ts"

export class Scope {
  readonly owner: string
  readonly keys: KeySet
  readonly #leases: ReadonlyArray<number>
  #gapStarts: ReadonlyArray<ByteKey> | undefined

  constructor({ leases, owner, prefixes }: Scoped) {
    this.owner = owner
    this.keys = new KeySet(prefixes.map(ByteKeys.ofBytes))
    this.#leases = leases
  }

  /**
   * Returns true if the token may use the lease: either the token has granted it, or the lease has
   * keys and all of them are in the scope. A lease without keys may be about to get keys outside
   * the scope, so only its owner may use it.
   */
  hasLease(grants: Grants, lease: number): boolean {
    const grant = grants.get(lease)
    if (grant === undefined || grant.owner === this.owner) return grant !== undefined
    this.#gapStarts ??= this.keys.gapStarts
    return grants.firstKey(lease, "") !== undefined && this.#gapStarts.every((from) => {
      const key = grants.firstKey(lease, from)
      return key === undefined || this.keys.has(key)
    })
  }

  /**
   * Returns true if the request names a lease that exists and that the token may not use. A request
   * for another timeline, such as one from before a restore, is never denied. Its lease id refers
   * to a different lease, and the store won't execute the request anyway, but answers with the
   * present timeline.
   */
  isDenied({ grants, timeline }: State, request?: StoreCommand | StoreQuery): boolean {
    if (request?._tag === "InTimeline" && request.timeline !== timeline?.id) return false
    return this.#leases.some((lease) => grants.get(lease) !== undefined && !this.hasLease(grants, lease))
  }
}

/**
 * The valid names of a lease's owner: 1 to 255 printable ASCII characters. Snapshots store each
 * character, and the length, in one byte.
 */
const validOwner = /^[ -~]{1,255}$/

/**
 * Splits a scoped request into the inner request and its scope. Returns any other bytes unchanged,
 * without a scope. That includes a damaged scoped request, which the store then fails to decode.
 */
export const unwrap = (bytes: Uint8Array): { readonly bytes: Uint8Array; readonly scope: Scope | undefined } => {
  const scoped = isScoped(bytes) ? decoded(scopedRequest, bytes) : undefined
  return scoped === undefined || !validOwner.test(scoped.owner)
    ? { bytes, scope: undefined }
    : { bytes: scoped.request, scope: new Scope(scoped) }
}
