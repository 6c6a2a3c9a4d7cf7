/**
 * Checks the first start of a restored or recovered server, so that fencing tokens never go back.
 * The command that made the server's directory from a file or from another directory didn't know
 * the clusters that came after that data.
 *
 * The clock takes a new cluster above all of them, except those that are ahead of the clock
 * (`Succession.ts`). So such a cluster needs an archive, and a new cluster must begin above all
 * clusters in its archive.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as Succession from "../../../layers/storage/backups/Succession.ts"
import { timeText } from "../../../layers/wire/RestoredId.ts"
import { type KnownDisks, type Recovered, type Storage, StorageError } from "../../../services/Storage.ts"
import type { Archive } from "../Archive.ts"
import { untilAnswered } from "./ArchiveWait.ts"
import { locationOf } from "./RestorePlan.ts"
import * as UsedRevisions from "./UsedRevisions.ts"

/**
 * Returns the index after which the cluster begins, or `undefined` if it has begun. The snapshot of
 * a restore has a term of the former cluster, and the first leader appends an entry to it. A member
 * that has compacted its whole log can look the same, but it has voted or met another server.
 */
const beginningOf = (
  { entries, hardState, movesTo, snapshot: { last } }: Recovered,
  { disks }: KnownDisks
): LogIndex | undefined => {
  const hasTakenPart = entries.length > 0 || hardState.votedFor !== undefined || disks.size > 0
  return movesTo ?? (last.index > 0 && last.term < hardState.term && !hasTakenPart ? last.index : undefined)
}

/** Lets a server without an archive begin only once the clock has reached `index`. */
const checkClock = Effect.fnUntraced(function*(
  index: LogIndex,
  nodeId: string,
  setting: string
): Effect.fn.Return<void, StorageError> {
  const nowMs = yield* Clock.currentTimeMillis
  const untilMs = Succession.aheadUntilMs(index, nowMs)
  if (untilMs === undefined) return
  if (untilMs - nowMs <= Succession.skewMsMax) return yield* Effect.sleep(untilMs - nowMs)
  const message = `the revisions of the new cluster are ahead of this machine's clock until ${timeText(untilMs)}, ` +
    "so a restore of older data before then would lower fencing tokens. An archive lets Titan prevent that. " +
    `Give all servers ${setting}, a directory or s3://BUCKET/PREFIX, and keep it at least until then, also after ` +
    "another restore. If the clock or --restored-at was wrong, correct that instead"
  return yield* new StorageError({ reason: "Failed", path: nodeId, message })
})

const check = Effect.fnUntraced(function*(
  archive: Archive["Service"] | undefined,
  { identity: { clusterId, nodeId }, knownDisks }: Storage["Service"],
  recovered: Recovered,
  setting: string
): Effect.fn.Return<void, StorageError> {
  const index = beginningOf(recovered, knownDisks)
  if (index === undefined) return
  if (archive === undefined) return yield* checkClock(index, nodeId, setting)
  const used = yield* untilAnswered(
    UsedRevisions.list(archive),
    `this server waits for the archive ${archive.location} before its first start, because fencing tokens would go ` +
      `back if another cluster there has higher revisions. To go on without that check, start it with another ${setting} or none`
  )
  const above = UsedRevisions.findAbove(used, clusterId, index)
  if (above === undefined) return
  const repeat = recovered.movesTo === undefined
    ? "Restore all servers again into empty directories"
    : "Put the old directory back, and recover it again"
  const message =
    `the new cluster would begin after revision ${index}, but ${
      locationOf(archive.location, above.history)
    } has reached ${above.last}, so fencing tokens would go back. ${repeat}, with --above-revision ${above.last}. ` +
    "If this cluster is only a copy for tests, give it another archive or none"
  return yield* new StorageError({ reason: "Failed", path: nodeId, message })
})

/**
 * Adds the check to `recover`, so that it runs before the server writes an entry. `setting` is the
 * name of the archive's setting.
 */
export const checking = (
  storage: Storage["Service"],
  archive: Archive["Service"] | undefined,
  setting: string
): Storage["Service"] => ({
  ...storage,
  recover: (configuration) =>
    Effect.tap(storage.recover(configuration), (recovered) => check(archive, storage, recovered, setting))
})
