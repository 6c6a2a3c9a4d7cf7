/**
 * The committed entries that a server can upload to the archive, and when they were committed.
 *
 * Compaction doesn't wait for the archive, because the archive must never delay a write or fill the
 * disk. But a `Log` value is immutable, so this class keeps the value from before each compaction,
 * in bounded memory. Followers do so too, because the leader may die before it has uploaded those
 * entries.
 */
import { type Entry, type LogIndex, sizeBytes } from "../../../domain/Entry.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { Content } from "../formats/LogObject.ts"
import { covered, type Range } from "../formats/ObjectNames.ts"
import { batchLimits, keptBytesMax, logBytesMax, marksMax, timeSearchMax } from "../Limits.ts"
import * as Marks from "./Marks.ts"

export type Observed = Pick<NodeState, "log" | "commitIndex">

export interface Clocks {
  /** Milliseconds since 1970. */
  readonly timeMs: () => number
  /** Monotonic milliseconds. */
  readonly now: () => number
}

interface Source extends Range {
  readonly log: Log.Log
}

export class CommittedLog {
  readonly #clocks: Clocks
  readonly #bytesMax: number
  /** The entries up to this index were already in the log when the server started. */
  readonly recovered: LogIndex
  #state: Observed
  #kept: Array<Source & { readonly bytes: number }> = []
  /**
   * The latest timestamp among the entries that were dropped from memory, which end at `last`. Only
   * some entries carry a timestamp, so the entries after `last` may take their time from this one.
   */
  #freed: { readonly last: LogIndex; readonly time: Marks.BatchTime | undefined } | undefined
  /**
   * Records when this server saw the commit index advance, in ascending order. The archive's lag is
   * computed from these marks.
   */
  #marks: Array<{ readonly index: LogIndex; readonly atMs: number }>
  keptBytes = 0

  constructor(state: Observed, clocks: Clocks, bytesMax = keptBytesMax) {
    this.#state = state
    this.#clocks = clocks
    this.#bytesMax = bytesMax
    this.recovered = state.log.lastIndex
    this.#marks = [{ index: state.commitIndex, atMs: clocks.now() }]
  }

  observe(state: Observed): void {
    const before = this.#state
    this.#state = state
    if (state.log.prev.index > before.log.prev.index) this.#keep(before, state.log)
    if (state.commitIndex > before.commitIndex) this.#mark(state.commitIndex)
  }

  #keep({ commitIndex, log }: Observed, compacted: Log.Log): void {
    const first = Log.firstIndex(log)
    const last = Math.min(compacted.prev.index, commitIndex)
    if (last < first) return
    const bytes = log.bytes - Log.countBytes(log, { from: last + 1, to: log.lastIndex })
    this.#kept.push({ log, first, last, bytes })
    this.keptBytes += bytes
    // Drop the oldest kept logs to stay within the limit. Always keep the newest, whatever its
    // size, because it was in memory until now anyway.
    while (this.keptBytes > this.#bytesMax && this.#kept.length > 1) this.#dropOldest()
  }

