/**
 * A model of the jobs of one queue. It judges each attempt when it begins, and jobs that wait
 * although a worker has room. All times are those of the simulation.
 */
import type { Program } from "../../../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { cues } from "./cues.ts"
import { backoffMs, type Settings } from "./Version.ts"

export interface Attempt {
  readonly program: Program
  /** True if the worker is a `JobQueue`, which knows flows and limits. */
  readonly knowsFlows: boolean
  readonly fromMs: number
  toMs: number
  result: "done" | "failed" | "postponed" | "interrupted" | undefined
}

export interface Job {
  /** The payload of the job, and its id if the program chooses one. */
  readonly name: string
  readonly cluster: number
  /** The number of attempts that fail, and the number that the job allows. */
  readonly failures: number
  readonly attemptsMax: number
  readonly workMs: number
  readonly delayMs: number
  readonly priority: number
  readonly group: string | undefined
  /** True if the job writes a log, and if its first attempt asks to run again later. */
  readonly hasLog: boolean
  readonly isPostponed: boolean
  readonly children: Array<Job>
  isInFlow: boolean
  /** When the program began to add the job, and when the queue confirmed it. */
  readonly sentMs: number
  addedMs: number
  /** The call that a program has begun to make for the job. */
  change: "retry" | "remove" | undefined
  /** True once the queue has confirmed that the job is removed, or was never added. */
  isGone: boolean
  readonly attempts: Array<Attempt>
}

/** The properties of a run that limit what the queue promises. */
export interface Conditions extends Settings {
  /** True if all servers are down for minutes. */
  readonly hasLongOutage: boolean
  /** True if the wall clock of a program jumps. */
  readonly hasWrongClock: boolean
}

/** A job may wait so long beside a worker with room. */
const promptMs = 1000

/** A job begins at most so long after the queue has given it out. */
const deliveryMs = 120

/** Elections and retries after a trouble take up to this time, besides two lifetimes of a lease. */
const settleMs = 6000

const count = ({ attempts }: Job, wanted: Attempt["result"]): number =>
  attempts.filter(({ result }) => result === wanted).length

export const isDone = (job: Job): boolean => count(job, "done") > 0

export class Ledger {
  readonly jobs = new Map<string, Job>()
  /** The number of further jobs that each worker can run. */
  readonly room = new Map<Program, number>()
  /** The number of pauses of the queue that may be in force. */
  pauses = 0
  readonly #stage: Stage
  readonly conditions: Conditions
  /** Since when each job has waited without a reason. */
  #waiting = new Map<Job, number>()

  constructor(stage: Stage, conditions: Conditions) {
    this.#stage = stage
    this.conditions = conditions
  }

