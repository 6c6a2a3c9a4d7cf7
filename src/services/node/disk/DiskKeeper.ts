/**
 * Keeps enough disk space free that a server can recover from a full disk by deletes and snapshots
 * (`DiskPlan.ts`). It measures the free space, makes room when `DiskStep.ts` says so, and tells the
 * leader which commands to refuse.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Budget, DiskAccess, DiskUse, DiskUser, Footprint } from "../../machine/interface/DiskUse.ts"
import type { PageStorage } from "../../snapshot-content/SharedPages.ts"
import type { Space } from "../../Storage.ts"
import type { NodeBase } from "../NodePart.ts"
import * as DiskPlan from "./DiskPlan.ts"
import * as DiskStep from "./DiskStep.ts"

export interface Parts extends Pick<NodeBase, "id" | "now"> {
  readonly space: Effect.Effect<Space | undefined>
  readonly use: DiskUse | undefined
  readonly lastApplied: () => number
  /** The size of the latest snapshot. */
  readonly latestBytes: () => number
  readonly pages?: Pick<PageStorage, "isInUse" | "spareBytes" | "shrink"> | undefined
  /** The size of the requests that are accepted, but not applied yet. */
  readonly waitingBytes: () => number
  /** Takes a snapshot, and deletes the log before it except for a tail. */
  readonly trimLog: (tailBytesMax: number) => Effect.Effect<void>
}

/**
 * The free space is measured more often as the disk fills. The pause is the time in which writes at
 * this rate would use up the remaining room, but between `pauseMsMin` and `pauseMsMax`.
 */
const bytesPerMs = 500_000
const pauseMsMin = 50
const pauseMsMax = 1000

/**
 * A command's data takes disk space three times: in the log, in the latest snapshot, and in the
 * next snapshot while that is written. Each copy also has `overheadBytes`.
 */
const copies = 3
const overheadBytes = 128

const shortOfRoom = "the disk is nearly full: this server refuses writes that add data; delete data, or free space"

const vacating =
  "a snapshot from the leader needs the room of this server's database files: it deletes them, and builds them again afterwards"

