/** Divides the heap, and decides whether a command has room in it. All sizes are in bytes. */
import type { Demand } from "../../machine/interface/DiskUse.ts"

/** Garbage collection and requests need the rest of the heap. */
const usableShare = 0.8

/** A server that receives a snapshot holds the old state, the decoded tree and the new state. */
const copies = 3

/** The states may always take this share of the heap, however much the program uses. */
const guaranteedShare = 1 / 16

/** The share of the limit that is kept beyond it for small states, all together. */
const smallShare = 1 / 8

/** The share of the limit that is kept beyond it for coordination, timers and the ends of jobs. */
const reserveShare = 1 / 4

/** The share of the limit that commands of unknown effect may always take. */
const unweighedShare = 1 / 8

/** Returns the limit for all states of a server. `otherBytes` is everything else in its heap. */
export const limitOf = (heapBytesMax: number, otherBytes: number): number =>
  Math.floor(Math.max(guaranteedShare * heapBytesMax, (usableShare * heapBytesMax - otherBytes) / copies))

export interface Room {
  /** The lowest limit among the servers. */
  readonly max: number
  readonly used: number
  readonly states: number
}

/** Returns the room that is left for copies of the states. */
export const spareOf = ({ max, used }: Room): number => Math.max(0, copies * max - used)

/** Returns the expected growth that the leader accepts before it must weigh a state again. */
export const unweighedMax = ({ max, states, used }: Room): number =>
  Math.max((max - used) / states, unweighedShare * max)

export interface Request {
  /** The size of the state that the command changes. */
  readonly stateBytes: number
  /** The expected growth by earlier commands, which `stateBytes` lacks. */
  readonly unweighedBytes: number
  /** True if `stateBytes` may also lack the growth under earlier leaders. */
  readonly isOutdated?: boolean
  readonly commandBytes: number
  /** Decodes the command, so it is called only when room is short. */
  readonly demand: () => Demand
}

export type Verdict = "Fits" | "Later" | "Full"

export const decide = (room: Room, request: Request): Verdict => {
  const { commandBytes, demand, isOutdated, stateBytes, unweighedBytes } = request
  const { max, states, used } = room
  const allowed = Math.max(max - (used - stateBytes), smallShare * max / states)
  const excess = stateBytes + commandBytes - allowed
  const unweighedBytesMax = isOutdated === true ? unweighedShare * max : unweighedMax(room)
  if (excess <= 0 && unweighedBytes <= unweighedBytesMax) return "Fits"
  switch (demand()) {
    case "None":
      return "Fits"
    case "Reserve":
      return excess <= reserveShare * max ? "Fits" : "Full"
    case "Growth":
      return excess <= 0 ? "Later" : "Full"
  }
}

/** Timers may use the reserve. They wait for a weighing, because no client limits their rate. */
export const decideTimers = (room: Room, request: Omit<Request, "demand">): Verdict => {
  const verdict = decide(room, { ...request, demand: () => "Reserve" })
  return verdict === "Fits" && request.unweighedBytes > unweighedMax(room) ? "Later" : verdict
}
