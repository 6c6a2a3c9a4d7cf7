/**
 * The keys of a job queue. `QueueRecords.ts` has their values.
 *
 * PLACE is a text that orders the waiting jobs. A job's *header* holds its counters and options,
 * and its *record* is what remains of it after it has ended. A *turn* is the right of a job in a
 * group to run. A *mark* says that a job runs again after a crash, and a *start* says that a job of
 * a group has begun. Both expire through a key below `expiring`, whose value is their key. In the
 * table, "the same" repeats the condition of the row above.
 *
 * | key | exists while | value |
 * | --- | --- | --- |
 * | `jobs/ID` | the job is not completed | the payload as JSON |
 * | `waiting/PLACE/ID` | a worker can get the job | its header |
 * | `waiting/!PLACE/ID` | the same, after a crash (`CrashRules.ts`) | its header |
 * | `groups/waiting/GROUP/PLACE/ID` | the job waits for its turn in its group | its header |
 * | `groups/turns/GROUP/ID` | the job has its turn: it waits for a worker, or runs | its place in the group |
 * | `blocked/PLACE/ID` | the job waits for its children (`FlowRecords.ts`) | its header |
 * | `blocked/~held/ID` | another job of its debounce key runs (`DebounceOrder.ts`) | its header |
 * | `blocked/~replaced/ID` | the job waits for the result of a newer one with that key | its header |
 * | `debounce/KEY` | the key has had several jobs at once, and still has one or a record | their order |
 * | `delayed/TIME/ID` | the job must wait until this time | its header and its delay |
 * | `running/WORKER/ID` | a worker has the job | its header, its start and its progress |
 * | `failed/TIME/ID` | the job is a dead letter | its failure |
 * | `ended/ID` | the job has failed, or completed and its record is kept | its end |
 * | `expiring/TIME/ID` | the record of the completed job is kept, or a mark or a start exists | empty, or the key of these |
 * | `workers/WORKER` | the worker's lease lasts | the label of its program |
 * | `hosts/WORKER` | the same, except for earlier versions | its process and its machine |
 * | `receiver` | the only worker gets jobs without asking | the worker, its capacity and its attempts |
 * | `logs/ID`, `older-logs/ID` | the job or its record has a log | see `LogRules.ts` |
 * | `errors/ID` | the same, and an attempt has failed | see `LogRules.ts` |
 * | `steps/ID/KIND/NAME` | the job or its record has this step | see `StepRecords.ts` |
 * | `stuck/ID` | the job waits for code that fits its history (`StuckRules.ts`) | empty |
 * | `schedules/NAME` | the schedule exists | see `ScheduleRules.ts` |
 * | `due/TIME/NAME` | the same; it adds its next job at this time | empty |
 * | `limits/JOBS-MS` | a worker has this limit, or jobs have begun in its time | their starts |
 * | `limited/JOBS-MS/WORKER` | the lease of a worker with this limit lasts | empty |
 * | `group-limits/JOBS/WORKER` | the lease of a worker with a `groupLimit` lasts | empty |
 * | `limit-running/JOBS/WORKER` | the same for `totalConcurrency` | empty |
 * | `group-rates/JOBS-MS/WORKER` | the same for `groupRate` | empty |
 * | `starts/GROUP/START` | the start of a job counts for that rate | empty until the leader has seen it |
 * | `paused` | no job may begin | empty |
 * | `idle/WORKER` | a worker of an earlier version sleeps | one line, or more if it has got a job |
 * | `coordinator` | such a worker moves jobs, too | the worker, and `groups` if it gives turns |
 */
import { Buffer } from "node:buffer"
import { keyBytesMax } from "../../../layers/kv/model/Limits.ts"
import { allQueues, escape, prefixOf } from "../../../layers/kv/ReservedPrefixes.ts"
import { priorityMax, timeMax } from "./Limits.ts"

const digits = 16

const padded = (value: number): string => String(value).padStart(digits, "0")

const time = (atMs: number): string => padded(Math.min(Math.max(0, Math.ceil(atMs)), timeMax))

