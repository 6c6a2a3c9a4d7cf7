/** Decides whether the resources of a server keep growing. */

/** The growth that is no fault, because caches fill and timers come and go. Sizes are in bytes. */
const allowed = { heap: 3e6, buffers: 2e6, handles: 30, disk: 2e6 }

type Resource = keyof typeof allowed

export type Sample = Readonly<Record<Resource | "rounds", number>>

/**
 * Returns the resources that grow. The first third of the samples is the warm-up. The lowest value
 * of the second third is compared with that of the last three samples, so peaks don't count.
 */
export const growing = (samples: ReadonlyArray<Sample>): ReadonlyArray<string> =>
  (Object.keys(allowed) as Array<Resource>).flatMap((resource) => {
    const values = samples.map((sample) => sample[resource])
    const third = Math.floor(values.length / 3)
    const before = Math.min(...values.slice(third, 2 * third))
    const after = Math.min(...values.slice(-3))
    return after - before > allowed[resource] ? [`${resource} grew from ${before} to ${after}`] : []
  })
