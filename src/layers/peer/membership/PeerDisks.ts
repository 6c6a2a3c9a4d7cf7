/**
 * Remembers which disk each server of the cluster has, and whether this server's own disk may take
 * part.
 *
 * A server's promises (its votes and acknowledgements) are on its disk. A server that returns with
 * another disk under the same name does not know its promises, and could help to elect a leader
 * that lacks an entry that the server once acknowledged. So each server remembers, durably and
 * before any message of a member counts, with which disk it first met the member. It talks to no
 * other disk under that name (`decisions/lost-disks.md`).
 *
 * Any process can call under an id, but only one answers at its address. So while this server is
 * new itself, the disk of a new caller is tentative until it is reached there. Otherwise a second
 * server with the same id could lock out the right one by calling first.
 *
 * A disk that has forgotten entries counts as lost: its id is replaced by a tombstone, which
 * spreads with the reports about disks.
 *
 * Only members are remembered, because the promises of other servers do not count. A server that
 * leaves the configuration for good is forgotten, and may be added again.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import { isNodeId, type NodeId } from "../../../domain/NodeId.ts"
import { type DiskId, isDiskId, type KnownDisks, type Storage, type StorageError } from "../../../services/Storage.ts"
import { forgottenEntriesText } from "../../../services/text/ForgottenEntries.ts"

/** A server has another disk than before. `message` says what that means and what to do. */
export class OtherDisk extends Data.TaggedError("OtherDisk")<{
  readonly message: string
  /** Present if it is an earlier state of the known disk. */
  readonly isCopy?: true
}> {}

/**
 * Returns the id that is remembered in place of a disk that has forgotten entries. It is a valid
 * id, so earlier versions read it as another disk. It keeps half of the disk's id, so that a late
 * report does not replace a later disk of the same server.
 */
export const tombstoneOf = (diskId: DiskId): DiskId => `deaddeaddeaddead${diskId.slice(16)}`

/** Returns the error for `id`, which has the disk `actual`, while `by` remembers `known`. */
export const otherDisk = (id: NodeId, actual: DiskId, by: NodeId, known: DiskId): OtherDisk =>
  known === tombstoneOf(actual)
    ? new OtherDisk({ message: forgottenEntriesText(id), isCopy: true })
    : new OtherDisk({ message: lostDiskText(id, by) })

/** Explains why nobody may talk to `id` after `by` has met it with another disk. */
const lostDiskText = (id: NodeId, by: NodeId): string =>
  `${by} knows ${id} with another disk: that one was lost, replaced or emptied. ${id} may have promised what it no longer knows, so it may not ` +
  `come back under the same id. Run titan member replace ${id} NEW=URL, with a new server under a new id that runs with --join; or, where its old data is in another ` +
  `directory, start it with that (--data-dir). But if another server runs as ${id}, leave that one as it is, and give the second one an id of its own`

/** An upper bound on the servers of a cluster. */
const reportedDisksMax = 1024

/** Returns the valid entries of another server's report about disks. */
export const validDisks = (disks: ReadonlyArray<readonly [NodeId, DiskId]> = []): ReadonlyMap<NodeId, DiskId> =>
  new Map(disks.slice(0, reportedDisksMax).filter(([id, diskId]) => isNodeId(id) && isDiskId(diskId)))

export class PeerDisks {
  readonly #id: NodeId
  readonly #isMember: (id: NodeId) => boolean
  readonly #rememberDisks: Storage["Service"]["rememberDisks"]
  readonly #writing = Semaphore.makeUnsafe(1)
  readonly #isNew: () => boolean
  readonly #tentative = new Set<NodeId>()
  #known: KnownDisks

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

  /** Returns true if another disk may still replace the known one of `id`. */
  isTentative(id: NodeId): boolean {
    return this.#isNew() && this.#tentative.has(id)
  }

  /** Returns true if messages of `id` on this disk count without further checks. */
  isSettled(id: NodeId, diskId: DiskId): boolean {
    return this.known.get(id) === diskId || !this.#isMember(id)
  }

  /**
   * Returns true if `id`, on this disk, and this server are known to belong to one cluster: one has
   * met the other, or both have met a third server. Any two majorities of a cluster share a server,
   * so this holds for all servers that have taken part in it.
   */
  haveMet(id: NodeId, diskId: DiskId, others: ReadonlyMap<NodeId, DiskId>, own: DiskId): boolean {
    return this.known.get(id) === diskId || others.get(this.#id) === own ||
      [...others].some(([one, its]) => this.known.get(one) === its)
  }

  /**
   * Remembers that `id` has this disk, if it is a member, and its report about members that are not
   * known yet or have forgotten entries. Returns once this is durable. Fails if `id` is known with
   * another disk. `isNewCaller`: `id` has called this server, and is new.
   */
  meet(
    id: NodeId,
    diskId: DiskId,
    others: ReadonlyMap<NodeId, DiskId> = new Map(),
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
      for (const [one, its] of others) {
        const met = disks.get(one)
        const isNews = met === undefined || its === tombstoneOf(met)
        if (one !== this.#id && this.#isMember(one) && isNews) disks.set(one, its)
      }
      const isSame = [...disks].every(([one, its]) => this.known.get(one) === its)
      const confirm = isNewCaller ? Effect.void : Effect.sync(() => void this.#tentative.delete(id))
      return Effect.andThen(isSame ? Effect.void : this.#remember({ ...this.#known, disks }), confirm)
    })
  }

  /**
   * Refuses the disk that `id` has at the time of this call, even if the effect is retried later.
   * Returns once this is durable.
   */
  refuse(id: NodeId): Effect.Effect<void, StorageError> {
    const diskId = this.known.get(id)
    return this.#oneByOne(() =>
      diskId === undefined || this.known.get(id) !== diskId
        ? Effect.void
        : this.#remember({ ...this.#known, disks: new Map(this.known).set(id, tombstoneOf(diskId)) })
    )
  }

  /** Remembers that this server's disk takes part. Returns once this is durable. */
  readonly admit: Effect.Effect<void, StorageError> = Effect.suspend(() =>
    this.#oneByOne(() => this.isAdmitted ? Effect.void : this.#remember({ ...this.#known, isAdmitted: true }))
  )

  /**
   * Forgets the disks of all servers except those for which `isKept` returns true. If the write
   * fails, they are known again after a restart, unless the names are gone from the configuration
   * for good by then.
   */
  forget(isKept: (id: NodeId) => boolean): Effect.Effect<void, StorageError> {
    return this.#oneByOne(() => {
      const disks = new Map([...this.known].filter(([id]) => isKept(id)))
      if (disks.size === this.known.size) return Effect.void
      this.#known = { ...this.#known, disks }
      return this.#remember(this.#known)
    })
  }

  #oneByOne<A, E>(change: () => Effect.Effect<A, E>): Effect.Effect<A, E> {
    return this.#writing.withPermit(Effect.suspend(change))
  }

  /** Updates the memory only after the write is durable, so an interrupted call admits nobody. */
  #remember(next: KnownDisks): Effect.Effect<void, StorageError> {
    return Effect.andThen(this.#rememberDisks(next), Effect.sync(() => void (this.#known = next)))
  }
}
