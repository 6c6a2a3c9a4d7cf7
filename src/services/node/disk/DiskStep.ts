/**
 * Decides when a server makes room, and when its disk is full, as a pure function. *Room* is the
 * free space that is left for new data, after the space that is held for snapshots and the
 * *reserve* for deletes (`DiskPlan.ts`). In an *attempt* to make room, the state machines first
 * free the space that they can spare. The server then takes a snapshot, if that lets it delete
 * enough of the log or replace a larger snapshot.
 */
import type { Footprint } from "../../machine/interface/DiskUse.ts"
import type { Space } from "../../Storage.ts"
import * as DiskPlan from "./DiskPlan.ts"

/** The conditions of a disk, each with the flags that it sets in a `Budget`. */
export const conditions = {
  Ok: { isFull: false, isOverdrawn: false },
  /**
   * Writes during the last attempt to make room have used the space that is held for snapshots, but
   * another attempt can free enough.
   */
  Reclaiming: { isFull: false, isOverdrawn: true },
  /** There is no room even after an attempt to make some, so commands that add data are refused. */
  Full: { isFull: true, isOverdrawn: false },
  /** The disk is full, and the reserve for deletes is used up too. */
  Overdrawn: { isFull: true, isOverdrawn: true }
} as const

export type Condition = keyof typeof conditions

/** A time, and the last entry that was applied by then. */
interface Moment {
  readonly atMs: number
  readonly index: number
}

export interface State {
  readonly condition: Condition
  /** The start of the latest attempt. */
  readonly attempted: Moment
  /**
   * The latest measurement that found newly applied entries. It shows when the server last made
   * progress.
   */
  readonly progress: Moment
  /**
   * The time of the latest snapshot that was tried although, by the estimates, it wouldn't fit or
   * would free no space.
   */
  readonly doubtedAtMs: number
  /**
   * The room that was left after the latest attempt that a write had requested. `onRefused` uses
   * this value, because a refused write may still occupy disk space when the room is measured.
   */
  readonly settledBytes: number
  /**
   * The time and the room at the last write that was refused as too large. It is cleared once there
   * is more room, or after `refusedMs`.
   */
  readonly refused: { readonly atMs: number; readonly roomBytes: number } | undefined
}

export interface Measurement {
  readonly space: Space
  /** The disk space that the latest snapshot took at the time of this measurement. */
  readonly latestBytes: number
  readonly plan: DiskPlan.Plan
}

export interface Facts extends Measurement {
  readonly now: Moment
  readonly footprint: Footprint
  /** The size of those parts of a snapshot that no machine reports, such as the sessions. */
  readonly otherBytes: number
  /** True if a write has asked for an attempt to make room. */
  readonly isRequested: boolean
}

/**
 * `Measured` follows a measurement of the free space, and may begin an attempt to make room.
 * `Released` and `Trimmed` report that the actions `Release` and `Trim` have finished.
 */
export type Event = "Measured" | "Released" | "Trimmed"

export interface Step {
  readonly state: State
  readonly action: "Release" | "Trim" | "Pause"
}

/**
 * If no entry has been applied since the last attempt to make room, the next attempt waits this
 * long. It doesn't wait if the room is below the margin and the disk doesn't count as full yet.
 */
const repeatMs = 5000

/**
 * A snapshot that the estimates say won't help is still tried at this interval, because they may be
 * wrong.
 */
const doubtfulMs = 60_000

/**
 * After a write was refused as too large, the disk counts as full for this long, even if smaller
 * writes still fit.
 */
const refusedMs = 60_000

/** A large transaction counts as stalled if no entry is applied for this long. */
const stalledMs = 1000

const never: Moment = { atMs: -Infinity, index: -1 }

export const initial: State = {
  condition: "Ok",
  attempted: never,
  progress: never,
  doubtedAtMs: -Infinity,
  settledBytes: 0,
  refused: undefined
}

/**
 * Returns true if a full disk justifies a snapshot that the estimates say won't help. No machine
 * reports the size of some parts of a snapshot, such as the sessions, so only a new snapshot shows
 * whether they have shrunk.
 */
const mayHaveShrunk = ({ condition, doubtedAtMs }: State, { now, otherBytes, plan }: Facts): boolean =>
  conditions[condition].isFull && otherBytes > plan.marginBytes && now.atMs >= doubtedAtMs + doubtfulMs

