/** Keeps backups and archives from filling their disk, which may also hold the server's data. */
import * as Effect from "effect/Effect"
import { stat, statfs } from "node:fs/promises"
import { StorageError } from "../../../services/Storage.ts"
import { byteSize } from "../../../services/text/Wording.ts"
import { logRoomBytes } from "../Limits.ts"
import * as BackupFile from "./BackupFile.ts"

export interface Need {
  readonly directory: string
  readonly dataDirectory: string | undefined
  readonly sizeBytes: number
  /**
   * Computes the bytes that must stay free for the server's next snapshots. It runs only if
   * `directory` and `dataDirectory` are on the same disk.
   */
  readonly snapshotRoomBytes: Effect.Effect<number, StorageError>
  /** The new file as the error message names it, such as "the backup". */
  readonly subject: string
  /** The end of the error message's advice, which begins "Free space, or …". */
  readonly advice: string
}

/** Fails if a new file doesn't fit, or would take the room that the server needs for its data. */
export const check = Effect.fnUntraced(function*(need: Need): Effect.fn.Return<void, StorageError> {
  const { dataDirectory, directory, sizeBytes } = need
  // The calls run one after another, so that a network share that hangs blocks only one thread.
  const { bavail, blocks, bsize, isShared } = yield* BackupFile.attempt("examine", directory, async () => ({
    ...await statfs(directory),
    isShared: dataDirectory !== undefined && (await stat(directory)).dev === (await stat(dataDirectory)).dev
  }))
  const reserved = isShared ? (yield* need.snapshotRoomBytes) + Math.min(logRoomBytes, blocks * bsize / 10) : 0
  // Skip the check if `blocks` is 0, because some network file systems report no size.
  if (blocks === 0 || sizeBytes + reserved <= bavail * bsize) return
  const forData = reserved === 0 ? "" : `, and the data directory on the same disk needs ${byteSize(reserved)}`
  const sizes = `${byteSize(bavail * bsize)} free, but ${need.subject} has ${byteSize(sizeBytes)}${forData}`
  const message = `${directory} has ${sizes}. Free space, or ${need.advice}`
  return yield* new StorageError({ reason: "DiskFull", path: directory, message })
})
