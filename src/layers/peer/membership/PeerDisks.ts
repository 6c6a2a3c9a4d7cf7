/**
 * Remembers which disk each server of the cluster has, and whether this server's own disk may take
 * part.
 *
 * A server's promises (its votes and acknowledgements) are on its disk. A server that returns with
 * another disk under the same name does not know its promises, and could help to elect a leader
 * that lacks an entry that the server once acknowledged. So before a server accepts any message
 * from a member, it *meets* that member: it durably stores the id of the member's disk. From then
 * on it refuses any other disk under that member's name (`decisions/lost-disks.md`).
 *
 * Any process can call under an id, but only one process answers at that id's address. So while
 * this server and a caller are both *new* (they don't know their cluster yet), the caller's disk is
 * only *tentative* until this server has reached the caller at that address. Otherwise a second
 * server with the same id could lock out the right one by calling first.
 *
 * A disk that lacks entries that it once acknowledged has *forgotten entries*, and counts as lost.
 * The other servers replace its disk id with a *tombstone*, a marker that matches no disk. Servers
 * report the disk ids that they know whenever they connect, and so spread the tombstone.
 *
 * Only members are remembered, because the promises of other servers do not count. A server that
 * leaves the configuration for good is forgotten, and may be added again. `DiskReports.ts` explains
 * how a server that has missed both changes learns of the new disk.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { DiskId, KnownDisks, Storage, StorageError } from "../../../services/Storage.ts"
import { forgottenEntriesText } from "../../../services/text/ForgottenEntries.ts"
import { sameIdAdvice } from "../../../services/text/RemovedServers.ts"
import { type Report, sinceOf } from "./DiskReports.ts"

/** A server has another disk than before. `message` says what that means and what to do. */
export class OtherDisk extends Data.TaggedError("OtherDisk")<{
  readonly message: string
  /** Present if the server runs on an old copy of the known disk, which has forgotten entries. */
  readonly isCopy?: true
}> {}

/**
 * Returns the *tombstone* of a disk that has forgotten entries: an id that is remembered in place
 * of the disk's. It is a valid disk id, so earlier versions simply see another disk. It keeps half
 * of the original id, so that a tombstone in a late report can't replace a later disk of the same
 * server.
 */
export const tombstoneOf = (diskId: DiskId): DiskId => `deaddeaddeaddead${diskId.slice(16)}`

/** Returns the error for `id`, which has the disk `actual`, while `by` remembers `known`. */
export const otherDisk = (id: NodeId, actual: DiskId, by: NodeId, known: DiskId): OtherDisk =>
  known === tombstoneOf(actual)
    ? new OtherDisk({ message: forgottenEntriesText(id), isCopy: true })
    : new OtherDisk({ message: lostDiskText(id, by) })

/**
 * Returns the message for a server `id` that is refused because `by` knows it with another disk.
 */
const lostDiskText = (id: NodeId, by: NodeId): string =>
  `${by} knows ${id} with another disk: that one was lost, replaced or emptied. ${id} may have promised what it no longer knows, so it may not ` +
  `go on as this member. Run titan member replace ${id} NEW=URL, with a new server under a new id that runs with --join; or, where its old data is in another ` +
  `directory, start it with that (--data-dir). ${sameIdAdvice(id)}. ` +
  `But if another server runs as ${id}, leave that one as it is, and give the second one an id of its own`

/** The sender of a report about disks, and this server's own state when the report arrived. */
export interface Source {
  readonly id: NodeId
  readonly diskId: DiskId
  /** This server's own disk. */
  readonly own: DiskId
  /** The index of this server's latest configuration. */
  readonly configurationIndex: LogIndex
}

const isSameMap = <V>(a: ReadonlyMap<NodeId, V>, b: ReadonlyMap<NodeId, V>): boolean =>
  a.size === b.size && [...a].every(([id, value]) => b.get(id) === value)

export class PeerDisks {
  readonly #id: NodeId
  readonly #isMember: (id: NodeId) => boolean
  readonly #rememberDisks: Storage["Service"]["rememberDisks"]
  readonly #writing = Semaphore.makeUnsafe(1)
  readonly #isNew: () => boolean
  readonly #tentative = new Set<NodeId>()
  /**
   * For each disk that was known when a snapshot replaced log entries: the index of the last
   * configuration that the log had shown until then. After that index, the disk's server may have
   * been removed and added again without this server seeing it.
   */
  readonly #shownUntil = new Map<DiskId, LogIndex>()
  #known: KnownDisks
  /**
   * The log index since which this server's id has had its disk (`since` in `DiskReports.ts`),
   * taken from its first snapshot. It is in force even before it is durable.
   */
  #joinedAt = 0

