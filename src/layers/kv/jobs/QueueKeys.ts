/**
 * The keys of a job queue. `QueueRecords.ts` has their values.
 *
 * | key | exists while | value |
 * | --- | --- | --- |
 * | `jobs/ID` | the job is not completed | the element as JSON |
 * | `waiting/PLACE/ID` | the job can be claimed | its ticket |
 * | `groups/waiting/GROUP/PLACE/ID` | the job waits for its turn in its group | its ticket |
 * | `groups/turns/GROUP/ID` | the job has its turn: it can be claimed, or runs | empty |
 * | `delayed/TIME/ID` | the job must wait until this time | its ticket and its delay |
 * | `running/WORKER/ID` | a worker has claimed the job | its ticket and its progress |
 * | `failed/TIME/ID` | the job is a dead letter | its failure |
 * | `ended/ID` | the job has failed, or completed and its record is kept | its end |
 * | `workers/WORKER` | the worker's lease lasts | the label of its program. Empty in earlier versions |
 * | `idle/WORKER` | the worker waits for a job, or has just been given one | see `QueueGifts.ts` |
 * | `coordinator` | one worker looks after delays, groups and dead workers | the worker, and `groups` |
 * | `paused` | no worker may claim jobs | empty |
 */
import * as Effect from "effect/Effect"
import type { Malformed } from "../../../services/StateMachine.ts"
import { malformed } from "../client/StoreAccess.ts"
import { byteKey } from "../client/StoreArguments.ts"
import { escape, prefixOf } from "../Names.ts"

const digits = 16

const padded = (value: number): string => String(value).padStart(digits, "0")

/** The latest time that a `Date` can have, in milliseconds. */
export const timeMax = 8.64e15

const time = (atMs: number): string => padded(Math.min(Math.max(0, Math.ceil(atMs)), timeMax))

/** The highest priority. The lowest one is its negative. */
export const priorityMax = 1000

/**
 * Returns a prefix for places: those of higher priorities come first. Without one, a place begins
 * with a digit, as in earlier versions.
 */
const priorityOf = (priority: number): string => {
  if (priority === 0) return ""
  const rank = String(priority > 0 ? priorityMax - priority : -priority).padStart(4, "0")
  return `${priority > 0 ? "+" : "~"}${rank}-`
}

/**
 * Returns a place in the queue: behind all jobs that were added up to this revision. `next` orders
 * the jobs that one client adds at the same revision.
 */
export const placeAfter = (revision: number, next: number, priority: number = 0): string =>
  `${priorityOf(priority)}${padded(revision)}-${String(next % 1e6).padStart(6, "0")}`

/**
 * Returns the keys below `prefix` at this place and behind it, with the same priority.
 */
export const keysFrom = (prefix: string, revision: number, next: number, priority: number = 0) => ({
  from: `${prefix}${placeAfter(revision, next, priority)}`,
  // Places go on with digits, and this character follows them.
  to: `${prefix}${priorityOf(priority)}:`
})

/** The keys of one queue. */
export class QueueKeys {
  readonly root: string
  readonly jobs: string
  readonly waiting: string
  readonly groups: string
  readonly waitingInGroups: string
  readonly turns: string
  readonly delayed: string
  readonly running: string
  readonly failed: string
  readonly ended: string
  readonly workers: string
  readonly idle: string
  readonly coordinator: string
  readonly paused: string

  constructor(name: string) {
    const root = prefixOf("queues", name)
    this.root = root
    this.jobs = `${root}jobs/`
    this.waiting = `${root}waiting/`
    this.groups = `${root}groups/`
    this.waitingInGroups = `${this.groups}waiting/`
    this.turns = `${this.groups}turns/`
    this.delayed = `${root}delayed/`
    this.running = `${root}running/`
    this.failed = `${root}failed/`
    this.ended = `${root}ended/`
    this.workers = `${root}workers/`
    this.idle = `${root}idle/`
    this.coordinator = `${root}coordinator`
    this.paused = `${root}paused`
  }

  readonly job = (id: string): string => `${this.jobs}${id}`
  readonly waitingAt = (place: string, id: string): string => `${this.waiting}${place}/${id}`
  readonly waitingIn = (group: string): string => `${this.waitingInGroups}${escape(group)}/`
  readonly turnsOf = (group: string): string => `${this.turns}${escape(group)}/`
  readonly delayedUntil = (atMs: number, id: string): string => `${this.delayed}${time(atMs)}/${id}`
  readonly runningAt = (worker: string, id: string): string => `${this.running}${worker}/${id}`
  readonly failedAt = (atMs: number, id: string): string => `${this.failed}${time(atMs)}/${id}`
  readonly endOf = (id: string): string => `${this.ended}${id}`
  readonly worker = (worker: string): string => `${this.workers}${worker}`
  readonly idleWorker = (worker: string): string => `${this.idle}${worker}`
}

/**
 * Returns the value of the coordinator's key. Earlier versions know no groups, and store the worker
 * alone.
 */
export const coordinatorValue = (worker: string): string => `${worker} groups`

/** Splits the rest of a key, behind a prefix such as `waiting`, into its first part and the id. */
export const splitKey = (prefix: string, key: string): { readonly part: string; readonly id: string } => {
  const end = key.indexOf("/", prefix.length)
  return { part: key.slice(prefix.length, end), id: key.slice(end + 1) }
}

/** Returns the keys of a queue, or the problem with its name. */
export const makeKeys = (name: string): Effect.Effect<QueueKeys, Malformed> => {
  if (typeof name !== "string") return Effect.fail(malformed("the name of a queue must be a string"))
  if (name === "") return Effect.fail(malformed("the name of a queue must not be empty"))
  const keys = new QueueKeys(name)
  // The key of a job adds a place and an id to the name.
  const problem = byteKey(keys.waitingAt(placeAfter(0, 0), "-"))
  return problem === undefined
    ? Effect.succeed(keys)
    : Effect.fail(malformed(`the name of the queue can't be part of a key: ${problem}`))
}
