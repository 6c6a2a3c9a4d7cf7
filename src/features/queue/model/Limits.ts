/**
 * The defaults and limits of queues. The dashboard bundles this module, so it imports nothing.
 *
 * A job's *history* is the stored record of its handler's *calls*: its steps, sleeps and waits. A
 * *replay* runs the handler again, and answers its calls from the history. A *flow* is a tree of
 * parent and child jobs.
 */

// Defaults of options. The docstrings of the options repeat them.

export const attemptsDefault = 10
export const backoffDefault = { firstMs: 1000, factor: 2, longestMs: 300_000 } as const
export const groupLimitDefault = 1
export const concurrencyDefault = 1
export const ttlMsDefault = 30_000
/** The default of `keep` for a job whose id the caller has chosen: a day. */
export const keepMsDefault = 86_400_000

// Limits that clients apply.

export const backoffFactorMax = 1000
export const concurrencyMax = 1000
export const flowJobsMax = 10_000
/**
 * A job whose payload the workers' schemas refuse is offered again up to `max` times, with these
 * pauses. That leaves about an hour to deploy a worker that accepts it.
 */
export const declines = { max: 70, pauses: { firstMs: 100, factor: 2, longestMs: 60_000 } } as const
/**
 * The pause before a job whose handler doesn't match its history runs again, if the store
 * is too full to mark the job as stuck.
 */
export const unmarkedStuckMs = 15_000
/** The record of a job whose result `run` waits for is kept for at least this time. */
export const awaitedMs = 60_000
/** Log lines are cut to this many characters, so that any line fits into `logBytesMax`. */
export const logLineMax = 4096
/** The size limit of one error as JSON, with its causes. It is less than `errorsBytesMax`. */
export const errorDetailsBytesMax = 4 << 10
/** The most bytes of jobs in one command, so that the servers execute it quickly. */
export const commandBytes = 256 << 10
/**
 * A job counts as quick if it takes fewer milliseconds than this. A worker whose jobs are quick
 * prefetches the next ones.
 */
export const quickMs = 20
/**
 * A worker gives back prefetched jobs that it has not begun after this many milliseconds. It is
 * longer than `quickMs`.
 */
export const unstartedMs = 50
/** A worker keeps taking jobs while at most this many results wait for room in the store. */
export const parkedMax = 64
/**
 * A worker *stalls* if more than `parkedMax` of its results wait for room in the store, and none is
 * stored for `afterMs`. It then delays the children of all flows but the oldest by up to
 * `delayMsMax`, and holds up to `stall.parkedMax` results.
 */
export const stall = { afterMs: 10_000, delayMsMax: 600_000, parkedMax: 256 } as const
/** A worker repeats a failed report after this time. */
export const reportRetryMs = 500
/**
 * The first pause before a worker resends a result that a full store has refused. It doubles up to
 * `reportRetryMs`.
 */
export const parkedMsMin = 10
/** The shortest time between two identical warnings of a worker about a full store. */
export const warningMs = 60_000
/**
 * A worker that shuts down tries for this long to store the results of completed jobs. During the
 * shutdown, this is also the time limit of each clean-up (`job.defer`).
 */
export const closingMs = 5000
/** The most steps of one job. A worker reads all of them into its memory. */
export const stepsMax = 10_000
export const stepAttemptsMax = 1000
/** The size of a worker's cache for the histories of jobs that will run again. */
export const cachedStepBytesMax = 32 << 20
/** The time for which a replay waits for the handler to make a call that its history has. */
export const missingCallMs = 1000
/**
 * A shorter wait that replaces `missingCallMs` if the missing call will probably never come, for
 * example because the handler asks only for steps that have not run yet.
 */
export const changedWorkMs = 50
/**
 * Caps the extra time for which a replay waits for a call that follows a slow step. The handler may
 * have raced that step against a timer, which takes just as long in the replay. The cap doesn't
 * apply to a call that the handler made after waiting for a timer or a request (`CallTimes.ts`).
 */
export const rivalMsMax = 60_000
/**
 * The most entries in each list of a *note*, which is a record in a job's history that tells a
 * replay the order of calls. Longer lists are split over several notes.
 */
export const noteCallsMax = 100
/** The most log lines that a job remembers, so that later runs don't repeat them. */
export const loggedLinesMax = 30_000
/**
 * After an attempt has failed, its running steps get this long before they are asked to stop. It is
 * also the time limit of each clean-up (`job.defer`).
 */
export const unfinishedMs = 30_000
/** The longest name of a step or a schedule, in characters. */
export const nameMax = 200
/**
 * The number of times that the worker yields to the handler after giving it the outcome of a call,
 * so that the handler's concurrent fibers can finish deciding a race.
 */
export const settleTurns = 3
/**
 * A handler gets the outcome of its next call only once its pending log lines and progress reports
 * are stored. It waits for them at most this many times in a row, because a loop can report for
 * ever.
 */
export const reportsMax = 16
/**
 * A job that waits normally leaves its worker. If its handler has an open request outside of steps,
 * which may have a timeout or race against a wait, the job stays for up to this time
 * (`Requests.ts`). A request that waits for I/O or a promise has no such limit.
 */
export const requestStayMs = 60_000
/**
 * A waiting job stays in its worker if one of its handler's timers is due within this time after
 * its latest call began or ended.
 */
export const timerStayMs = 10_000
/**
 * The most timers that the history records as fired between two calls. Further firings are assumed
 * to come from a repeating timer, such as a heartbeat, and are not recorded.
 */
export const notedFiringsMax = 1000
/**
 * A repeating timer wakes a waiting job on time this many times in a row. After that, the pause
 * between two wake-ups doubles each time.
 */
