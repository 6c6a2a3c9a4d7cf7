/**
 * A model of many flows in several queues. It judges each attempt when it begins, and parents that
 * wait although their children are done.
 */
import type { Program } from "../../../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { cues } from "../queues/cues.ts"
import type { Shape } from "./Shape.ts"

/** A job that was added alone, or a job with all jobs below it. */
export interface Flow {
  readonly jobs: Array<Job>
  /** When the program began to add the flow, and when the queue confirmed it. */
  readonly sentMs: number
  addedMs: number
  /** True if the servers had no room for it. */
  isRefused: boolean
}

export interface Job {
  /** The first word of its payload and of its result. */
  readonly name: string
  readonly queue: string
  readonly flow: Flow
  readonly children: Array<Job>
  /** True if the job has one attempt, which fails. It succeeds after an operator's retry. */
  readonly fails: boolean
  attempts: number
  doneMs: number
  /** The program of its latest attempt. */
  program?: Program
  /** True once the operator has begun to remove the job. */
  isRemoved: boolean
}

/** A parent may wait so long after its last child. */
const promptMs = 500

/** A job begins at most so long after the queue has given it out. */
const deliveryMs = 120

export const nameIn = (text: string): string => text.split(" ", 1)[0] ?? ""

export class Backlog {
  readonly jobs = new Map<string, Job>()
  readonly shape: Shape
  readonly #stage: Stage
  /** A worker of 0.7.0 runs a parent without the result of a removed child. */
  readonly #hasReleasedWorkers: boolean
  /** The jobs with children that have not begun. */
  readonly #parents = new Set<Job>()
  /** When a worker of each queue has last started, or has begun or ended an attempt. */
  readonly #activeMs = new Map<string, number>()
  #firstMs = Infinity

  constructor(stage: Stage, shape: Shape, hasReleasedWorkers: boolean) {
    this.#hasReleasedWorkers = hasReleasedWorkers
    this.#stage = stage
    this.shape = shape
  }

  /** Returns true if nothing has disturbed the run since the first job was added. */
  get #isCalm(): boolean {
    return this.#stage.isCalm(this.#firstMs)
  }

  resultOf({ name }: Job): string {
    return `${name} `.padEnd(this.shape.resultBytes, "r")
  }

  added(flow: Flow): void {
    flow.addedMs = this.#stage.nowMs
    this.#firstMs = Math.min(this.#firstMs, flow.addedMs)
    for (const job of flow.jobs) if (job.children.length > 0 && job.attempts === 0) this.#parents.add(job)
  }

  noteActivity(queue: string): void {
    this.#activeMs.set(queue, this.#stage.nowMs)
  }

  begin(program: Program, job: Job, results: ReadonlyArray<unknown>): void {
    const stage = this.#stage
    stage.note(`${program.name} runs ${job.name}`)
    if (job.flow.isRefused) stage.fail("a refused job does not run", job.name)
    if (job.doneMs < Infinity && this.#isCalm) {
      stage.fail("a job is completed once", `${job.name} runs again`)
    }
    this.#checkChildren(job, results)
    this.#parents.delete(job)
    this.#checkOrder(job)
    this.noteActivity(job.queue)
    job.program = program
    job.attempts++
  }

  end(job: Job, isDone: boolean): void {
    this.#stage.note(`${job.name} ${isDone ? "is done" : "fails"}`)
    if (isDone) job.doneMs = Math.min(job.doneMs, this.#stage.nowMs)
    this.noteActivity(job.queue)
    this.#stage.cue(cues.end)
  }

  #checkChildren({ children, name }: Job, results: ReadonlyArray<unknown>): void {
    for (const [i, child] of children.entries()) {
      if (child.doneMs === Infinity && !child.isRemoved) {
        this.#stage.fail("a parent waits for its children", `${name} begins before ${child.name}`)
      }
      const mayLack = child.isRemoved && this.#hasReleasedWorkers
      if (results[i] === this.resultOf(child) || (results[i] === undefined && mayLack)) continue
      const text = `${name} gets ${String(results[i]).slice(0, 40)} for ${child.name}`
      this.#stage.fail("a parent gets the results of its children", text)
    }
  }

  /** Returns the parents that should have begun. Without room, the end of a child has to wait. */
  #overdue(): ReadonlyArray<Job> {
    if (this.shape.room !== undefined || !this.#isCalm) return []
    const dueMs = this.#stage.nowMs - promptMs
    return [...this.#parents].filter(({ children }) => children.every(({ doneMs }) => doneMs < dueMs))
  }

  /** Jobs that a worker has got in advance and has returned go to the front, so quick ones may. */
  #checkOrder(job: Job): void {
    if (this.shape.isQuick) return
    for (const parent of this.#overdue()) {
      if (parent.queue !== job.queue || parent.flow.addedMs >= job.flow.sentMs) continue
      this.#stage.simulator.after(deliveryMs, () => {
        if (parent.attempts > 0 || !this.#isCalm) return
        this.#failLate(`${job.name} was added after ${parent.name}, and begins before it`)
      })
    }
  }

  /** Looks for parents that wait beside idle workers. Call it several times in a second. */
  checkWaiting(): void {
    const idleMs = this.#stage.nowMs - promptMs
    const parent = this.#overdue().find(({ queue }) => (this.#activeMs.get(queue) ?? Infinity) < idleMs)
    if (parent !== undefined) this.#failLate(`${parent.name} waits beside idle workers`)
  }

  #failLate(detail: string): void {
    this.#stage.fail("a parent begins soon after its children are done", detail)
  }

  /** Judges all jobs when the queues are empty. */
  checkEnds(): void {
    for (const { doneMs, flow, isRemoved, name } of this.jobs.values()) {
      if (doneMs < Infinity || isRemoved) continue
      if (flow.addedMs < Infinity) this.#stage.fail("no job is lost", `${name} is not done`)
      else if (flow.jobs.some(({ attempts }) => attempts > 0)) {
        this.#stage.fail("a flow is added completely or not at all", `${name} is not done`)
      }
    }
  }
}
