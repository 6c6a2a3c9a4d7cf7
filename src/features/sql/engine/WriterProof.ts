/**
 * Checks that a new writer, the leader's connection for writes, starts from the expected state of
 * the database. A `Stamp` identifies that state by its last log entry and a checksum of all pages.
 *
 * SQLite silently ignores a WAL from its first damaged frame on. Without this check, the writer
 * would then change an older state than the one that the servers have.
 */
import { closeSync, openSync } from "node:fs"
import { type Stamp, stampOf } from "../pages/PageLedger.ts"
import { readStampedPage, scanFrames } from "../pages/Wal.ts"

/** Returns the reason why the files at `path` are not the database with this stamp, if any. */
export const findDifference = (path: string, expected: Stamp): string | undefined => {
  const files = { main: openSync(path, "r"), wal: openSync(`${path}-wal`, "r") }
  try {
    let frameOfFirst = 0
    const damage = scanFrames(files.wal, (frame, page) => {
      if (page === 1) frameOfFirst = frame
    })
    if (damage !== undefined) return damage
    const { index, sum } = stampOf(readStampedPage(files, 1, frameOfFirst))
    const isSame = index === expected.index && sum === expected.sum
    return isSame ? undefined : `the file does not have the pages of entry ${expected.index}`
  } finally {
    closeSync(files.wal)
    closeSync(files.main)
  }
}
