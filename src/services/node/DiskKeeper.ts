/**
 * Keeps the room that leads out of a full disk (`DiskPlan.ts`). It measures the free space, makes
 * room when that is short, and tells the leader which commands to refuse.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Budget, DiskAccess, DiskUse, DiskUser, Footprint } from "../machine/DiskUse.ts"
import type { PageStorage } from "../SharedPages.ts"
import type { Space } from "../Storage.ts"
import * as DiskPlan from "./DiskPlan.ts"

export interface Parts {
  readonly id: NodeId
  readonly space: Effect.Effect<Space | undefined>
  readonly use: DiskUse | undefined
  readonly now: () => number
  readonly lastApplied: () => number
  /** The size of the latest snapshot. */
  readonly latestBytes: () => number
  readonly pages?: Pick<PageStorage, "isInUse" | "spareBytes" | "shrink"> | undefined
  /** The size of the requests that are accepted, but not applied yet. */
  readonly waitingBytes: () => number
  /** Takes a snapshot, and deletes the log before it except for a tail. */
  readonly trimLog: (tailBytesMax: number) => Effect.Effect<void>
}

/** The pause between two measurements is the time in which fast writes would use up the room. */
const bytesPerMs = 500_000
const pauseMsMin = 50
const pauseMsMax = 1000

/** Without new entries, an attempt to make room is repeated after this time. */
const repeatMs = 5000

/** A snapshot that seems of no use is tried this often, because its size is only an estimate. */
const doubtfulMs = 60_000

/** A disk that has room only for smaller writes counts as full for so long after a refusal. */
const refusedMs = 60_000

/** A command gets into the log and into two snapshots, each time with some bytes of its own. */
const copies = 3
const overheadBytes = 128

const shortOfRoom = "the disk is nearly full: this server refuses writes that add data; delete data, or free space"

const vacating =
  "a snapshot from the leader needs the room of this server's database files: it deletes them, and builds them again afterwards"