/**
 * Returns the first part of a *place*, which is the text in a waiting job's key that orders the
 * queue. This part sorts higher priorities first. It is empty for priority 0, so that such a place
 * begins with a digit, like the places that earlier versions write.
 */
const priorityOf = (priority: number): string => {
  if (priority === 0) return ""
  const rank = String(priority > 0 ? priorityMax - priority : -priority).padStart(4, "0")
  return `${priority > 0 ? "+" : "~"}${rank}-`
}

let latest = { revision: 0, text: `${padded(0)}-` }

/**
 * Formats a revision for a place. It caches the latest result, because all jobs of a command have
 * the same revision.
 */
const revisionPart = (revision: number): string => {
  if (latest.revision !== revision) latest = { revision, text: `${padded(revision)}-` }
  return latest.text
}

/**
 * Returns a place in the queue: behind all jobs that were added up to this revision. `next` orders
 * the jobs that one client adds at the same revision.
 */
export const placeAfter = (revision: number, next: number, priority: number = 0): string =>
  `${priorityOf(priority)}${revisionPart(revision)}${String(next % 1e6).padStart(6, "0")}`

/**
 * Returns the place for a *suspect*, which is a job whose worker has crashed (`CrashRules.ts`). The
 * result is as long as `place`, so that the job's key stays within the size limit.
 */
export const asSuspect = (place: string): string => `!${place.replace("-", "")}`

const makeKeys = (name: string) => {
  const root = prefixOf("queues", name)
  return {
    name,
    root,
    jobs: `${root}jobs/`,
    waiting: `${root}waiting/`,
    suspects: `${root}waiting/!`,
    behindSuspects: `${root}waiting/"`,
    groups: `${root}groups/`,
    waitingInGroups: `${root}groups/waiting/`,
    turns: `${root}groups/turns/`,
    blocked: `${root}blocked/`,
    held: `${root}blocked/~held/`,
    replaced: `${root}blocked/~replaced/`,
    orders: `${root}debounce/`,
    delayed: `${root}delayed/`,
    running: `${root}running/`,
    failed: `${root}failed/`,
    ended: `${root}ended/`,
    expiring: `${root}expiring/`,
    workers: `${root}workers/`,
    hosts: `${root}hosts/`,
    receiver: `${root}receiver`,
    logs: `${root}logs/`,
    steps: `${root}steps/`,
    stuck: `${root}stuck/`,
    limits: `${root}limits/`,
    limited: `${root}limited/`,
    groupLimits: `${root}group-limits/`,
    runningLimits: `${root}limit-running/`,
    groupRates: `${root}group-rates/`,
    starts: `${root}starts/`,
    schedules: `${root}schedules/`,
    due: `${root}due/`,
    paused: `${root}paused`,
    idle: `${root}idle/`,
    coordinator: `${root}coordinator`,
    job: (id: string): string => [root, "jobs/", id].join(""),
    waitingAt: (place: string, id: string): string => [root, "waiting/", place, "/", id].join(""),
    waitingIn: (group: string): string => `${root}groups/waiting/${escape(group)}/`,
    turnsOf: (group: string): string => `${root}groups/turns/${escape(group)}/`,
    delayedUntil: (atMs: number, id: string): string => `${root}delayed/${time(atMs)}/${id}`,
    runningAt: (worker: string, id: string): string => [root, "running/", worker, "/", id].join(""),
    failedAt: (atMs: number, id: string): string => `${root}failed/${time(atMs)}/${id}`,
    endOf: (id: string): string => `${root}ended/${id}`,
    expiringAt: (atMs: number, id: string): string => `${root}expiring/${time(atMs)}/${id}`,
    log: (id: string): string => `${root}logs/${id}`,
    olderLog: (id: string): string => `${root}older-logs/${id}`,
    errorsOf: (id: string): string => `${root}errors/${id}`,
    stepsOf: (id: string): string => `${root}steps/${escape(id)}/`,
    orderOf: (series: string): string => root + series.slice(0, -1),
    dueAt: (atMs: number, name: string): string => `${root}due/${time(atMs)}/${name}`,
    startsOf: (group: string): string => `${root}starts/${escape(group)}/`,
    runningLimitOf: (worker: string, jobs: number): string => `${root}limit-running/${padded(jobs)}/${worker}`,
    limitedBy: (limit: string): string => `${root}limited/${limit.slice(`${root}limits/`.length)}/`,
    groupLimitOf: (worker: string, jobs: number): string => `${root}group-limits/${padded(jobs)}/${worker}`,
    worker: (worker: string): string => `${root}workers/${worker}`,
    hostOf: (worker: string): string => `${root}hosts/${worker}`
  } as const
}

