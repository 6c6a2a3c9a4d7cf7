/** The part of the store that a request of a limited token may use (`v2/Scoped.ts`). */
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import type { Grants } from "../store/Grants.ts"
import type { State } from "../store/State.ts"
import { decoded, scopedRequest, type StoreCommand, type StoreQuery } from "../v2/Messages.ts"
import { isScoped, type Scoped } from "../v2/Scoped.ts"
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
   * Returns true if the token has granted the lease, or if the lease has keys and all are in the
   * scope. A lease without keys may get some in a moment, so only its owner may use it.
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
   * for another timeline is never denied: its lease id refers to a different lease, and the store
   * won't execute it anyway, but answers with the present timeline.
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
