/** Decides from measurements whether a server has room. All sizes are in bytes. */

/** Growth ends at this share of the memory. V8 ends a process that stays far above it. */
export const fullShare = 3 / 4

/** Coordination, timers, the ends of jobs and a small store go on up to this share. */
export const reserveShare = 7 / 8

/** The measurements of one kind of memory. */
export interface Gauge {
  readonly max: number
  /** The lowest usage so far, which holds no state. */
  readonly base: number
  /** The usage after the latest garbage collection, and the largest size of all states since. */
  readonly collected: number
  readonly storedThen: number
  /** The present usage without garbage. */
  readonly live: number
}

export const begin = (max: number, base: number): Gauge => ({ max, base, collected: base, storedThen: 0, live: base })

export interface Sample {
  /** Includes garbage. */
  readonly used: number
  readonly collected: number | undefined
  readonly stored: number
  /** The most that passing copies of the states may have added to the collection. */
  readonly copied: number
}

/**
 * Only a collection raises the result. V8 hardly ever collects while writes are refused, so states
 * that have shrunk since then lower it.
 */
export const measure = (gauge: Gauge, { collected, copied, stored, used }: Sample): Gauge => {
  const base = Math.min(gauge.base, used, collected ?? used)
  if (collected !== undefined) {
    const live = Math.min(used, collected, Math.max(gauge.live, collected - copied))
    return { ...gauge, base, collected: live, storedThen: stored, live }
  }
  // V8 frees buffers only some time after the collection.
  const lowest = Math.min(gauge.collected, used)
  const storedThen = Math.max(gauge.storedThen, stored)
  const live = Math.round(base + (lowest - base) * (stored < storedThen ? stored / storedThen : 1))
  return { ...gauge, base, collected: lowest, storedThen, live }
}
