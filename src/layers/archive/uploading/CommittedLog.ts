/**
 * The committed entries that a server can upload, with the times of their commits.
 *
 * Compaction doesn't wait for the archive, because the archive must never delay a write or fill
 * the disk. But a `Log` never changes, so this keeps the logs from before each compaction, in
 * bounded memory. Followers do so too, because the leader may die before it has uploaded.
 */
import { type Entry, type LogIndex, sizeBytes } from "../../../domain/Entry.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { Content, Mark } from "../formats/LogObject.ts"
import { covered, type Range } from "../formats/ObjectNames.ts"
import { batchLimits, keptBytesMax, logBytesMax, marksMax, silenceMsMax } from "../Limits.ts"

export type Observed = Pick<NodeState, "log" | "commitIndex" | "role" | "leaderContactMs" | "settings">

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
  /** The entries up to here were in the log at the start, so their times are lost. */
  readonly recovered: LogIndex
  /** The entries up to here may have been committed long before this server learns of it. */
  #lateIndex: LogIndex
  /** The latest time at which this server led or heard a leader. */
  #contactMs: number
  /** The latest time at which this server committed entries, or had none to commit. */
  #progressMs: number
  #distrustsUntilMs = -Infinity
  #state: Observed
  #kept: Array<Source & { readonly bytes: number }> = []
  /** Never empty. The last one has the highest index that was committed. */
  #marks: Array<Mark & { readonly atMs: number }>
  keptBytes = 0

  constructor(state: Observed, clocks: Clocks, bytesMax = keptBytesMax) {
    this.#state = state
    this.#clocks = clocks
    this.#bytesMax = bytesMax
    this.recovered = state.log.lastIndex
    this.#lateIndex = this.recovered
    this.#contactMs = clocks.now()
    this.#progressMs = clocks.now()
    this.#marks = [{ index: state.commitIndex, timeMs: clocks.timeMs(), atMs: clocks.now(), isLate: true }]
  }

  observe(state: Observed): void {
    const before = this.#state
    this.#state = state
    if (state.log.prev.index > before.log.prev.index) this.#keep(before, state.log)
    this.#noteLateness(before, state)
    if (before.commitIndex < this.#lateIndex && this.#lateIndex < state.commitIndex) this.#mark(this.#lateIndex)
    if (state.commitIndex > before.commitIndex) this.#mark(state.commitIndex)
  }

  #noteLateness(before: Observed, { commitIndex, leaderContactMs, log, role, settings }: Observed): void {
    const nowMs = this.#clocks.now()
    const overdueMs = nowMs - settings.heartbeatIntervalMs - silenceMsMax
    if (this.#contactMs < overdueMs) this.#distrustsUntilMs = nowMs + silenceMsMax
    if (role._tag === "Leader" || leaderContactMs !== before.leaderContactMs) this.#contactMs = nowMs
    if (nowMs < this.#distrustsUntilMs) this.#lateIndex = log.lastIndex
    // A follower without room or without a state hears its leader, but commits nothing.
    const wasWaiting = before.commitIndex < before.log.lastIndex
    if (wasWaiting && this.#progressMs < overdueMs) this.#lateIndex = log.lastIndex
    if (!wasWaiting || commitIndex > before.commitIndex) this.#progressMs = nowMs
    // A follower that keeps up gets each entry before its commit.
    if (role._tag !== "Leader" && commitIndex > before.log.lastIndex) {
      this.#lateIndex = Math.max(this.#lateIndex, commitIndex)
    }
    // A leader commits the entries of its term itself.
    if (role._tag === "Leader") {
      this.#lateIndex = Math.min(this.#lateIndex, Math.max(this.recovered, role.termStartIndex - 1))
    }
  }

  #keep({ commitIndex, log }: Observed, compacted: Log.Log): void {
    const first = Log.firstIndex(log)
    const last = Math.min(compacted.prev.index, commitIndex)
    if (last < first) return
    const bytes = log.bytes - Log.countBytes(log, { from: last + 1, to: log.lastIndex })
    this.#kept.push({ log, first, last, bytes })
    this.keptBytes += bytes
    // The latest one stays at any size, because the log has just held it.
    while (this.keptBytes > this.#bytesMax && this.#kept.length > 1) this.#dropOldest()
  }

  #dropOldest(): void {
    this.keptBytes -= this.#kept.shift()?.bytes ?? 0
  }

  #mark(index: LogIndex): void {
    const mark = { index, timeMs: this.#clocks.timeMs(), atMs: this.#clocks.now() }
    const isLate = index <= this.#lateIndex || undefined
    const previous = this.#marks.at(-1)
    if (previous?.isLate === isLate && previous?.timeMs === mark.timeMs) this.#marks.pop()
    if (this.#marks.length >= marksMax) this.#thin(mark.atMs)
    this.#marks.push(isLate ? { ...mark, isLate } : mark)
  }

  /** Keeps the last mark of each interval, so an entry never appears earlier than it was. */
  #thin(nowMs: number): void {
    const intervalMs = Math.max(1, 2 * (nowMs - (this.#marks[0]?.atMs ?? 0)) / marksMax)
    const intervalOf = (atMs = Infinity): number => Math.floor(atMs / intervalMs)
    // The first mark stands for the released ones, and is always late.
    const first = this.#marks.splice(0, 1)
    const late = new Set(this.#marks.filter(({ isLate }) => isLate).map(({ atMs }) => intervalOf(atMs)))
    this.#marks = this.#marks.filter(({ atMs }, i, all) => intervalOf(atMs) < intervalOf(all[i + 1]?.atMs))
    for (const [i, mark] of this.#marks.entries()) {
      if (late.has(intervalOf(mark.atMs))) this.#marks[i] = { ...mark, isLate: true }
    }
    this.#marks.unshift(...first)
  }

  #sources(): ReadonlyArray<Source> {
    const { commitIndex, log } = this.#state
    const first = Log.firstIndex(log)
    return commitIndex < first ? this.#kept : [...this.#kept, { log, first, last: commitIndex }]
  }

  /** The indices that `read` can return. A snapshot from the leader leaves a hole. */
  get ranges(): ReadonlyArray<Range> {
    return covered(this.#sources())
  }

  get nextIndex(): LogIndex {
    return this.#state.commitIndex + 1
  }

  #batchFrom(from: LogIndex, to: LogIndex): ReadonlyArray<Entry> {
    const source = this.#sources().find(({ first, last }) => first <= from && from <= last)
    if (source === undefined) return []
    const entriesMax = Math.min(batchLimits.entriesMax, Math.min(to, source.last) - from + 1)
    return Log.entriesFrom(source.log, from, { ...batchLimits, entriesMax })
  }

  /** Returns the entries of a part of `ranges`. */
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

  /** Returns the first entries of a part of `ranges`, as many as one upload takes. */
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
    const within = this.#marks.filter(({ index }) => index >= first && index < end)
    const next = this.#marks.find(({ index }) => index >= end) ?? { timeMs: this.#clocks.timeMs() }
    return { batches, marks: [...within, { ...next, index: end }] }
  }

  /** Returns the last index that was committed at least `ageMs` ago, or 0. */
  indexOfAge(ageMs: number): LogIndex {
    const byMs = this.#clocks.now() - ageMs
    return this.#marks.findLast(({ atMs }) => atMs <= byMs)?.index ?? 0
  }

  /** Returns how long ago the entry after `index` was committed, or 0 if it is not. */
  ageAfter(index: LogIndex): number {
    const mark = this.#marks.find((one) => one.index > index)
    return mark === undefined ? 0 : this.#clocks.now() - mark.atMs
  }

  /** Frees the memory for the entries up to `index`, and for their marks up to `markIndex`. */
  release(index: LogIndex, markIndex = index): void {
    while (this.#kept[0] !== undefined && this.#kept[0].last <= index) this.#dropOldest()
    const dropped = this.#marks.findLastIndex((mark) => mark.index <= markIndex)
    const last = this.#marks[dropped]
    // One mark stands for the others, in case the archive loses these entries.
    if (last !== undefined) this.#marks.splice(0, dropped + 1, { ...last, isLate: true })
  }
}