/**
 * Returns true if an attempt to make room should begin. It begins early, once the remaining room is
 * no more than the attempt would free, so that writes can go on meanwhile.
 */
const isDue = (state: State, facts: Facts): boolean => {
  const { attempted, condition, progress } = state
  const { footprint, now, plan: { gainBytes, marginBytes, roomBytes } } = facts
  // A large transaction has checked beforehand that it fits, so let it finish first, unless it has
  // stalled.
  if (footprint.isChanging && now.atMs < progress.atMs + stalledMs) return false
  if (roomBytes < marginBytes && !conditions[condition].isFull) return true
  if (now.index === attempted.index && now.atMs < attempted.atMs + repeatMs) return false
  return mayHaveShrunk(state, facts) ||
    gainBytes + footprint.looseBytes >= Math.max(roomBytes - marginBytes, marginBytes / 4)
}

/**
 * Returns the disk's next condition. It gets worse only after an attempt to make room (`hasTried`).
 */
const conditionOf = (state: State, { footprint, now, plan }: Facts, hasTried: boolean): Condition => {
  const { gainBytes, marginBytes, reserveBytes, roomBytes } = plan
  const before = conditions[state.condition]
  // Entries that were applied during the attempt may have left more to free. Count that space as
  // room, so that the disk isn't declared full while another attempt could help.
  const bestBytes = roomBytes + (now.index === state.attempted.index ? 0 : gainBytes + footprint.looseBytes)
  const isFull = before.isFull ? roomBytes < 1.25 * marginBytes : hasTried && bestBytes < marginBytes
  const isOverdrawn = (hasTried || before.isOverdrawn) && roomBytes + reserveBytes < marginBytes
  if (isFull) return isOverdrawn ? "Overdrawn" : "Full"
  return isOverdrawn ? "Reclaiming" : "Ok"
}

const endRound = (state: State, facts: Facts, hasTried: boolean): Step => {
  const { refused } = state
  const { isRequested, now, plan: { marginBytes, roomBytes } } = facts
  const isOutdated = refused && (roomBytes > refused.roomBytes + marginBytes || now.atMs > refused.atMs + refusedMs)
  return {
    state: {
      ...state,
      condition: conditionOf(state, facts, hasTried),
      settledBytes: isRequested ? roomBytes : state.settledBytes,
      refused: isOutdated ? undefined : refused
    },
    action: "Pause"
  }
}

const onMeasured = (given: State, facts: Facts): Step => {
  const { isRequested, now } = facts
  const state = isRequested || now.index === given.progress.index ? given : { ...given, progress: now }
  if (isRequested || isDue(state, facts)) return { state: { ...state, attempted: now }, action: "Release" }
  return endRound(state, facts, false)
}

const onReleased = (state: State, facts: Facts): Step => {
  const { footprint, now, plan, space } = facts
  if (plan.gainBytes > 0 && space.freeBytes > DiskPlan.writtenBytesOf(footprint)) return { state, action: "Trim" }
  const mayHelp = plan.gainBytes > 0 ? now.atMs >= state.doubtedAtMs + doubtfulMs : mayHaveShrunk(state, facts)
  return mayHelp ? { state: { ...state, doubtedAtMs: now.atMs }, action: "Trim" } : endRound(state, facts, true)
}

export const step = (state: State, event: Event, facts: Facts): Step => {
  switch (event) {
    case "Measured":
      return onMeasured(state, facts)
    case "Released":
      return onReleased(state, facts)
    case "Trimmed":
      return endRound(state, facts, true)
  }
}

/**
 * Records that a write was refused as too large, so that the disk counts as full. Records nothing
 * if half of the capacity is still free, because the write was then simply huge.
 */
export const onRefused = (state: State, { latestBytes, plan, space }: Measurement, atMs: number): State => {
  // The refused write may still occupy disk space, so the present room may be too low. Use the room
  // after the latest attempt to make room for a write, if that is more.
  const roomBytes = Math.max(plan.roomBytes, state.settledBytes)
  return 2 * roomBytes >= DiskPlan.capacityOf(space, latestBytes) ? state : { ...state, refused: { atMs, roomBytes } }
}
