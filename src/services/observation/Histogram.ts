/**
 * Counts values in the buckets of a Prometheus histogram. Adding a value takes a few nanoseconds
 * and allocates nothing, so it may be done in a hot loop.
 */

export interface Histogram {
  /** Inclusive upper bounds in ascending order. */
  readonly bounds: Float64Array
  /** The number of values in each bucket. The last bucket is for values above all bounds. */
  readonly counts: Float64Array
  sum: number
}

export const make = (bounds: ReadonlyArray<number>): Histogram => ({
  bounds: Float64Array.from(bounds),
  counts: new Float64Array(bounds.length + 1),
  sum: 0
})

export const add = (histogram: Histogram, value: number, times = 1): void => {
  const { bounds, counts } = histogram
  let i = 0
  while (value > (bounds[i] ?? Infinity)) i++
  counts[i] = (counts[i] ?? 0) + times
  histogram.sum += times * value
}

/** The number of values and their sum. */
export const total = ({ counts, sum }: Histogram): { readonly count: number; readonly sum: number } => ({
  count: counts.reduce((all, one) => all + one, 0),
  sum
})

/**
 * Bounds in seconds, for operations that take microseconds on a good disk and seconds on an
 * overloaded one.
 */
export const secondsBounds: ReadonlyArray<number> = [
  0.00005,
  0.0001,
  0.00025,
  0.0005,
  0.001,
  0.0025,
  0.005,
  0.01,
  0.025,
  0.05,
  0.1,
  0.25,
  0.5,
  1,
  2.5,
  5,
  10
]

/** Bounds in seconds, for operations that may take minutes. */
export const longSecondsBounds: ReadonlyArray<number> = [0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1800]

/** Bounds in bytes, from one small command (256) to the largest write (64 MiB). */
export const bytesBounds: ReadonlyArray<number> = Array.from({ length: 10 }, (_, i) => 256 * 4 ** i)
