/**
 * Renumbers the store after `titan recover` has rebuilt a cluster that lost servers
 * (`StateMachine.renumber`). Revisions and lease ids are log indices. Those that come from the last
 * entries of the log get new numbers, because the lost servers may have had other entries at those
 * indices.
 *
 * Clients of the lost servers may hold the old numbers. After the renumbering, an old revision or
 * fencing token matches no key, and an old lease id names no lease. The order of all revisions
 * stays the same, because locks depend on it.
 *
 * If a revision is renumbered, the history of changes is deleted. A read at an old revision would
 * need the changes after that revision, and the lost servers may have had different changes.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { renumbered, type Renumbering } from "../../../domain/Numbering.ts"
import type { Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { State } from "../store/State.ts"
import * as StoredValue from "../store/StoredValue.ts"

/**
 * Renumbers the leases, and returns a map from old to new id for those whose id has changed. An id
 * is normally the index of the entry that granted the lease. An id that a client has chosen is
 * replaced too, if it lies in the range of the renumbered indices.
 */
function* renumberLeases({ grants, pace }: State, renumbering: Renumbering): Steps<ReadonlyMap<number, number>> {
  const ids = new Map<number, number>()
  const { after, by } = renumbering
  for (const [lease, { owner, revision, ttlMs }] of grants.view().entries) {
    if (pace.isDue(2)) yield
    const isIndex = lease > after && lease <= after + by
    if (!isIndex && revision <= after) continue
    grants.end(lease)
    let id = isIndex ? lease + by : lease
    while (grants.get(id) !== undefined) id++
    grants.grant(id, { ttlMs, revision: renumbered(renumbering, revision), owner })
    if (id !== lease) ids.set(lease, id)
  }
  return ids
}

/** Returns a copy of a stored value with renumbered revisions, and with `lease` as its lease id. */
const renumberedValue = (
  { values }: State,
  stored: StoredValue.StoredValue,
  renumbering: Renumbering,
  lease: number
): StoredValue.StoredValue =>
  values.make(StoredValue.value(stored), {
    revision: renumbered(renumbering, StoredValue.revision(stored)),
    createRevision: renumbered(renumbering, StoredValue.createRevision(stored)),
    version: StoredValue.version(stored),
    lease
  })

const compactAll = (state: State, revision: LogIndex): void => {
  state.compact(state.revision)
  state.revision = revision
  state.compactedRevision = revision
}

export function* renumber(state: State, renumbering: Renumbering): Steps<void> {
  const { grants, keys, pace } = state
  const leases = yield* renumberLeases(state, renumbering)
  for (const [key, stored] of keys.view().entries()) {
    if (pace.isDue(2)) yield
    const former = StoredValue.lease(stored)
    const lease = leases.get(former) ?? former
    if (lease !== former || StoredValue.revision(stored) > renumbering.after) {
      const next = renumberedValue(state, stored, renumbering, lease)
      state.values.leave(stored)
      state.values.use(next)
      keys.set(key, next)
    }
    // A renumbered lease was granted again without its keys, so attach each key to it again.
    if (lease !== 0) grants.attach(lease, key)
  }
  if (state.revision > renumbering.after) compactAll(state, renumbered(renumbering, state.revision))
}
