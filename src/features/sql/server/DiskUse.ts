/** Tells the node what a database takes on the disk, and frees its working files on request. */
import * as Effect from "effect/Effect"
import type { DiskUse, Footprint } from "../../../services/machine/interface/DiskUse.ts"
import { reserveOf } from "../engine/SpaceLimit.ts"
import { pageBytes } from "../pages/ChangedPages.ts"
import type { ChangeHistory } from "../pages/ChangeHistory.ts"
import { distanceMax } from "../pages/RecentBytes.ts"
import type { Writes } from "./leader/Writes.ts"
import type { Replica } from "./Replica.ts"
import { delaySnapshot, type Phase } from "./SnapshotDelay.ts"

/**
 * Returns the disk space that shortening the history of changed rows to `keptBytes` would free. The
 * bytes count three times: once in the history's file, and twice in the room that the node reserves
 * for snapshots.
 */
const looseHistoryBytes = (history: ChangeHistory, keptBytes: number): number => {
  const inFile = history.excessOver(keptBytes)
  return inFile === 0 ? 0 : inFile + 2 * Math.max(0, history.bytes - keptBytes)
}

const footprintOf = ({ current, pages: { copy, history, ledger } }: Replica, historyBytes: number): Footprint => {
  const { recent, size, staged, usedBytes } = ledger
  const fileBytes = current._tag === "Pages" ? size * pageBytes : current.ledger.usedBytes
  const stagedBytes = staged?.changes.reduce((sum, { length }) => sum + length, staged.pages.length * pageBytes) ?? 0
  return {
    snapshotBytes: fileBytes + history.bytes + Math.min(recent.end, distanceMax) + stagedBytes,
    sharedBytes: current._tag === "Pages" ? ledger.versions.sharedPages(size) * pageBytes : 0,
    replaceableBytes: current.ledger.isShared ? fileBytes : 0,
    isRebuilding: copy === undefined,
    reserveBytes: reserveOf(usedBytes, fileBytes),
    looseBytes: looseHistoryBytes(history, historyBytes) + (copy?.file.walBytes ?? 0),
    isChanging: staged !== undefined
  }
}

const phaseOf = ({ pages: { copy, ledger } }: Replica): Phase =>
  ledger.staged !== undefined ? "Changing" : copy?.isWalLong === true ? "Settling" : "Idle"

/**
 * Returns the hooks with which the node manages a database's disk space. `demandOf` claims no space
 * for a command in advance. Instead the leader's SQLite process checks the free space for each
 * write, because only that process knows how many pages change.
 */
export const diskUseOf = (replica: Replica, writes: Writes): DiskUse => ({
  demandOf: () => "None",
  users: [{
    footprint: (historyBytes) => footprintOf(replica, historyBytes),
    delaySnapshot: (log) => delaySnapshot(() => phaseOf(replica), log),
    vacate: (until) => Effect.suspend(() => replica.pages.vacate(until)),
    release: Effect.fnUntraced(function*(historyBytes) {
      const { pages } = replica
      pages.history.shorten(historyBytes)
      yield* writes.closeWriter
      pages.copy?.file.flush()
      if ((pages.copy?.file.walBytes ?? 0) > 0) yield* pages.checkpoint
    })
  }]
})
