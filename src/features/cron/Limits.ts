/** The defaults and limits of scheduled jobs. Their `ttl` and `grace` are those of locks. */

/** The defaults of the options of a job. */
export const defaults = { missed: 1, overlap: "wait", restarts: 0 } as const

/**
 * The highest allowed value of the option `missed`. A worker searches for up to `missed` past runs
 * each time that it decides what to start, so a higher value would be slow.
 */
export const missedMax = 100

/** With `missed: 0`, a run still starts if it is at most this late. */
export const lateMsMax = 60_000

/** The number of runs of each job that the store remembers. */
export const runsMax = 100

/** The error message in the record of a run is cut to this many characters. */
export const errorCharactersMax = 500

/** The number of planned runs that are listed by default. */
export const plannedDefault = 10

/** The most planned runs that are listed. */
export const plannedMax = 10_000

/**
 * The milliseconds that a worker waits before it retries a failed request, such as a write to a
 * full store.
 */
export const retryMs = 5000

/** A program warns if its clock is ahead of the leader's by more milliseconds than this. */
export const clockMsWarn = 10_000

/**
 * A program that is asked to stop keeps trying to record the end of a run until the run's lease is
 * lost, and then for this many more milliseconds.
 */
export const stopMsMax = 2000
