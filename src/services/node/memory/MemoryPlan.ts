/** Decides from measurements whether a server has room. All sizes are in bytes. */

/** Growth ends at this share of the memory. V8 ends a process that stays far above it. */
export const fullShare = 3 / 4

/** Coordination, timers, the ends of jobs and a small store go on up to this share. */
export const reserveShare = 7 / 8

/** Bounds the room for a state's copy, so that a program's own objects don't count twice. */
const copyPerStoredByte = 8

/** The measurements of one kind of memory. */
export interface Gauge {
  readonly max: number
  /** The lowest usage so far, which holds no state. */
  readonly base: number
  /** The usage after the latest garbage collection, and the stored size of all states then. */
  readonly collected: number
  readonly storedThen: number
  /** The present usage without garbage. */
  readonly live: number
}

export const begin = (max: number, base: number): Gauge => ({ max, base, collected: base, storedThen: 0, live: base })

/** Returns the room to keep for one copy of states whose snapshots have this size. */
export const copyBytes = ({ base, live }: Gauge, stored: number): number =>
  Math.min(live - base, copyPerStoredByte * stored)

export interface Sample {
  /** Includes garbage. */
  readonly used: number
  readonly collected: number | undefined
  readonly stored: number
  /** The room for copies, if a snapshot or a comparison may have used it meanwhile. */
  readonly copied: number
}

/**
 * V8 collects only after half of the free heap is used, and hardly ever while writes are refused.
 * So the latest collection is scaled by the stored size of the states since then.
 */
export const measure = (gauge: Gauge, { collected, copied, stored, used }: Sample): Gauge => {
  const base = Math.min(gauge.base, used, collected ?? used)
  if (collected !== undefined) {
    const live = Math.min(used, collected, Math.max(gauge.live, collected - copied))
    return { ...gauge, base, collected: live, storedThen: stored, live }
  }
  const storedThen = gauge.storedThen || stored
  const scaled = base + (gauge.collected - base) * (storedThen === 0 ? 1 : stored / storedThen)
  return { ...gauge, base, storedThen, live: Math.min(used, Math.round(scaled)) }
}