  #dropOldest(): void {
    const last = this.#kept[0]?.last ?? 0
    this.#freed = { last, time: this.#findTime(last, -1) }
    this.keptBytes -= this.#kept.shift()?.bytes ?? 0
  }

  #mark(index: LogIndex): void {
    const atMs = this.#clocks.now()
    if (this.#marks.length >= marksMax) this.#thin(atMs)
    this.#marks.push({ index, atMs })
  }

  /**
   * Reduces the number of marks by keeping one for each interval of time. It keeps the last mark of
   * each interval, so that no entry seems to have been committed earlier than it was.
   */
  #thin(nowMs: number): void {
    const intervalMs = Math.max(1, 2 * (nowMs - (this.#marks[0]?.atMs ?? 0)) / marksMax)
    const intervalOf = (atMs = Infinity): number => Math.floor(atMs / intervalMs)
    this.#marks = this.#marks.filter(({ atMs }, i, all) => intervalOf(atMs) < intervalOf(all[i + 1]?.atMs))
  }

  #sources(): ReadonlyArray<Source> {
    const { commitIndex, log } = this.#state
    const first = Log.firstIndex(log)
    return commitIndex < first ? this.#kept : [...this.#kept, { log, first, last: commitIndex }]
  }

  /**
   * The ranges of indices that `read` can return. There can be several, because a server that
   * installs a leader's snapshot never gets the entries that the snapshot replaces.
   */
  get ranges(): ReadonlyArray<Range> {
    return covered(this.#sources())
  }

  /** The index from which this server has all committed entries, without a hole. */
  get unbrokenFrom(): LogIndex {
    const { commitIndex } = this.#state
    return this.ranges.find(({ last }) => last === commitIndex)?.first ?? commitIndex + 1
  }

  /**
   * True if the latest entries include a timestamp, which shows that their leader had an archive
   * configured.
   */
  get endsWithTime(): boolean {
    return this.#findTime(this.#state.log.lastIndex, -1) !== undefined
  }

  #batchFrom(from: LogIndex, to: LogIndex): ReadonlyArray<Entry> {
    const source = this.#sources().find(({ first, last }) => first <= from && from <= last)
    if (source === undefined) return []
    const entriesMax = Math.min(batchLimits.entriesMax, Math.min(to, source.last) - from + 1)
    return Log.entriesFrom(source.log, from, { ...batchLimits, entriesMax })
  }

  /** Yields the entries of a range in batches. The range must lie within one of `ranges`. */
  *batches({ first, last }: Range): Iterable<ReadonlyArray<Entry>> {
    for (let from = first; from <= last;) {
      const batch = this.#batchFrom(from, last)
      if (batch.length === 0) return
      yield batch
      from += batch.length
    }
  }

  entryAt(index: LogIndex): Entry | undefined {
    return this.#batchFrom(index, index)[0]
  }

  /**
   * Returns the nearest timestamp in the log, searching from the index `from` forwards (`step` 1)
   * or backwards (-1). The entry that carries it need not be committed yet.
   */
  #findTime(from: LogIndex, step: 1 | -1): Marks.BatchTime | undefined {
    for (let index = from; Math.abs(index - from) < timeSearchMax; index += step) {
      if (step === -1 && index === this.#freed?.last) return this.#freed.time
      const { log } = this.#kept.find(({ first, last }) => first <= index && index <= last) ?? this.#state
      const entry = Log.entryAt(log, index)
      const time = entry && Marks.timeOf(entry)
      if (entry === undefined || time !== undefined) return time
    }
    return undefined
  }

  /**
   * Returns the first entries of a range, as many as fit into one upload. The range must lie within
   * one of `ranges`.
   */
  read({ first, last }: Range): Content {
    const batches: Array<ReadonlyArray<Entry>> = []
    let end = first - 1
    for (let bytes = 0; bytes < logBytesMax;) {
      const batch = this.#batchFrom(end + 1, last)
      if (batch.length === 0) break
      batches.push(batch)
      end += batch.length
      for (const entry of batch) bytes += sizeBytes(entry)
    }
    const nextMs = (): number =>
      this.#findTime(end + 1, 1)?.timeMs ?? Math.max(0, Math.ceil(this.#clocks.timeMs() - this.ageAfter(end - 1)))
    return { batches, marks: Marks.of(batches.flat(), this.#findTime(first, -1), nextMs) }
  }

  /** Returns the last index that was committed at least `ageMs` ago, or 0. */
  indexOfAge(ageMs: number): LogIndex {
    const byMs = this.#clocks.now() - ageMs
    return this.#marks.findLast(({ atMs }) => atMs <= byMs)?.index ?? 0
  }

  /**
   * Returns how long ago the entry after `index` was committed, or 0 if it is not committed yet.
   */
  ageAfter(index: LogIndex): number {
    const mark = this.#marks.find((one) => one.index > index)
    return mark === undefined ? 0 : this.#clocks.now() - mark.atMs
  }

  /** Frees the memory for the entries up to `index`, and for their marks up to `markIndex`. */
  release(index: LogIndex, markIndex = index): void {
    while (this.#kept[0] !== undefined && this.#kept[0].last <= index) this.#dropOldest()
    const dropped = this.#marks.findLastIndex((mark) => mark.index <= markIndex)
    // Keep the latest of the released marks. If the archive later loses these entries, the lag can
    // still be computed from that mark.
    if (dropped > 0) this.#marks.splice(0, dropped)
  }
}
