/**
 * Compares the objects in a *history* (a cluster's folder in the archive) with this server's log
 * entries, and computes the hashes for new objects. The comparison detects uploads by a server that
 * runs on a copy of this server's data directory. It keeps no state on disk, because such a copy
 * would have the same state.
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Archive, ArchiveError } from "../Archive.ts"
import { type Base, endOf, type LogPart, startOf } from "../formats/ObjectNames.ts"
import * as Proof from "../formats/Proof.ts"
import * as Sides from "../reading/Sides.ts"
import type { CommittedLog } from "./CommittedLog.ts"

type Stored = Base | LogPart

const pointsOf = (object: Stored): ReadonlyArray<Proof.Point> =>
  object.proof === undefined ? [] : [
    { chain: object.proof.chain, index: startOf(object), hash: object.proof.before },
    { chain: object.proof.chain, index: endOf(object), hash: object.proof.after }
  ]

export class OwnChain {
  readonly #archive: Archive["Service"]
  readonly #committed: CommittedLog
  /** The names of the objects that need no further comparison. */
  #settled = new Set<string>()
  /**
   * The latest result of `pointAt`. The next call can continue from this hash, even if the object
   * that carries it is still being uploaded and so is not listed yet.
   */
  #latest: Proof.Point | undefined
  /** The highest index at which the history is known to have this server's entry, or 0. */
  provenIndex: LogIndex = 0

  constructor(archive: Archive["Service"], committed: CommittedLog) {
    this.#archive = archive
    this.#committed = committed
  }

  #has(after: LogIndex, last: LogIndex): boolean {
    return after === last || this.#committed.ranges.some((range) => range.first <= after + 1 && last <= range.last)
  }

  /**
   * Returns the amount to add to the running hash at `from` to get the hash at `to`. Either index
   * may be the higher one.
   */
  #change(from: LogIndex, to: LogIndex): number {
    return to < from ? -this.#change(to, from) : Proof.sum(this.#committed.batches({ first: from + 1, last: to }))
  }

  /**
   * Computes the running hash at `index` from the nearest known hash in `points`. A point is usable
   * only if this server has all entries between it and `index`.
   */
  #derive(points: ReadonlyArray<Proof.Point>, index: LogIndex): Proof.Point | undefined {
    const nearest = points.toSorted((a, b) => Math.abs(a.index - index) - Math.abs(b.index - index))
      .find((point) => this.#has(Math.min(point.index, index), Math.max(point.index, index)))
    return nearest && { chain: nearest.chain, index, hash: Proof.add(nearest.hash, this.#change(nearest.index, index)) }
  }

  /**
   * Returns the running hash at `index` (`formats/Proof.ts`). If this server's entries don't
   * connect `index` to a known hash, it begins a new chain of hashes there.
   */
  pointAt(objects: ReadonlyArray<Stored>, index: LogIndex): Proof.Point {
    const previous = objects.findLast((one) => endOf(one) === index && one.proof !== undefined)
    const points = previous === undefined ? objects.flatMap(pointsOf) : pointsOf(previous)
    const known = this.#derive(this.#latest === undefined ? points : [...points, this.#latest], index)
    return this.#latest = known ?? this.#begin(index)
  }

  #begin(index: LogIndex): Proof.Point {
    const entry = this.#committed.entryAt(index) ?? this.#committed.entryAt(index + 1)
    const chain = entry === undefined ? 0 : Proof.ofEntry(entry)
    return { chain, index, hash: entry?.index === index ? chain : 0 }
  }

  /**
   * Records that this server has uploaded the object itself, so that `agrees` need not check it.
   */
  settle({ name }: Stored): void {
    this.#settled.add(name)
  }

  /**
   * Compares this server's hash at `index` with the archive's. Returns false only if both are known
   * and differ. If they are equal, it advances `provenIndex`.
   */
  #compare(index: LogIndex, own: number | undefined, stored: number | undefined): boolean {
    if (own !== undefined && own === stored) this.provenIndex = Math.max(this.provenIndex, index)
    return !Sides.differ(own, stored)
  }

  #isOwnBase({ index, proof }: Base, objects: ReadonlyArray<Stored>): boolean {
    if (proof === undefined) return true
    const points = Proof.beginsChain(proof)
      ? [{ chain: proof.chain, index: index - 1, hash: 0 }]
      : objects.flatMap(pointsOf).filter((point) => point.chain === proof.chain && point.index < index)
    return this.#compare(index, this.#derive(points, index)?.hash, proof.after)
  }

  readonly #isOwnLog = Effect.fnUntraced({ self: this }, function*(log: LogPart) {
    if (log.proof === undefined) {
      const entry = this.#committed.entryAt(log.last)
      return this.#compare(log.last, entry && Proof.crcOf(entry), log.lastCrc)
    }
    const range = this.#committed.ranges.findLast(({ first, last }) => first <= log.last && log.first <= last)
    if (range === undefined) return true
    const after = Math.max(range.first, log.first) - 1
    const last = Math.min(range.last, log.last)
    const own = this.#change(after, last)
    yield* Effect.yieldNow
    return this.#compare(last, own, yield* Sides.summing(this.#archive)(log, after, last))
  })

  /** Returns false if an object contradicts this server's entries, or another object. */
  agrees(objects: ReadonlyArray<Stored>): Effect.Effect<boolean, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const commitIndex = this.#committed.ranges.at(-1)?.last ?? 0
      const unknown = objects.filter(({ name }) => !this.#settled.has(name))
      for (const object of unknown) {
        if (!("index" in object ? this.#isOwnBase(object, objects) : yield* this.#isOwnLog(object))) return false
      }
      // Also compare the objects with each other. The comparison above can miss the uploads of a
      // copy, because this server may no longer have the entries that its own cluster uploaded.
      if (unknown.length > 0 && (yield* Sides.of(this.#archive, objects)).length > 1) return false
      const settled = objects.filter((one) => endOf(one) <= commitIndex || this.#settled.has(one.name))
      this.#settled = new Set(settled.map(({ name }) => name))
      return true
    })
  }
}
