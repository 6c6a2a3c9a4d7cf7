/**
 * Lists, uploads, merges and deletes the objects of one history in the archive. `Archiver.ts`
 * decides when these operations run.
 *
 * A *history* is the folder with one cluster's objects: *bases* (snapshots) and *logs* (ranges of
 * committed entries). The folder's name normally includes a *timeline*: a random id that changes
 * when the cluster is created, restored or recovered.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as SnapshotFormat from "../../../layers/wire/SnapshotFormat.ts"
import * as Backup from "../../../services/node/Backup.ts"
import type { RaftNode } from "../../../services/node/NodeService.ts"
import type { Archiving } from "../../../services/status/NodeStatus.ts"
import type { SnapshotReader, StorageError } from "../../../services/Storage.ts"
import { type Archive, ArchiveError } from "../Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import type * as Proof from "../formats/Proof.ts"
import * as Runs from "../reading/Runs.ts"
import type { Clocks, CommittedLog } from "./CommittedLog.ts"
import { Deleting } from "./Deleting.ts"
import { GapSearch } from "./GapSearch.ts"
import * as Holdings from "./Holdings.ts"
import * as Housekeeping from "./Housekeeping.ts"
import * as KnownBases from "./KnownBases.ts"
import { OwnChain } from "./OwnChain.ts"

export interface Parts {
  readonly archive: Archive["Service"]
  readonly history: string
  readonly hasTimeline: boolean
  /** Returns true once all members of the cluster understand object names that contain hashes. */
  readonly hasProofs: () => boolean
  readonly keepMs: number
  readonly committed: CommittedLog
  readonly clocks: Clocks
}

/** Returns the bytes of a snapshot, and fails at their end if the disk has damaged them. */
const verified = (reader: SnapshotReader): Stream.Stream<Uint8Array, StorageError | ArchiveError> =>
  Stream.suspend(() => {
    const checker = SnapshotFormat.checker(reader.snapshot.sizeBytes)
    const message =
      "this server's snapshot is damaged, so it was not uploaded; write anything and run titan snapshot take, which replaces it only after a write"
    const check = Effect.suspend(() =>
      checker.end()._tag === "Whole" ? Effect.void : Effect.fail(new ArchiveError({ reason: "Damaged", message }))
    )
    return Backup.bytesOf(reader).pipe(
      Stream.tap((piece) => Effect.sync(() => checker.add(piece))),
      Stream.concat(Stream.fromEffectDrain(check))
    )
  })

