/**
 * Merges an archive's small logs, and deletes expired objects. A *log* is an object with committed
 * entries, and a *base* is a snapshot in the archive.
 *
 * Several servers may do this at once without losing entries. A log is deleted only after another
 * log with its entries is stored, or if it ends at or before the oldest base that is kept.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import type { Base, LogPart } from "../formats/ObjectNames.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as Proof from "../formats/Proof.ts"
import { batchLimits, mergedCount, mergesMax, smallLogBytes } from "../Limits.ts"
import { failed } from "../Objects.ts"
import * as Runs from "../reading/Runs.ts"
import type { Deleting } from "./Deleting.ts"

const concurrency = 4

/** Returns a series of small logs without a gap that should be merged, ordered by first index. */
export const findMergeable = (logs: ReadonlyArray<LogPart>): ReadonlyArray<LogPart> | undefined => {
  const ordered = logs.toSorted((a, b) => a.first - b.first)
  for (let merges = 0; merges < mergesMax; merges++) {
    let run: Array<LogPart> = []
    let last = 0
    for (const log of ordered) {
      const isSmall = log.sizeBytes < smallLogBytes && !Runs.isRun(log)
      if (log.first > last + 1 || log.proof?.chain !== run[0]?.proof?.chain) run = []
      if (isSmall && log.merges === merges) {
        last = Math.max(last, log.last)
        if (run.push(log) === mergedCount) return run
      } else if (run.length > 1 && log.last > last && (!isSmall || log.merges > merges)) {
        // Merge the shorter series now. The log after it is large or was merged more often, so the
        // series can't grow any more.
        return run
      }
    }
  }
  return undefined
}

/**
 * Returns true if the merged entries reproduce the hash at the end of each small log. The small
 * logs can then be deleted without losing anything.
 */
const proves = ({ batches, start }: LogObject.Content, run: ReadonlyArray<LogPart>): boolean => {
  let hash = start?.hash ?? 0
  let index = 0
  return run.toSorted((a, b) => a.last - b.last).every(({ last, proof }) => {
    hash = Proof.add(hash, Proof.sum(batches, index, last))
    index = last
    return proof === undefined || proof.after === hash
  })
}

const join = (contents: ReadonlyArray<LogObject.Content>): LogObject.Content => {
  const entries: Array<Entry> = []
  const marks: Array<LogObject.Mark> = []
  for (const content of contents) {
    const last = entries.at(-1)?.index ?? 0
    for (const entry of content.batches.flat()) if (entry.index > last) entries.push(entry)
    for (const mark of content.marks) if (mark.index > last) marks.push(mark)
  }
  return { start: contents[0]?.start, marks, batches: Arr.chunksOf(entries, batchLimits.entriesMax) }
}

/**
 * Merges the logs in `run` into one, stores it, and returns it. `run` is the result of
 * `findMergeable(logs)`. Calls `onDamaged` with a log that turns out to be damaged.
 */
export const merge = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string,
  run: ReadonlyArray<LogPart>,
  logs: ReadonlyArray<LogPart>,
  onDamaged: (log: LogPart) => void
): Effect.fn.Return<LogPart, ArchiveError> {
  const read = (log: LogPart) =>
    Effect.tapError(LogObject.get(archive, log), ({ reason }) =>
      Effect.sync(() => {
        if (reason === "Damaged") onDamaged(log)
      }))
  const merges = (run[0]?.merges ?? 0) + 1
  const [range] = ObjectNames.covered(run)
  // Reuse the merged log if it exists already. The same small logs come up again if the archive has
  // refused to delete them after an earlier merge.
  const earlier = logs.find((log) =>
    log.merges === merges && log.first === range?.first && log.last === range.last &&
    log.proof?.chain === run[0]?.proof?.chain
  )
  const content = earlier === undefined ? join(yield* Effect.forEach(run, read, { concurrency })) : yield* read(earlier)
  if (!proves(content, run)) return yield* failed(`${archive.location}/${history} has logs that contradict each other`)
  return earlier ?? (yield* LogObject.put(archive, history, content, merges))
})

export interface Expiry {
  readonly keepMs: number
  /** The present time, in milliseconds since 1970. */
  readonly timeMs: number
  /**
   * The time since this server first saw the latest base. It is measured with the monotonic clock,
   * so a jump of the wall clock doesn't affect it.
   */
  readonly knownMs: number
}

/**
 * Returns the oldest base (snapshot) that must be kept: the latest one that is older than `keepMs`.
 * A base's age is the sum of the intervals from one base to the next, up to the present. An
 * interval between two bases counts as at most half of `keepMs`, so that a clock that jumps by
 * years can't expire everything.
 */
export const findOldestNeeded = (bases: ReadonlyArray<Base>, { keepMs, knownMs, timeMs }: Expiry): Base | undefined => {
  let ageMs = 0
  let laterMs = timeMs
  let stepMsMax = keepMs / 2 + knownMs
  for (const base of bases.toReversed()) {
    ageMs += Math.max(-keepMs / 2, Math.min(stepMsMax, laterMs - base.timeMs))
    if (ageMs >= keepMs) return base
    laterMs = base.timeMs
    stepMsMax = keepMs / 2
  }
  return undefined
}

export interface Expiring extends Pick<Deleting, "removeAll"> {
  readonly history: string
  /**
   * Returns the first index that certainly belongs to this cluster. Earlier objects may be another
   * cluster's, and are never deleted.
   */
  readonly beginning: Effect.Effect<LogIndex, ArchiveError>
}

/** Deletes what no restore within `keepMs` needs. Returns the names of `bases` that are gone. */
export const expire = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  { beginning, history, removeAll }: Expiring,
  bases: ReadonlyArray<Base>,
  expiry: Expiry
): Effect.fn.Return<ReadonlySet<string>, ArchiveError> {
  const oldest = findOldestNeeded(bases, expiry)
  if (oldest === undefined) return new Set()
  // Check that `oldest` still exists. If an operator has deleted it since it was listed, restores
  // need the earlier bases, so delete nothing.
  const [found] = yield* Stream.runCollect(Stream.take(ObjectNames.bases(archive, history, oldest.index), 1))
  if (found?.index !== oldest.index) return new Set([oldest.name])
  const from = yield* beginning
  const expired = bases.filter(({ index }) => index >= from && index < oldest.index)
  const isRefused = yield* ObjectNames.bases(archive, history, from).pipe(
    Stream.takeWhile(({ index }) => index < oldest.index),
    Stream.chunks,
    Stream.mapEffect(removeAll),
    Stream.takeUntil((isRemoved) => !isRemoved),
    Stream.runFold(() => false, (_, isRemoved) => !isRemoved)
  )
  if (isRefused) return new Set()
  const logs = Stream.takeWhile(ObjectNames.logs(archive, history, from), ({ last }) => last <= oldest.index)
  yield* Stream.runForEachWhile(Stream.chunks(logs), removeAll)
  return new Set(expired.map(({ name }) => name))
})