export const timelyWakesMax = 16
/** A job doesn't leave its worker for a wait that ends within this time. */
export const briefWaitMs = 100
/**
 * The interval at which a wait that runs beside steps checks whether it has ended, or whether the
 * job has become idle.
 */
export const overlapMs = 1000
/**
 * The most jobs that a worker keeps while their steps pause between attempts. They don't count
 * towards its `concurrency`.
 */
export const pausingJobsMax = 256
/**
 * The longest time that a step waits for one of its worker's `concurrency` slots. The job then
 * leaves the worker.
 */
export const slotWaitMs = 60_000
/**
 * The time for which a step waits in its worker while the store is full. Its job then leaves the
 * worker, and is delayed for as long again.
 */
export const roomMs = 30_000

// Limits of the rules, which execute queue commands on every server. The replicated state depends
// on these limits, so changing one needs a new feature level.

/**
 * The latest time that a `Date` can have, in milliseconds. It fits the 16 digits that keys have for
 * a time.
 */
export const timeMax = 8.64e15
/** The highest priority. It fits the 4 digits that keys have for it. The lowest is its negative. */
export const priorityMax = 1000
/**
 * The most jobs that one command adds. It also limits the attempts that one command ends, and the
 * jobs that it moves or dispatches.
 */
export const jobsMax = 64
/** The number of plain jobs that one `Bulk` command changes. */
export const bulkJobsMax = 256
/** Jobs with a larger payload are not prefetched, because the worker would hold them in memory. */
export const prefetchBytesMax = 16 << 10
export const headerBytesMax = 32 << 10
/**
 * The error of a failed job is cut to `errorMax` characters. That of a delayed job is cut to
 * `delayedErrorMax`, because it can be stored again with every retry.
 */
export const errorMax = 16_384
export const delayedErrorMax = 2048
/** A job keeps the details of its latest errors up to this size. */
export const errorsBytesMax = 16 << 10
/**
 * A full store still accepts the end of an attempt whose error or result is at most this long, so
 * that workers can empty the store.
 */
export const shortTextMax = 256
/** A log keeps its latest lines up to this size. */
export const logBytesMax = 64 << 10
/**
 * When the latest lines of a log exceed this size, they move to the key of the older lines. It is
 * less than `logBytesMax`.
 */
export const latestLogBytesMax = 4 << 10
/**
 * If the stored start of a delay lies more than this far in the future, the clock was set back
 * since, and the delay begins again.
 */
export const clockStepMs = 10_000
/**
 * A schedule assumes that the clock has jumped only if its next time and the clock differ by more
 * than this.
 */
export const clockJumpMs = 86_400_000
/**
 * The number of a queue's stored rate limits that a command reads at first. From feature level 4
 * on, it also looks up those that workers use, up to `rateLimitsMax` (`RateLimitRules.ts`).
 *
 * This is also the most distinct `groupRate` values that a command compares. It ignores any further
 * ones (`GroupRateRules.ts`).
 */
export const rateLimitsReadMax = 16
/** The number of different rate limits that a queue obeys, from feature level 4 on. */
export const rateLimitsMax = 256
/**
 * Only the jobs of a group that have a *turn* may run (`GroupRules.ts`). An urgent job can take the
 * turn of a job that has not begun. The rules compare the urgent job with about `holdersMax` such
 * jobs, and read at most `turnsMax` turns to find them.
 */
export const holdersMax = 16
export const turnsMax = 1024
/**
 * A *suspect* is a job that was running when its process crashed, and a *mark* is the key that
 * records that a suspect is running (`CrashRules.ts`). The rules read at most this many marks of a
 * process.
 */
export const marksMax = 16
/**
 * The longest time for which a running suspect keeps other suspects out of its process. Without a
 * limit, a suspect whose handler waits for another suspect could wait for ever.
 */
export const markMs = 300_000
/** The most jobs of one debounce key that the rules read at once, the newest first. */
export const seriesReadMax = 16
/**
 * A debounced job's record is kept for at least this time if it has replaced older jobs whose
 * callers wait for its result.
 */
export const answerKeepMs = 60_000
/**
 * The most jobs that one command adds to a flow, or that one `Follow` command updates in their
 * flows. It must not exceed `jobsMax`.
 */
export const flowPartMax = 32
export const flowLevelsMax = 32
export const flowTokenMax = 64
/** After this many changes, `Follow` skips its remaining jobs. The leader proposes them again. */
export const flowChangesMax = 192
/** Copying this many bytes counts as one change towards `flowChangesMax`. */
export const flowChangeBytes = 2048
/**
 * A large flow is added in several commands. The leader removes an incomplete flow if its next
 * command doesn't come within this time.
 */
export const flowOpenMs = 15_000
/**
 * The least `keep` of a child, so that its parent can get the result. The record may be deleted
 * earlier once the parent has it.
 */
export const childKeepMs = 60_000
/** At feature level 4, a job takes no further message once it has this many keys below `steps`. */
export const stepKeysMax = 4000
/** The most messages that one job takes, from feature level 5 on. */
export const messagesMax = 10_000
/**
 * A new message can replace one that a worker's schema has refused. `send` examines at most this
 * many refused messages to find one.
 */
export const refusalsMax = 16
/**
 * An older worker that would misread a job's history doesn't get the job. The job is delayed
 * instead: by `present` if the queue has a newer worker, and otherwise by `absent`.
 */
export const newerWorkerMs = { present: 1000, absent: 15_000 } as const
/** The pauses between the runs of a job whose handler doesn't match its history. */
export const stuckPauses = { firstMs: [1000, 2000, 4000, 8000, 16_000, 32_000], laterMs: 60_000 } as const
/** The most steps of a finished or removed job that a command deletes. The leader does the rest. */
export const sweptStepsMax = 16
