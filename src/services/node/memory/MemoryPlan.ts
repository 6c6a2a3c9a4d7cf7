/**
 * Estimates from measurements how much memory a server uses, and defines when it is full. All sizes
 * are in bytes. The *states* are the data of the server's state machines.
 */

/**
 * Once this share of the memory is in use, commands that add data are refused. V8 ends a process
 * whose usage stays far above this share.
 */
export const fullShare = 3 / 4

/**
 * Some commands are still accepted up to this share: those for coordination such as locks, timers,
 * the ends of jobs, and writes to a small store.
 */
export const reserveShare = 7 / 8

/** The measurements of either the heap or the whole process. */
export interface Gauge {
  readonly max: number
  /** The lowest usage so far, which is taken as the usage without any state. */
  readonly base: number
  /**
   * `collected` is the usage after the latest garbage collection. `storedThen` is the largest total
   * size that the states have had since that collection.
   */
  readonly collected: number
  readonly storedThen: number
  /** The present usage without garbage. */
  readonly live: number
}

export const begin = (max: number, base: number): Gauge => ({ max, base, collected: base, storedThen: 0, live: base })

export interface Sample {
  /** The present usage, including garbage. */
  readonly used: number
  readonly collected: number | undefined
  readonly stored: number
  /** The most bytes of `collected` that may be temporary copies of the states, not real growth. */
  readonly copied: number
}

/**
 * Updates the estimate of the memory in use without garbage. Only a garbage collection can raise
 * the estimate, because other samples include garbage.
 *
 * Between collections, the estimate falls in proportion if the states shrink. V8 hardly ever
 * collects while writes are refused, so a full server would otherwise stay full after a deletion.
 */
export const measure = (gauge: Gauge, { collected, copied, stored, used }: Sample): Gauge => {
  const base = Math.min(gauge.base, used, collected ?? used)
  if (collected !== undefined) {
    const live = Math.min(used, collected, Math.max(gauge.live, collected - copied))
    return { ...gauge, base, collected: live, storedThen: stored, live }
  }
  // V8 frees buffers only some time after the collection, so a later sample can be lower than the
  // collection's result. The lower one is then the better estimate.
  const lowest = Math.min(gauge.collected, used)
  const storedThen = Math.max(gauge.storedThen, stored)
  const live = Math.round(base + (lowest - base) * (stored < storedThen ? stored / storedThen : 1))
  return { ...gauge, base, collected: lowest, storedThen, live }
}
