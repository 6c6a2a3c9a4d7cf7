/** Takes snapshots of the state, and restores them. */
import * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { StateHashing } from "../../../services/machine/interface/StateHashing.ts"
import * as Steps from "../../../services/scheduling/SlicedWork.ts"
import { storeName } from "../../../services/status/StateComparison.ts"
import { firstLevel } from "../../../support/Features.ts"
import type { ByteKey } from "./ChangeLog.ts"
import * as Content from "./Content.ts"
import { History } from "./History.ts"
import type { CountedPart } from "./PartSizes.ts"
import { State } from "./State.ts"

/**
 * Captures the present state, and returns a stream that writes it as a snapshot later. Capturing is
 * cheap, because the keys are copy-on-write (`KeyTable.ts`).
 */
export const capture = (state: State): Stream.Stream<Uint8Array> => {
  const keys = state.keys.view()
  const { compactedDeletions, compactedRevision, level, revision, timeline } = state
  return Content.write({
    lastRevision: revision,
    count: keys.size,
    entries: keys.entries(),
    level,
    compactedRevision,
    // Below this level, servers that started from a snapshot don't know the deletions.
    compactedDeletions: level < firstLevel.compactedDeletions ? undefined : compactedDeletions,
    leases: state.grants.view(),
    history: state.history.view(),
    timeline
  })
}

/**
 * Lets servers compare hashes of their stores. A hash covers keys and leases, and so also jobs and
 * locks, but not the history.
 */
export const hashing = (store: { readonly state: State }): StateHashing => ({
  name: storeName,
  // The hash is taken over the snapshot's bytes. A new snapshot format needs no new version here
  // if it begins with a feature level, because the level is the same on all servers.
  version: "1",
  isReady: () => store.state.level >= firstLevel.storeHashes,
  capture: Effect.sync(() => {
    const { grants, level, revision, timeline } = store.state
    const keys = store.state.keys.view()
    return Content.write({
      lastRevision: revision,
      count: keys.size,
      entries: keys.entries(),
      level,
      compactedRevision: 0,
      leases: grants.view(),
      history: new History(0).view(),
      timeline
    })
  })
})

/**
 * Reads the state from a snapshot. The changes in the restored history are numbered from `position`
 * on (see `ChangeLog`).
 */
export const restore = <E>(
  content: Stream.Stream<Uint8Array, E>,
  position: number,
  counted?: ReadonlyArray<CountedPart>
): Effect.Effect<State, E> =>
  Effect.suspend(() => {
    const state = new State(position, counted)
    const deleted: Array<ByteKey> = []
    return Content.read(content, {
      values: state.values,
      onLease: (lease, grant) => state.grants.grant(lease, grant),
      onRecord: (key, stored) => state.restoreKey(key, stored),
      onDeletion: (key) => void deleted.push(key),
      onChange: (revision, isDeleted, key, previous) => state.history.restore(revision, isDeleted, key, previous)
    }).pipe(
      Effect.tap(() => Steps.run(state.history.link(state.keys, state.pace))),
      Effect.map(({ compactedRevision, deletions, lastRevision, level, timeline }) => {
        state.revision = lastRevision
        state.compactedRevision = compactedRevision
        state.compactedDeletions = deletions === undefined ? undefined : deleted
        state.level = level
        state.timeline = timeline
        return state
      })
    )
  })
