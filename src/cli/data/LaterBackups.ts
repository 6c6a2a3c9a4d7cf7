/**
 * Looks for later backups in the folder of a backup that is being restored.
 *
 * A backup knows nothing of the clusters that came after it. Usually the clock takes a new cluster
 * above all of them. But a restore of a cluster that was itself just restored begins ahead of the
 * clock (`Succession.ts`). The backup for such a restore normally lies beside the older ones, so a
 * restore of an older one must begin as high as a restore of that backup would.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { open, readdir, stat } from "node:fs/promises"
import { dirname, extname, join } from "node:path"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import * as RestoredId from "../../layers/wire/RestoredId.ts"
import * as SnapshotFormat from "../../layers/wire/SnapshotFormat.ts"

export interface Later {
  readonly path: string
  /** The index after which a restore of this backup would begin. */
  readonly index: LogIndex
}

const readHead = async (path: string, buffer: Buffer): Promise<SnapshotFormat.Head | undefined> => {
  // Opening a named pipe would wait for its writer.
  if (!(await stat(path)).isFile()) return undefined
  await using file = await open(path)
  const { bytesRead } = await file.read(buffer)
  const opening = SnapshotFormat.decodeHead(buffer.subarray(0, bytesRead), SnapshotFormat.sharedVersion)
  return opening?._tag === "Head" ? opening.head : undefined
}

/**
 * Returns the backup beside `file` whose restore would begin furthest ahead of the clock, if there
 * is one. `last` is the last index of `file`. Reads only the heads of files that end like `file` or
 * with `.snapshot`, and skips those that it can't read.
 */
export const findAhead = (file: string, last: LogIndex, restoredAtMs: number): Effect.Effect<Later | undefined> =>
  Effect.promise(async () => {
    const names = file === "-" ? [] : await readdir(dirname(file)).catch(() => [])
    const buffer = Buffer.allocUnsafe(SnapshotFormat.headBytesMax)
    let highest: Later | undefined
    for (const name of names.filter((one) => [".snapshot", extname(file)].includes(extname(one)))) {
      const path = join(dirname(file), name)
      const head = await readHead(path, buffer).catch(() => undefined)
      if (head === undefined || head.last.index <= last) continue
      // Servers that were restored before this one may already have saved a backup.
      if (head.clusterId.startsWith(RestoredId.prefixAt(restoredAtMs))) continue
      const index = Succession.indexAfter(head, restoredAtMs) ?? head.last.index + Succession.gap
      if (index > (highest?.index ?? Succession.indexAt(restoredAtMs))) highest = { path, index }
    }
    return highest
  })