export class Uploads implements Holdings.Holdings {
  readonly #parts: Parts
  readonly chain: OwnChain
  readonly #gaps: GapSearch = new GapSearch((from) => this.#intactLogs(from))
  /**
   * Deletes small logs after they have been merged, and expired objects. Each kind backs off
   * separately after a refusal, because a retention lock may still protect the recent small logs
   * while the old objects can be deleted.
   */
  readonly #deleting: Readonly<Record<"merged" | "expired", Deleting>>
  /** The names of damaged logs. They count as missing, so that a new log or base replaces them. */
  readonly #damaged = new Set<string>()
  /**
   * The index of the first base while it is being uploaded. It lets the upload of later entries
   * begin at once. If they waited for the base, they might be dropped from memory before it is
   * done.
   */
  #firstBase: LogIndex | undefined
  /** The time at which the latest successful list began. */
  #listedMs: number | undefined
  #latestBase = { name: "", sinceMs: 0 }
  bases: ReadonlyArray<ObjectNames.Base> = []
  logs: ReadonlyArray<ObjectNames.LogPart> = []
  /** True if the latest listing found only snapshots of another cluster (see `#areForeign`). */
  isReplaced = false
  /**
   * Set if the archive has lost objects that no server deleted, for example through a lifecycle
   * rule. It describes the gap that this leaves.
   */
  loss: Holdings.Gap | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    this.chain = new OwnChain(parts.archive, parts.committed)
    this.#deleting = {
      merged: new Deleting(parts.archive, parts.clocks.now, "small logs"),
      expired: new Deleting(parts.archive, parts.clocks.now, "expired objects")
    }
  }

  #intactLogs(from: LogIndex): Stream.Stream<ObjectNames.LogPart, ArchiveError> {
    const { archive, history } = this.#parts
    return Stream.filter(ObjectNames.logs(archive, history, from), ({ name }) => !this.#damaged.has(name))
  }

  #useBases(bases: ReadonlyArray<ObjectNames.Base>): void {
    this.bases = bases.toSorted((a, b) => a.index - b.index || a.timeMs - b.timeMs)
    const name = this.bases.at(-1)?.name ?? ""
    if (name !== this.#latestBase.name) this.#latestBase = { name, sinceMs: this.#parts.clocks.now() }
  }

  /**
   * Lists the history, and compares it with this server's entries. `lastIndex` returns an index
   * beyond which nothing can be committed, and is called after the listing.
   */
  list(lastIndex: () => LogIndex): Effect.Effect<"Own" | "Ahead" | "Forked", ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const { committed } = this.#parts
      const beganMs = this.#parts.clocks.now()
      const before = new Set<object>([...this.bases, ...this.logs])
      const bases = yield* KnownBases.list(this.#parts, this.bases)
      const from = Math.min(bases.at(-1)?.index ?? Infinity, (committed.ranges[0]?.first ?? Infinity) - 1)
      const logs = from === Infinity ? [] : yield* Runs.collect(this.#intactLogs(from), bases)
      const end = Math.max(bases.at(-1)?.index ?? 0, logs.at(-1)?.last ?? 0)
      const isAhead = end > lastIndex()
      this.isReplaced = this.#areForeign(bases, logs)
      if (!(yield* this.chain.agrees([...bases, ...logs]))) return "Forked"
      if (isAhead) return "Ahead"
      // Keep the objects that this server stored while the listing ran, because the listing may
      // have missed them.
      const added = <A extends { readonly name: string }>(known: ReadonlyArray<A>, listed: ReadonlyArray<A>) =>
        known.filter((one) => !before.has(one) && !listed.some(({ name }) => name === one.name))
      const known = this.bases
      this.#useBases([...bases, ...added(known, bases)])
      this.#listedMs = beganMs
      // Servers never delete the latest base. So if it is gone, somebody else has deleted objects.
      if ((this.bases.at(-1)?.index ?? 0) < (known.at(-1)?.index ?? 0)) yield* this.#noteLoss(known[0]?.index ?? 0)
      this.logs = [...logs, ...added(this.logs, logs)].filter(({ name }) => !this.#damaged.has(name))
      return "Own"
    })
  }

  /**
   * Returns true if the listed bases belong to another cluster. Without a timeline, an earlier
   * cluster with the same id has the same folder. Its objects can suddenly appear if the archive's
   * disk is mounted after this server has started.
   */
  #areForeign(bases: ReadonlyArray<ObjectNames.Base>, logs: ReadonlyArray<ObjectNames.Range>): boolean {
    const { committed, hasTimeline } = this.#parts
    const index = bases.at(-1)?.index ?? Infinity
    return !hasTimeline && index < (this.bases[0]?.index ?? Infinity) &&
      ObjectNames.reach(logs, index) + 1 < committed.unbrokenFrom
  }

  noteEmpty(): Effect.Effect<void> {
    this.loss = { afterIndex: 0, timeMs: this.#parts.clocks.timeMs() }
    return Effect.logWarning(
      `${this.location} has no snapshot, although this cluster has run with an archive. ` +
        "Unless the location is new, check that it is mounted"
    )
  }

  #noteLoss(afterIndex: LogIndex): Effect.Effect<void> {
    this.loss = { afterIndex, timeMs: this.#parts.clocks.timeMs() }
    return Effect.logError(
      `the latest snapshot has disappeared from ${this.location}, so earlier moments may be lost. ` +
        "Check the mount and the lifecycle rules of the archive"
    )
  }

  /**
   * When this server last listed the archive, and the latest snapshot that it knows there.
   * `ArchiveProgress.ts` compares these to detect servers that use different archives.
   */
  get view(): Pick<Archiving, "listAgeMs" | "snapshot"> {
    if (this.#listedMs === undefined) return {}
    const ageOf = (ms: number): number => Math.round(this.#parts.clocks.now() - ms)
    const base = this.bases.at(-1)
    const snapshot = base && { index: base.index, timeMs: base.timeMs, knownMs: ageOf(this.#latestBase.sinceMs) }
    return { listAgeMs: ageOf(this.#listedMs), ...(snapshot && { snapshot }) }
  }

  #pointAt(index: LogIndex): Proof.Point | undefined {
    return this.#parts.hasProofs() ? this.chain.pointAt([...this.bases, ...this.logs], index) : undefined
  }

  /** True if the history ends before this server's entries begin, so that nothing links them. */
  get isOutOfReach(): boolean {
    const end = Math.max(this.bases.at(-1)?.index ?? 0, this.logs.at(-1)?.last ?? 0)
    return this.isReplaced || (end > 0 && this.chain.provenIndex === 0 && end + 1 < this.#parts.committed.unbrokenFrom)
  }

  /**
   * True if the folder may be this cluster's although no hash proves it: the latest base has no
   * hash, and this server's log continues from that base.
   */
  get mayBeOwn(): boolean {
    const base = this.bases.at(-1)
    const { committed, hasTimeline } = this.#parts
    return base !== undefined && base.proof === undefined && !hasTimeline &&
      committed.ranges.some(({ first, last }) => first - 1 <= base.index && base.index <= last)
  }

  get history(): string {
    return this.#parts.history
  }

  get location(): string {
    return `${this.#parts.archive.location}/${this.#parts.history}`
  }

  /** Notes in the archive that this history has ended, so that a restart doesn't return to it. */
  leave(): Effect.Effect<void, ArchiveError> {
    const { archive, history } = this.#parts
    return archive.put(ObjectNames.ofMove(history), 1, Stream.succeed(Uint8Array.of(10)))
  }

  /** Searches a part of the history. Returns the latest known gap that this server can't fill. */
  findGap(): Effect.Effect<Holdings.Gap | undefined, ArchiveError> {
    return Effect.suspend(() => this.#gaps.find(this.bases, this.#parts.committed.ranges))
  }

  /** Returns the first range of entries that this server has and the archive still lacks. */
  findMissing(): ObjectNames.Range | undefined {
    const index = this.bases[0]?.index ?? this.#firstBase
    return index === undefined ? undefined : Holdings.findMissing(this.logs, this.#parts.committed.ranges, index)
  }

  /** Uploads the missing entries up to `index`. Calls `onStored` after each object. */
  putLogs(index: LogIndex, onStored: () => void): Effect.Effect<void, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const { archive, committed, history } = this.#parts
      for (let next = this.findMissing(); next !== undefined && next.first <= index; next = this.findMissing()) {
        const content = committed.read({ first: next.first, last: Math.min(next.last, index) })
        const stored = yield* LogObject.put(archive, history, { ...content, start: this.#pointAt(next.first - 1) })
        this.chain.settle(stored)
        this.#damaged.delete(stored.name)
        this.logs = [...this.logs, stored]
        onStored()
      }
    })
  }

  putBase(node: Pick<RaftNode["Service"], "takeSnapshot" | "openSnapshot">): Effect.Effect<ObjectNames.Base, Error> {
    return Effect.scoped(Effect.gen({ self: this }, function*() {
      const { archive, clocks, history } = this.#parts
      const reader = yield* Backup.open(node)
      const { last: { index }, sizeBytes } = reader.snapshot
      const timeMs = clocks.timeMs()
      const point = this.#pointAt(index)
      const proof = point && { chain: point.chain, before: point.hash, after: point.hash }
      const base = { name: ObjectNames.ofBase(history, { index, timeMs, proof }), sizeBytes, index, timeMs, proof }
      this.#firstBase = index
      yield* archive.put(base.name, sizeBytes, verified(reader))
      this.#useBases([...this.bases.filter(({ name }) => name !== base.name), base])
      return base
    })).pipe(Effect.ensuring(Effect.sync(() => this.#firstBase = undefined)))
  }

  mergeAll(): Effect.Effect<void, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const { archive, history } = this.#parts
      while (!this.#deleting.merged.isPaused) {
        const run = Housekeeping.findMergeable(this.logs)
        if (run === undefined) return
        const merged = yield* Housekeeping.merge(
          archive,
          history,
          run,
          this.logs,
          ({ name }) => this.#damaged.add(name)
        )
        const removed = (yield* this.#deleting.merged.removeAll(run)) ? run : []
        const replaced = new Set([...removed, merged].map(({ name }) => name))
        this.logs = [...this.logs.filter(({ name }) => !replaced.has(name)), merged]
      }
    })
  }

  expire(): Effect.Effect<void, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const { archive, clocks, hasTimeline, history, keepMs } = this.#parts
      const expiry = { keepMs, timeMs: clocks.timeMs(), knownMs: clocks.now() - this.#latestBase.sinceMs }
      const beginning = hasTimeline ? Effect.succeed(0) : this.#gaps.findOwnBeginning(this.bases.at(-1)?.index ?? 0)
      const { removeAll } = this.#deleting.expired
      const expired = yield* Housekeeping.expire(archive, { history, beginning, removeAll }, this.bases, expiry)
      this.#useBases(this.bases.filter(({ name }) => !expired.has(name)))
    })
  }
}