export type QueueKeys = ReturnType<typeof makeKeys>

let latestKeys: QueueKeys | undefined

/** Returns the keys of a queue. Reuses the latest ones, because each command needs them twice. */
export const keysOf = (name: string): QueueKeys => {
  if (latestKeys === undefined || latestKeys.name !== name) latestKeys = makeKeys(name)
  return latestKeys
}

/** Returns the prefix of the ids of all jobs with this debounce key. */
export const debounced = (key: string): string => `debounce/${escape(key)}/`

/** Returns the id of a debounced job. The ids of one key sort from the newest to the oldest. */
export const debouncedId = (key: string, revision: number): string => debounced(key) + padded(timeMax - revision)

/**
 * Returns the prefix that a debounced job's id shares with all jobs of its debounce key, or
 * `undefined` for any other job.
 */
export const seriesOf = (id: string): string | undefined =>
  id.startsWith("debounce/") ? /^debounce\/[^/]*\/(?=\d{16}$)/.exec(id)?.[0] : undefined

/** Like `seriesOf`, for a key that ends with the id. */
export const seriesIn = (key: string): string | undefined => /\/(debounce\/[^/]*\/)\d{16}$/.exec(key)?.[1]

/** Returns the id of the job that a schedule adds for a time. */
export const scheduledId = (name: string, dueMs: number): string => `schedule/${name}/${dueMs}`

/** Returns the root of the queue to which a key belongs. */
export const rootOf = (key: string): string => key.slice(0, key.indexOf("/", allQueues.length) + 1)

/** Splits a key of the form `PREFIX/PART/ID`, such as `waiting/PLACE/ID`, into its part and id. */
export const splitKey = (prefix: string, key: string): { readonly part: string; readonly id: string } => {
  const end = key.indexOf("/", prefix.length)
  return { part: key.slice(prefix.length, end), id: key.slice(end + 1) }
}

/**
 * Returns the place in a waiting job's key without the changes of `asSuspect`. That makes the
 * places of suspects and of other jobs comparable.
 */
export const rankOf = (keys: QueueKeys, key: string): string => splitKey(keys.waiting, key).part.replace(/[!-]/g, "")

/** Returns the job's id in a key. `prefix` is the prefix of the job's state, such as `waiting`. */
export const idIn = (keys: QueueKeys, prefix: string, key: string): string => {
  if (prefix === keys.ended) return key.slice(prefix.length)
  const { id, part } = splitKey(prefix, key)
  return prefix === keys.waitingInGroups ? splitKey(`${prefix}${part}/`, key).id : id
}

/**
 * Returns the time in a key below a prefix such as `delayed`. Returns 0 for a damaged key, which is
 * thus due at once.
 */
export const timeIn = (prefix: string, key: string): number =>
  Number(/^\d{16}(?=\/)/.exec(key.slice(prefix.length))?.[0] ?? 0)

/**
 * Matches a valid worker name. It is at most as long as a place, so that a job's key below
 * `running` is never longer than its key below `waiting`.
 */
export const workerPattern = /^[\w-]{1,23}$/

/**
 * The suffix of a worker's name if the worker can read step records in format 2 (`StepRecords.ts`).
 */
export const readsHistories = "_2"

/** Returns the longest key that a job can get. */
export const longestKey = (keys: QueueKeys, id: string, group?: string): string =>
  `${group === undefined ? keys.waiting : keys.waitingIn(group)}${longestPlace}/${id}`

const longestPlace = placeAfter(0, 0, 1)

/** Returns true if a key is short enough for the store. */
export const fits = (key: string): boolean => 3 * key.length <= keyBytesMax || Buffer.byteLength(key) <= keyBytesMax