  /** Returns false if the worker may have lost the job, or may not have stored its end. */
  #counts({ fromMs, program }: Attempt): boolean {
    return this.#stage.isCalm(fromMs - 2 * this.conditions.ttl, [program])
  }

  /**
   * Judges the beginning of an attempt. Only a `JobQueue` has `results` of
   * children.
   */
  begin(program: Program, job: Job, results: ReadonlyArray<unknown> | undefined): Attempt {
    const attempt: Attempt = {
      program,
      knowsFlows: results !== undefined,
      fromMs: this.#stage.nowMs,
      toMs: Infinity,
      result: undefined
    }
    this.#stage.note(`${program.name} runs ${job.name}, attempt ${job.attempts.length + 1}`)
    if (this.#counts(attempt)) {
      this.#checkRepeat(job, program)
      this.#checkGroup(job)
      this.#checkOrder(job)
    }
    this.#checkDelay(job)
    this.#checkChildren(job, results)
    job.attempts.push(attempt)
    this.#checkLimit()
    this.#waiting.delete(job)
    this.#addRoom(program, -1)
    return attempt
  }

  end(job: Job, attempt: Attempt, result: NonNullable<Attempt["result"]>): void {
    attempt.result = result
    attempt.toMs = this.#stage.nowMs
    this.#addRoom(attempt.program, 1)
    this.#stage.cue(cues.end)
    this.#stage.note(`${attempt.program.name} ends ${job.name}: ${result}`)
  }

  #addRoom(program: Program, by: number): void {
    const room = this.room.get(program)
    if (room !== undefined) this.room.set(program, room + by)
  }

  #checkRepeat(job: Job, program: Program): void {
    const fail = (property: string, text: string) =>
      this.#stage.fail(property, `${program.name} runs ${job.name}${text}`)
    const counted = job.attempts.filter((attempt) => this.#counts(attempt))
    const rounds = job.change === "retry" ? 2 : 1
    const other = counted.find(({ result }) => result === undefined)
    if (other !== undefined) fail("a job has one worker at a time", `, and so does ${other.program.name}`)
    if (counted.filter(({ result }) => result === "done").length >= rounds) fail("a job is completed once", " again")
    if (job.isGone && this.#stage.servers.clusters === 1) fail("a removed job does not run", "")
    const failures = counted.filter(({ result }) => result === "failed").length
    if (failures >= rounds * job.attemptsMax) {
      fail("a job has no more attempts than it allows", ` after ${failures} attempts`)
    }
  }

  #checkGroup({ group, name }: Job): void {
    if (group === undefined) return
    const others = [...this.jobs.values()].filter((job) =>
      job.group === group && job.attempts.some((attempt) => attempt.result === undefined && this.#counts(attempt))
    )
    if (others.length < this.conditions.groupLimit) return
    this.#stage.fail("a group keeps its limit", `${name} runs beside ${others.map((job) => job.name).join(", ")}`)
  }

  #checkChildren({ children, name }: Job, results: ReadonlyArray<unknown> | undefined): void {
    // The leader of a release drops the results that it has not copied within a minute.
    const mayLoseResults = this.conditions.hasLongOutage && this.#stage.servers.earlier.size > 0
    for (const [i, child] of children.entries()) {
      if (!isDone(child)) this.#stage.fail("a parent waits for its children", `${name} begins before ${child.name}`)
      // Other workers may store no result, or forget that a job has children.
      const hasResult = child.attempts.every(({ knowsFlows }) => knowsFlows) &&
        !mayLoseResults
      if (results === undefined || results[i] === child.name || !hasResult) continue
      this.#stage.fail("a parent gets the results of its children", `${name} gets ${JSON.stringify(results)}`)
    }
  }

  /** Returns the attempts that have begun since this time. */
  #begunSince(sinceMs: number): ReadonlyArray<Attempt> {
    return [...this.jobs.values()].flatMap(({ attempts }) => attempts.filter(({ fromMs }) => fromMs > sinceMs))
  }

  #checkLimit(): void {
    const { limit, ttl } = this.conditions
    if (limit === undefined || !this.#stage.isCalm(this.#stage.nowMs - 2 * ttl - limit.per)) return
    const begun = this.#begunSince(this.#stage.nowMs - limit.per + deliveryMs).filter(({ knowsFlows }) => knowsFlows)
    if (begun.length > limit.jobs) this.#stage.fail("workers keep their limit", `${begun.length} jobs begin`)
  }

  /** Several workers, and jobs that a worker gets in advance, make the order approximate. */
  #checkOrder(job: Job): void {
    const { nowMs, programs } = this.#stage
    if (programs.length > 2 || !this.#stage.isCalm(nowMs - settleMs)) return
    for (const other of this.jobs.values()) {
      // An urgent job takes the turn of its group.
      const hasTurn = other.group === undefined
        || (other.group === job.group && other.priority > job.priority)
      const isPlain = hasTurn && other.children.length === 0 && other.attempts.length === 0 &&
        this.#readyMs(other) < nowMs - promptMs
      const isBefore = other.priority > job.priority
        || (other.priority === job.priority && other.delayMs === 0 && other.addedMs < job.sentMs)
      if (isPlain && isBefore) this.#stage.fail("jobs begin in order", `${job.name} begins before ${other.name}`)
    }
  }

  #checkDelay(job: Job): void {
    const { hasWrongClock } = this.conditions
    const { nowMs } = this.#stage
    // A program that gets no time from the leader within a second uses its own clock.
    const mayLackTime = !this.#stage.isCalm(0) || job.addedMs - job.sentMs > 950
    if (job.change === "retry" || (hasWrongClock && mayLackTime)) return
    const last = job.attempts.at(-1)
    const isPause = (last?.result === "failed" || last?.result === "postponed") &&
      job.attempts.every((attempt) => this.#counts(attempt))
    const dueMs = isPause ? last.toMs + backoffMs : job.sentMs + job.delayMs
    // The clocks of programs run up to 3 % faster or slower. A worker counts the leader's time with
    // its own clock for up to ten seconds.
    const errorMs = 2 + (isPause ? 0.03 * Math.min(nowMs, 10_000) : 0.07 * nowMs)
    if (nowMs + errorMs < dueMs && (!isPause || this.#stage.isCalm(0))) {
      this.#stage.fail("a delayed job does not begin early", `${job.name} is due at ${dueMs.toFixed(0)} ms`)
    }
  }

  /** Returns the time from which a job certainly needs a worker, or infinity. */
  #readyMs(job: Job): number {
    const last = job.attempts.at(-1)
    if (job.isGone || job.change !== undefined || job.cluster !== this.#stage.servers.clusters) return Infinity
    // A fault can cost a job its last attempt.
    if (isDone(job) || count(job, "failed") >= job.attemptsMax || (job.attemptsMax < 10 && !this.#stage.isCalm(0))) {
      return Infinity
    }
    const endsMs = job.children.map((child) => isDone(child) ? child.attempts.at(-1)?.toMs ?? 0 : Infinity)
    return last === undefined ? Math.max(job.addedMs + job.delayMs, ...endsMs) : last.toMs + backoffMs
  }

  /** Looks for jobs that wait without a reason. Call it several times in a second. */
  checkWaiting(): void {
    const { nowMs } = this.#stage
    const { hasWrongClock, limit, ttl } = this.conditions
    const free = [...this.room].find(([{ isDead }, room]) => !isDead && room > 0)?.[0]
    const before = this.#waiting
    this.#waiting = new Map()
    if (free === undefined || this.pauses > 0 || hasWrongClock || !this.#stage.isCalm(nowMs - 2 * ttl - settleMs)) {
      return
    }
    if (limit !== undefined && this.#begunSince(nowMs - limit.per).length > 0) return
    const jobs = [...this.jobs.values()]
    const isBusy = (group: string) =>
      jobs.some((job) => job.group === group && job.attempts.some(({ toMs }) => toMs > nowMs - promptMs))
    for (const job of jobs) {
      if (this.#readyMs(job) + 0.07 * nowMs > nowMs || (job.group !== undefined && isBusy(job.group))) continue
      const sinceMs = before.get(job) ?? nowMs
      this.#waiting.set(job, sinceMs)
      if (nowMs - sinceMs < promptMs) continue
      this.#stage.fail("no job waits beside an idle worker", `${job.name} waits, and ${free.name} has room`)
    }
  }

  /** Judges all jobs when the queue has only the `failed` ones left. */
  checkEnds(failed: ReadonlySet<string | undefined>): void {
    for (const job of this.jobs.values()) {
      const { addedMs, attemptsMax, change, cluster, name } = job
      const isOwed = addedMs < Infinity && !job.isGone && change !== "remove" &&
        cluster === this.#stage.servers.clusters
      if (isOwed && !isDone(job) && !failed.has(name)) this.#stage.fail("no job is lost", `${name} is not done`)
      if (failed.has(name) && count(job, "failed") < attemptsMax && (attemptsMax >= 10 || this.#stage.isCalm(0))) {
        this.#stage.fail("a job fails only after its last attempt", `${name} allows ${attemptsMax} attempts`)
      }
    }
  }
}
