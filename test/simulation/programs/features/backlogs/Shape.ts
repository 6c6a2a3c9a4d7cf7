/**
 * The choices of one run with a backlog: its queues, the sizes of its flows, and its room.
 */
import type { Draws } from "../../../../../src/testing/Draws.ts"

/** The queues whose names begin with this share one quota. */
export const team = "team-"

/** The queue of the team that the producers fill to the brim. */
export const fullQueue = `${team}a`

export interface Room {
  readonly kind: "quota" | "store"
  readonly bytesMax: number
}

export interface Shape {
  /** The limit that the producers reach. */
  readonly room: Room | undefined
  /** The queues of the top jobs and of their descendants. */
  readonly parents: string
  readonly children: string
  /** The producers add no more flows once there are so many jobs. */
  readonly jobsMax: number
  /** The number of children of a large flow. */
  readonly childrenMax: number
  readonly payloadBytes: number
  readonly resultBytes: number
  /** Jobs take no time, or so long that workers ask for none in advance. */
  readonly isQuick: boolean
  /** True if workers start only when the backlog is there. */
  readonly isAddedFirst: boolean
  /** True if the producers then use the room that the workers make. */
  readonly isKeptFull: boolean
  /** The workers of a queue that has only parents start so much later. */
  readonly parentsLateMs: number
  /** The shares of the jobs that fail for good, that report, and that keep their record. */
  readonly failing: number
  readonly reporting: number
  readonly keeping: number
  readonly ttl: number
  /**
   * True if workers end their jobs with transactions, as those of 0.7.0 do on a store that was
   * built by hand.
   */
  readonly endsInTransactions: boolean
}

const layouts = [
  { parents: fullQueue, children: fullQueue },
  { parents: fullQueue, children: fullQueue },
  { parents: fullQueue, children: `${team}b` },
  { parents: fullQueue, children: "other" },
  { parents: "other", children: fullQueue }
]

export const drawShape = (draws: Draws): Shape => {
  const drawn = draws.pick<Room>([
    { kind: "quota", bytesMax: 64 << 10 },
    { kind: "quota", bytesMax: 128 << 10 },
    { kind: "store", bytesMax: 192 << 10 }
  ])
  const room = draws.happens(0.5) ? drawn : undefined
  const payloadBytes = draws.pick([0, 300, 1000])
  const resultBytes = draws.pick([100, 400, 400, 3000])
  // A flow whose results don't fit into the reserve can never end.
  const fitting = Math.floor((room?.bytesMax ?? Infinity) / 8 / resultBytes)
  const share = () => draws.pick([0, 0, 0.05, 0.2])
  return {
    room,
    ...draws.pick(layouts),
    jobsMax: draws.pick([100, 200]),
    childrenMax: Math.min(fitting, draws.pick([5, 40, 80])),
    payloadBytes,
    resultBytes,
    isQuick: draws.happens(0.4),
    isAddedFirst: draws.happens(0.8) || room !== undefined,
    isKeptFull: draws.happens(0.5) && room !== undefined,
    parentsLateMs: draws.pick([0, 3000]),
    failing: share() / 2,
    reporting: share(),
    keeping: share() * Number(room === undefined),
    ttl: draws.pick([1500, 3000]),
    endsInTransactions: draws.happens(0.25) && room === undefined
  }
}