export class DiskKeeper implements DiskAccess {
  readonly #parts: Parts
  readonly #woken = Latch.makeUnsafe()
  #state = DiskStep.initial
  #measured: DiskStep.Measurement | undefined
  /**
   * The most bytes to keep when room is short. The limit applies once to the log's tail, and once
   * to the history that all machines together keep for watches.
   */
  #keptBytes = Infinity
  /**
   * The space for new data at the latest measurement (`Plan.roomBytes`), less the space that
   * commands have reserved since.
   */
  #leftBytes = Infinity
  /** The part of a snapshot that no machine reports, such as the sessions. */
  #otherBytes = 0
  #requested: Deferred.Deferred<void> | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    this.onCapture()(parts.latestBytes())
  }

  /** True while commands that add data are refused for lack of room. */
  get isFull(): boolean {
    return DiskStep.conditions[this.#state.condition].isFull || this.#state.refused !== undefined
  }

  /**
   * Measures `#otherBytes`. Call it when the state is copied for a snapshot. Once that snapshot is
   * written, call the returned function with its size.
   */
  readonly onCapture = (): (sizeBytes: number) => void => {
    const reportedBytes = this.footprint().snapshotBytes - this.#otherBytes
    return (sizeBytes) => void (this.#otherBytes = Math.max(0, sizeBytes - reportedBytes))
  }

  #historyBytes(): number {
    return this.#keptBytes / (this.#parts.use?.users.length ?? 1)
  }

  footprint(): Footprint {
    const historyBytes = this.#historyBytes()
    let sum: Footprint = { snapshotBytes: this.#otherBytes, reserveBytes: 0, looseBytes: 0, isChanging: false }
    for (const user of this.#parts.use?.users ?? []) sum = DiskPlan.add(sum, user.footprint(historyBytes))
    return this.sharesPages() ? sum : { ...sum, sharedBytes: 0 }
  }

  readonly sharesPages = (): boolean => this.#parts.pages?.isInUse() === true

  readonly shrinkPages = (): Effect.Effect<void> => this.#parts.pages?.shrink ?? Effect.void

  /**
   * Returns the status field `sharedBytes`: how much of the next snapshot takes no new space,
   * because it shares database pages with the previous one.
   */
  sharing(): { readonly sharedBytes?: number } {
    const sharedBytes = this.sharesPages() ? this.footprint().sharedBytes ?? 0 : 0
    return sharedBytes > 0 ? { sharedBytes } : {}
  }

  /**
   * Reserves disk space for a command. "Later" means that there is none now, but that the node may
   * still make some, so the client should retry.
   */
  admit(command: Uint8Array): "Fits" | "Later" | "Full" {
    const plan = this.#measured?.plan
    if (plan === undefined) return "Fits"
    const costBytes = copies * (command.length + overheadBytes)
    const { isFull } = DiskStep.conditions[this.#state.condition]
    if (isFull || costBytes > this.#leftBytes) {
      const demand = this.#parts.use?.demandOf(command) ?? "None"
      // A command with the demand "Reserve" adds a little data in order to free more later. It may
      // use half of the space that is reserved for deletes.
      const fits = demand === "None" || (demand === "Reserve" && costBytes <= this.#leftBytes + plan.reserveBytes / 2)
      if (!fits) return isFull ? "Full" : this.#refuse(plan, costBytes)
    }
    this.#leftBytes -= costBytes
    return "Fits"
  }

  #refuse(plan: DiskPlan.Plan, costBytes: number): "Later" | "Full" {
    this.#woken.openUnsafe()
    if (costBytes <= plan.roomBytes) return "Later"
    this.#requested ??= Deferred.makeUnsafe()
    if (costBytes <= plan.roomBytes + plan.gainBytes + this.footprint().looseBytes) return "Later"
    this.onRefused()
    return "Full"
  }

  readonly budget = (): Budget | undefined => {
    if (this.#measured === undefined) return undefined
    const { latestBytes, space } = this.#measured
    const { heldBytes, reserveBytes } = DiskPlan.make(space, this.footprint(), latestBytes)
    const condition = DiskStep.conditions[this.#state.condition]
    return { heldBytes: heldBytes + this.#parts.waitingBytes(), reserveBytes, ...condition }
  }

  readonly reclaim: Effect.Effect<void> = Effect.suspend(() => {
    if (this.#measured === undefined) return Effect.void
    const requested = this.#requested ??= Deferred.makeUnsafe()
    this.#woken.openUnsafe()
    return Deferred.await(requested)
  })

  /**
   * Deletes this server's database files if a leader's snapshot of `sizeBytes` fits only without
   * them. This server's successive snapshots share most of their database pages, so `DiskPlan.ts`
   * keeps no space free for a second copy of those pages. But the leader's snapshot may share none
   * of them, and then needs that space.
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

  readonly onRefused = (): void => {
    if (this.#measured !== undefined) this.#state = DiskStep.onRefused(this.#state, this.#measured, this.#parts.now())
  }

  /**
   * Measures the free space, and works out again how much of it is left for new data
   * (`DiskPlan.ts`). If the storage can't tell its free space, the previous measurement stays.
   */
  readonly #measure: Effect.Effect<void> = Effect.suspend(() =>
    Effect.map(this.#parts.space, (space) => {
      if (space === undefined) return
      const latestBytes = this.#parts.latestBytes() + (this.#parts.pages?.spareBytes() ?? 0)
      this.#keptBytes = DiskPlan.keptBytesOf(space, latestBytes)
      const plan = DiskPlan.make(space, this.footprint(), latestBytes)
      this.#measured = { space, latestBytes, plan }
      this.#leftBytes = plan.roomBytes - copies * this.#parts.waitingBytes()
    })
  )

  #step(event: DiskStep.Event, isRequested: boolean): DiskStep.Step["action"] {
    if (this.#measured === undefined) return "Pause"
    const { action, state } = DiskStep.step(this.#state, event, {
      ...this.#measured,
      now: { atMs: this.#parts.now(), index: this.#parts.lastApplied() },
      footprint: this.footprint(),
      otherBytes: this.#otherBytes,
      isRequested
    })
    this.#state = state
    return action
  }

  readonly #makeRoom = Effect.fnUntraced(function*(this: DiskKeeper, isRequested: boolean) {
    const { trimLog, use } = this.#parts
    for (const user of use?.users ?? []) yield* user.release(this.#historyBytes())
    yield* this.#measure
    if (this.#step("Released", isRequested) !== "Trim") return
    // Keep measuring during the snapshot, because `admit` still decides by the latest measurement.
    const measuring = Effect.forever(Effect.delay(this.#measure, pauseMsMin))
    yield* Effect.raceFirst(trimLog(this.#keptBytes), measuring)
    yield* this.#measure
    this.#step("Trimmed", isRequested)
  })

  #logChange(before: DiskStep.Condition): Effect.Effect<void> {
    const { isFull } = DiskStep.conditions[this.#state.condition]
    if (isFull === DiskStep.conditions[before].isFull) return Effect.void
    const line = isFull ? Effect.logWarning(shortOfRoom) : Effect.logInfo("the disk has room for more data again")
    return Effect.annotateLogs(line, { node: this.#parts.id, freeBytes: this.#measured?.space.freeBytes })
  }

  readonly run: Effect.Effect<never> = Effect.gen({ self: this }, function*() {
    while (true) {
      this.#woken.closeUnsafe()
      const requested = this.#requested
      this.#requested = undefined
      const isRequested = requested !== undefined
      const before = this.#state.condition
      yield* this.#measure
      if (this.#step("Measured", isRequested) === "Release") yield* this.#makeRoom(isRequested)
      yield* this.#logChange(before)
      if (isRequested) yield* Deferred.succeed(requested, undefined)
      const pauseMs = Math.min(Math.max(this.#leftBytes / bytesPerMs, pauseMsMin), pauseMsMax)
      yield* Effect.timeoutOption(this.#woken.await, Math.ceil(pauseMs))
    }
  })
}
