/**
 * Stores and reads a restored cluster's *origin*: the archive folder and the revision from which it
 * was restored. A restored server has this record in its file `origin`, and copies it to
 * `HISTORY/origin/TIME.json`, where HISTORY is the cluster's folder in the archive. Several servers
 * may each store a copy, and all copies have the same content.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Origin from "../../../layers/storage/backups/Origin.ts"
import type { Archive, ArchiveError } from "../Archive.ts"

const folderOf = (history: string): string => history === "" ? "origin" : `${history}/origin`

/** Stores the origin, unless the folder `history` already has a copy. */
export const put = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string,
  origin: Origin.Origin
): Effect.fn.Return<void, ArchiveError> {
  if ((yield* Stream.runCount(archive.list(folderOf(history)))) > 0) return
  const bytes = Origin.encode(origin)
  const name = `${folderOf(history)}/${Math.floor(yield* Clock.currentTimeMillis)}.json`
  yield* archive.put(name, bytes.length, Stream.succeed(bytes))
})

/** Returns the first readable copy. */
export const get = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string
): Effect.fn.Return<Origin.Origin | undefined, ArchiveError> {
  for (const { name, sizeBytes } of yield* Stream.runCollect(archive.list(folderOf(history)))) {
    if (sizeBytes > Origin.bytesMax) continue
    const origin = Origin.decode(Buffer.concat(yield* Stream.runCollect(archive.get(name))))
    if (origin !== undefined) return origin
  }
  return undefined
})