export class DiskKeeper implements DiskAccess {
  readonly #parts: Parts
  readonly #woken = Latch.makeUnsafe()
  #space: Space | undefined
  /** The room that the latest snapshot took when `#space` was measured. */
  #latestBytes = 0
  #plan: DiskPlan.Plan | undefined
  /** The room of the plan that later commands have not taken. */
  #leftBytes = Infinity
  /** The part of a snapshot that no machine reports, such as the sessions. */
  #otherBytes = 0
  #requested: Deferred.Deferred<void> | undefined
  #reclaimed = { atMs: -Infinity, index: -1 }
  #progress = { atMs: -Infinity, index: -1 }
  #doubtedAtMs = -Infinity
  #isFull = false
  #isOverdrawn = false
  /** The room after the latest attempt that a write has asked for. */
  #settledBytes = 0
  /** The last write that was too large, until there is more room. */
  #refusedAt: { readonly atMs: number; readonly roomBytes: number } | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    this.onCapture()(parts.latestBytes())
  }

  /** True while growth is refused for lack of room. */
  get isFull(): boolean {
    return this.#isFull || this.#refusedAt !== undefined
  }

  /** Call it when the state is copied, and its result with the size of that snapshot. */
  readonly onCapture = (): (sizeBytes: number) => void => {
    const reportedBytes = this.footprint().snapshotBytes - this.#otherBytes
    return (sizeBytes) => void (this.#otherBytes = Math.max(0, sizeBytes - reportedBytes))
  }

  #historyBytes(): number {
    const users = this.#parts.use?.users.length ?? 1
    return this.#space === undefined ? Infinity : DiskPlan.keptBytesOf(this.#space, this.#latestBytes) / users
  }

  footprint(): Footprint {
    const historyBytes = this.#historyBytes()
    let sum: Footprint = { snapshotBytes: this.#otherBytes, reserveBytes: 0, looseBytes: 0, isChanging: false }
    for (const user of this.#parts.use?.users ?? []) sum = DiskPlan.add(sum, user.footprint(historyBytes))
    return this.sharesPages() ? sum : { ...sum, sharedBytes: 0 }
  }

  readonly sharesPages = (): boolean => this.#parts.pages?.isInUse() === true

  readonly shrinkPages = (): Effect.Effect<void> => this.#parts.pages?.shrink ?? Effect.void

  /** Returns the part of the status that says how much of a snapshot needs no new room. */
  sharing(): { readonly sharedBytes?: number } {
    const sharedBytes = this.sharesPages() ? this.footprint().sharedBytes ?? 0 : 0
    return sharedBytes > 0 ? { sharedBytes } : {}
  }

  /** Takes room for a command. With `Later`, the node may still make some. */
  admit(command: Uint8Array): "Fits" | "Later" | "Full" {
    const plan = this.#plan
    if (plan === undefined) return "Fits"
    const costBytes = copies * (command.length + overheadBytes)
    if (this.#isFull || costBytes > this.#leftBytes) {
      const demand = this.#parts.use?.demandOf(command) ?? "None"
      // The other half of the reserve stays for deletes.
      const fits = demand === "None" || (demand === "Reserve" && costBytes <= this.#leftBytes + plan.reserveBytes / 2)
      if (!fits) return this.#refuse(plan, costBytes)
    }
    this.#leftBytes -= costBytes
    return "Fits"
  }

  #refuse(plan: DiskPlan.Plan, costBytes: number): "Later" | "Full" {
    if (this.#isFull) return "Full"
    this.#woken.openUnsafe()
    if (costBytes <= plan.roomBytes) return "Later"
    this.#requested ??= Deferred.makeUnsafe()
    if (costBytes <= plan.roomBytes + plan.gainBytes + this.footprint().looseBytes) return "Later"
    this.onRefused()
    return "Full"
  }

  readonly budget = (): Budget | undefined => {
    if (this.#space === undefined) return undefined
    const { heldBytes, reserveBytes } = DiskPlan.make(this.#space, this.footprint(), this.#latestBytes)
    return {
      heldBytes: heldBytes + this.#parts.waitingBytes(),
      reserveBytes,
      isFull: this.#isFull,
      isOverdrawn: this.#isOverdrawn
    }
  }

  readonly reclaim: Effect.Effect<void> = Effect.suspend(() => {
    if (this.#plan === undefined) return Effect.void
    const requested = this.#requested ??= Deferred.makeUnsafe()
    this.#woken.openUnsafe()
    return Deferred.await(requested)
  })

  /**
   * Makes room for a leader's snapshot of `sizeBytes`, if that needs the room of databases. The
   * plan holds none for the pages that they share, and all of those may have changed.
   */
  readonly makeRoomFor = Effect.fnUntraced(
    { self: this },
    function*(this: DiskKeeper, sizeBytes: number, until: Effect.Effect<void>) {
      const { id, pages, space, use } = this.#parts
      const measured = this.sharesPages() ? yield* space : undefined
      if (measured === undefined) return
      const footprintOf = (user: DiskUser): Footprint => user.footprint(this.#historyBytes())
      const users = use?.users.filter((user) => (footprintOf(user).replaceableBytes ?? 0) > 0) ?? []
      const transfer = { sizeBytes, spareBytes: pages?.spareBytes() ?? 0, stateBytes: this.footprint().snapshotBytes }
      if (!DiskPlan.needsRoomOf(users.map(footprintOf), measured, transfer)) return
      yield* Effect.annotateLogs(Effect.logWarning(vacating), { node: id, freeBytes: measured.freeBytes })
      for (const user of users) yield* user.vacate?.(until) ?? Effect.void
    }
  )

  /** A huge write doesn't make a disk full that is mostly empty. */
  readonly onRefused = (): void => {
    if (this.#plan === undefined || this.#space === undefined) return
    // The refused write may still take room.
    const roomBytes = Math.max(this.#plan.roomBytes, this.#settledBytes)
    if (2 * roomBytes >= DiskPlan.capacityOf(this.#space, this.#latestBytes)) return
    this.#refusedAt = { atMs: this.#parts.now(), roomBytes }
  }

  /** Keeps the previous plan if the storage can't tell its space. */
  readonly #measure: Effect.Effect<DiskPlan.Plan | undefined> = Effect.suspend(() =>
    Effect.map(this.#parts.space, (space) => {
      if (space === undefined) return this.#plan
      this.#space = space
      this.#latestBytes = this.#parts.latestBytes() + (this.#parts.pages?.spareBytes() ?? 0)
      this.#plan = DiskPlan.make(space, this.footprint(), this.#latestBytes)
      this.#leftBytes = this.#plan.roomBytes - copies * this.#parts.waitingBytes()
      return this.#plan
    })
  )

  /** Making room begins while as much is left as it makes, so that writes go on meanwhile. */
  #isDue({ gainBytes, marginBytes, roomBytes }: DiskPlan.Plan): boolean {
    const { lastApplied, now } = this.#parts
    const { isChanging, looseBytes } = this.footprint()
    if (lastApplied() !== this.#progress.index) this.#progress = { atMs: now(), index: lastApplied() }
    // A large transaction has checked its room, so it may end first, unless it stands still.
    if (isChanging && now() < this.#progress.atMs + pauseMsMax) return false
    if (roomBytes < marginBytes && !this.#isFull) return true
    if (lastApplied() === this.#reclaimed.index && now() < this.#reclaimed.atMs + repeatMs) return false
    return this.#mayHaveShrunk(marginBytes) ||
      gainBytes + looseBytes >= Math.max(roomBytes - marginBytes, marginBytes / 4)
  }

  /** Only a snapshot shows whether the part that no machine reports has become smaller. */
  #mayHaveShrunk(marginBytes: number): boolean {
    return this.#isFull && this.#otherBytes > marginBytes && this.#parts.now() >= this.#doubtedAtMs + doubtfulMs
  }

  #maySnapshot({ freeBytes }: Space, { gainBytes, marginBytes }: DiskPlan.Plan): boolean {
    if (gainBytes === 0 && !this.#mayHaveShrunk(marginBytes)) return false
    if (gainBytes > 0 && freeBytes > DiskPlan.writtenBytesOf(this.footprint())) return true
    if (this.#parts.now() < this.#doubtedAtMs + doubtfulMs) return false
    this.#doubtedAtMs = this.#parts.now()
    return true
  }

  readonly #makeRoom = Effect.fnUntraced(function*(this: DiskKeeper) {
    const { lastApplied, now, trimLog, use } = this.#parts
    this.#reclaimed = { atMs: now(), index: lastApplied() }
    for (const user of use?.users ?? []) yield* user.release(this.#historyBytes())
    const plan = yield* this.#measure
    if (this.#space === undefined || plan === undefined || !this.#maySnapshot(this.#space, plan)) return
    // Writes go on during a snapshot, and need fresh figures.
    const measuring = Effect.forever(Effect.delay(this.#measure, pauseMsMin))
    yield* Effect.raceFirst(trimLog(DiskPlan.keptBytesOf(this.#space, this.#latestBytes)), measuring)
    yield* this.#measure
  })

  /** The disk becomes full only after an attempt to make room. */
  #judge({ gainBytes, marginBytes, reserveBytes, roomBytes }: DiskPlan.Plan, hasTried: boolean): Effect.Effect<void> {
    const wasFull = this.#isFull
    // Writes during the attempt may have left more to reclaim.
    const isQuiet = this.#parts.lastApplied() === this.#reclaimed.index
    const bestBytes = roomBytes + (isQuiet ? 0 : gainBytes + this.footprint().looseBytes)
    this.#isFull = wasFull ? roomBytes < 1.25 * marginBytes : hasTried && bestBytes < marginBytes
    this.#isOverdrawn = (hasTried || this.#isOverdrawn) && roomBytes + reserveBytes < marginBytes
    const refused = this.#refusedAt
    if (refused && (roomBytes > refused.roomBytes + marginBytes || this.#parts.now() > refused.atMs + refusedMs)) {
      this.#refusedAt = undefined
    }
    if (wasFull === this.#isFull) return Effect.void
    const line = wasFull ? Effect.logInfo("the disk has room for more data again") : Effect.logWarning(shortOfRoom)
    return Effect.annotateLogs(line, { node: this.#parts.id, freeBytes: this.#space?.freeBytes })
  }

  readonly run: Effect.Effect<never> = Effect.gen({ self: this }, function*() {
    while (true) {
      this.#woken.closeUnsafe()
      const requested = this.#requested
      this.#requested = undefined
      const plan = yield* this.#measure
      const isDue = plan !== undefined && (requested !== undefined || this.#isDue(plan))
      if (isDue) yield* this.#makeRoom()
      if (this.#plan !== undefined) yield* this.#judge(this.#plan, isDue)
      if (requested !== undefined) {
        this.#settledBytes = this.#plan?.roomBytes ?? 0
        yield* Deferred.succeed(requested, undefined)
      }
      const pauseMs = Math.min(Math.max(this.#leftBytes / bytesPerMs, pauseMsMin), pauseMsMax)
      yield* Effect.timeoutOption(this.#woken.await, Math.ceil(pauseMs))
    }
  })
}