  constructor(
    id: NodeId,
    known: KnownDisks,
    { rememberDisks }: Pick<Storage["Service"], "rememberDisks">,
    isMember: (id: NodeId) => boolean,
    isNew: () => boolean = () => false
  ) {
    this.#isNew = isNew
    this.#id = id
    this.#isMember = isMember
    this.#rememberDisks = rememberDisks
    this.#known = known
  }

  get isAdmitted(): boolean {
    return this.#known.isAdmitted
  }

  get known(): ReadonlyMap<NodeId, DiskId> {
    return this.#known.disks
  }

  /**
   * For each id, including this server's, the log index since which the id has had its present disk
   * (`DiskReports.ts`).
   */
  get since(): ReadonlyMap<NodeId, LogIndex> {
    const since = new Map(this.#known.since)
    return this.#joinedAt > (since.get(this.#id) ?? 0) ? since.set(this.#id, this.#joinedAt) : since
  }

  sinceOf(id: NodeId): LogIndex {
    return this.since.get(id) ?? 0
  }

  /**
   * Returns true if the known disk of `id` is only tentative (see the header), so that another disk
   * may still replace it.
   */
  isTentative(id: NodeId): boolean {
    return this.#isNew() && this.#tentative.has(id)
  }

  /** Returns true if messages of `id` on this disk may be accepted without further checks. */
  isSettled(id: NodeId, diskId: DiskId): boolean {
    return this.known.get(id) === diskId || !this.#isMember(id)
  }

  /**
   * Returns true if `id`, on this disk, and this server are known to belong to one cluster: one has
   * met the other, or both have met a third server. Any two majorities of a cluster share a server,
   * so this holds for all servers that have taken part in the cluster.
   */
  haveMet(id: NodeId, diskId: DiskId, others: ReadonlyMap<NodeId, DiskId>, own: DiskId): boolean {
    return this.known.get(id) === diskId || others.get(this.#id) === own ||
      [...others].some(([one, its]) => this.known.get(one) === its)
  }

  /**
   * Records that a snapshot has replaced the log after the configuration at `index`. This server
   * may have missed changes of members since then, so a peer's report of a later change may replace
   * a disk that is known now (see `update`).
   */
  doubt(index: LogIndex): void {
    for (const diskId of this.known.values()) if (!this.#shownUntil.has(diskId)) this.#shownUntil.set(diskId, index)
  }

  /**
   * Updates the known disks from another server's report. Takes only the entries in which an id got
   * its disk at a later log index (`since`) than this server knows of. Such an entry replaces a
   * known disk only if this server's log has shown no configuration after that index, so that this
   * server may have missed the change. Both servers must also belong to one cluster (`haveMet`),
   * because the indices of another cluster with the same id mean nothing here.
   */
  update(report: Report, { configurationIndex, diskId, id, own }: Source): Effect.Effect<void, StorageError> {
    return this.#oneByOne(() => {
      const isRelated = this.haveMet(id, diskId, report.disks, own)
      const disks = new Map(this.known)
      const since = new Map(this.since)
      for (const [one, index] of report.since) {
        // Never take the `since` of this server's own id from a report. If this server's disk is
        // the wrong one and the reporter has accepted it by mistake, this server would get a high
        // `since`. It would then dismiss the rightful objections of the others as outdated.
        if (one === this.#id) continue
        if (index <= (since.get(one) ?? 0)) continue
        const its = one === id ? diskId : report.disks.get(one)
        const met = disks.get(one)
        if (!this.#isMember(one) || !(isRelated || (met === undefined && this.#isMember(id)))) continue
        const isCurrent = met !== undefined && (this.#shownUntil.get(met) ?? configurationIndex) > index
        if (isCurrent && its !== undefined && its !== met) continue
        since.set(one, index)
        if (isCurrent) continue
        if (its === undefined) disks.delete(one)
        else if (met !== tombstoneOf(its)) disks.set(one, its)
      }
      if (!isSameMap(disks, this.known)) return this.#remember({ ...this.#known, disks, since })
      // Only the values of `since` have changed, so ignore a failed write. A server whose disk is
      // full must go on accepting the servers that it knows.
      return isSameMap(since, this.since) ? Effect.void : Effect.ignore(this.#assume({ ...this.#known, since }))
    })
  }

  /**
   * Remembers the disk of `id`, if `id` is a member. From the `report` of `id`, also adopts the
   * disks of members that this server doesn't know yet, and the tombstones. Returns once this is
   * durable. Fails if `id` is known with another disk. `isNewCaller` is true if `id` opened the
   * connection and does not know its cluster yet.
   */
  meet(
    id: NodeId,
    diskId: DiskId,
    report: Report = { disks: new Map(), since: new Map() },
    isNewCaller = false
  ): Effect.Effect<void, OtherDisk | StorageError> {
    return this.#oneByOne((): Effect.Effect<void, OtherDisk | StorageError> => {
      const before = this.known.get(id)
      const isOpen = before === undefined || this.isTentative(id)
      if (!isOpen && before !== diskId && this.#isMember(id)) {
        return Effect.fail(otherDisk(id, diskId, this.#id, before))
      }
      const disks = new Map(this.known)
      if (isOpen && id !== this.#id && this.#isMember(id)) {
        disks.set(id, diskId)
        if (isNewCaller) this.#tentative.add(id)
      }
      for (const [one, its] of report.disks) {
        const met = disks.get(one)
        const isNews = (met === undefined && sinceOf(report, one) >= this.sinceOf(one)) ||
          (met !== undefined && its === tombstoneOf(met))
        if (one !== this.#id && this.#isMember(one) && isNews) disks.set(one, its)
      }
      const isSame = isSameMap(disks, this.known)
      const confirm = isNewCaller ? Effect.void : Effect.sync(() => void this.#tentative.delete(id))
      return Effect.andThen(isSame ? Effect.void : this.#remember({ ...this.#known, disks }), confirm)
    })
  }

  /**
   * Replaces the known disk of `id` with its tombstone, so that this disk is refused from then on.
   * Returns once this is durable. The disk is looked up when this method is called, so a later
   * retry of the effect can't refuse a new disk of the same server.
   */
  refuse(id: NodeId): Effect.Effect<void, StorageError> {
    const diskId = this.known.get(id)
    return this.#oneByOne(() =>
      diskId === undefined || this.known.get(id) !== diskId
        ? Effect.void
        : this.#remember({ ...this.#known, disks: new Map(this.known).set(id, tombstoneOf(diskId)) })
    )
  }

  /**
   * Remembers that this server's own disk has been admitted to the cluster. Returns once this is
   * durable.
   */
  readonly admit: Effect.Effect<void, StorageError> = Effect.suspend(() =>
    this.#oneByOne(() => this.isAdmitted ? Effect.void : this.#remember({ ...this.#known, isAdmitted: true }))
  )

  /**
   * Records that this server's id has had its disk since `index`. That takes effect at once, even
   * if the write fails.
   */
  join(index: LogIndex): Effect.Effect<void, StorageError> {
    this.#joinedAt = index
    return this.#oneByOne(() => this.#remember({ ...this.#known, since: this.since }))
  }

  /**
   * Forgets the disk of each server for which `isKept` returns false. Also forgets the former disk
   * of each id in `added`, which maps newly added ids to their `since`. If the write fails, a
   * restart brings the forgotten disks back, unless their ids have left the configuration for good
   * by then.
   */
  forget(
    isKept: (id: NodeId) => boolean,
    added: ReadonlyMap<NodeId, LogIndex> = new Map()
  ): Effect.Effect<void, StorageError> {
    return this.#oneByOne(() => {
      const disks = new Map([...this.known].filter(([id]) => isKept(id)))
      const since = new Map([...this.since].filter(([id]) => id === this.#id || isKept(id)))
      for (const [id, index] of added) {
        if (id === this.#id || !this.#isMember(id) || index <= (since.get(id) ?? 0)) continue
        disks.delete(id)
        since.set(id, index)
      }
      const isSame = disks.size === this.known.size && isSameMap(since, this.since)
      return isSame ? Effect.void : this.#assume({ ...this.#known, disks, since })
    })
  }

  /** Puts `next` into force at once, and then writes it. It stays in force if the write fails. */
  #assume(next: KnownDisks): Effect.Effect<void, StorageError> {
    this.#known = next
    return this.#remember(next)
  }

  #oneByOne<A, E>(change: () => Effect.Effect<A, E>): Effect.Effect<A, E> {
    return this.#writing.withPermit(Effect.suspend(change))
  }

  /**
   * Writes the known disks, and updates the memory only once they are durable. So if the write is
   * interrupted, no peer is accepted on the basis of an unsaved disk id.
   */
  #remember(next: KnownDisks): Effect.Effect<void, StorageError> {
    return Effect.andThen(this.#rememberDisks(next), Effect.sync(() => void (this.#known = next)))
  }
}
