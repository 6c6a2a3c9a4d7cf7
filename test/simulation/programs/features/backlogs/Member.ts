/**
 * A program that adds flows to a backlog until it is refused, and works them off.
 */
import * as Effect from "effect/Effect"
import { isRefused } from "../../../../../src/features/queue/client/QueueClient.ts"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import type { Program } from "../../../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { cues } from "../queues/cues.ts"
import type { Queue } from "../queues/operator.ts"
import { attemptsMax, backoffMs } from "../queues/Version.ts"
import { type Backlog, type Flow, type Job, nameIn } from "./Backlog.ts"
import { fullQueue } from "./Shape.ts"

/** The sizes of the payloads that take the room which flows have left. */
const fillBytes = [8192, 1024, 0]

export class Member {
  readonly #stage: Stage
  readonly #backlog: Backlog
  readonly #program: Program
  readonly #open: (name: string) => Effect.Effect<Queue>

  constructor(stage: Stage, backlog: Backlog, program: Program, open: (name: string) => Effect.Effect<Queue>) {
    this.#stage = stage
    this.#backlog = backlog
    this.#program = program
    this.#open = open
  }

  /** Makes a job with so many children, and returns it as the queue takes it. */
  #newJob(flow: Flow, parent: Job | undefined, queue: string, size: number, bytes: number): JobQueue.ChildJob {
    const { draws } = this.#program
    const { jobs, shape } = this.#backlog
    const name = `j${jobs.size + 1}`
    const fails = size === 0 && draws.happens(shape.failing)
    const job: Job = { name, queue, flow, children: [], fails, attempts: 0, doneMs: Infinity, isRemoved: false }
    jobs.set(name, job)
    flow.jobs.push(job)
    parent?.children.push(job)
    const children = Array.from({ length: size }, () => {
      const below = parent === undefined && size < 4 && draws.happens(0.2) ? 2 : 0
      return this.#newJob(flow, job, shape.children, below, bytes)
    })
    return {
      payload: `${name} `.padEnd(bytes, "p"),
      queue,
      ...(fails && { attempts: 1 }),
      ...(draws.happens(shape.keeping) && { id: name }),
      ...(size > 0 && { children })
    }
  }

  /** Adds a job with so many children. Returns false if there was no room, or no answer. */
  readonly #add = Effect.fnUntraced({ self: this }, function*(this: Member, name: string, size: number, bytes: number) {
    const stage = this.#stage
    const program = this.#program
    const flow: Flow = { jobs: [], sentMs: stage.nowMs, addedMs: Infinity, isRefused: false }
    const { payload, queue: _, ...options } = this.#newJob(flow, undefined, name, size, bytes)
    const what = `adds ${nameIn(String(payload))} with ${flow.jobs.length - 1} jobs below it`
    if (size > 32) stage.cue(cues.flow)
    const queue = yield* this.#open(name)
    return yield* Effect.match(program.waitingFor(what, queue.add(String(payload), options)), {
      onSuccess: () => {
        stage.note(`${program.name} ${what}`)
        this.#backlog.added(flow)
        return true
      },
      onFailure: (error) => {
        stage.note(`${program.name} fails when it ${what}: ${String(error)}`)
        flow.isRefused = isRefused(error)
        const isExpected = flow.isRefused ? this.#backlog.shape.room !== undefined : !stage.isCalm(flow.sentMs - 5000)
        if (!isExpected) stage.fail("no call fails without a fault", `${program.name} ${what}: ${String(error)}`)
        return false
      }
    })
  })

  /** Adds flows until there are `jobsMax` jobs, and then single jobs until there is no room. */
  readonly fill = Effect.fnUntraced({ self: this }, function*(this: Member, jobsMax: number) {
    const { draws } = this.#program
    const { jobs, shape } = this.#backlog
    while (jobs.size < jobsMax) {
      const size = draws.happens(0.3) ? shape.childrenMax : draws.between(1, Math.min(4, shape.childrenMax))
      if (!(yield* this.#add(shape.parents, size, shape.payloadBytes))) break
    }
    for (const bytes of shape.room === undefined ? [] : fillBytes) {
      for (let isAdded = true; isAdded && jobs.size < jobsMax + 50;) isAdded = yield* this.#add(fullQueue, 0, bytes)
    }
  })

  /** A lack of room must not fail a report, because the job would fail with it. */
  #report({ name }: Job, { log, progress }: JobQueue.RunningJob): Effect.Effect<void> {
    const text = name.padEnd(this.#program.draws.pick([10, 2000]), "l")
    return Effect.catch(Effect.andThen(progress(text), log(text)), (error) =>
      Effect.sync(() => {
        if (isRefused(error)) this.#stage.fail("a job reports in a full queue", `${name}: ${error.message}`)
      }))
  }

  readonly #perform = Effect.fnUntraced(
    { self: this },
    function*(this: Member, payload: string, running: JobQueue.RunningJob) {
      const backlog = this.#backlog
      const { draws } = this.#program
      const job = backlog.jobs.get(nameIn(payload))
      if (job === undefined) return yield* Effect.fail(this.#stage.fail("no job is invented", nameIn(payload)))
      backlog.begin(this.#program, job, running.children)
      const fails = job.fails && job.attempts === 1
      if (draws.happens(backlog.shape.reporting)) yield* this.#report(job, running)
      if (!backlog.shape.isQuick) yield* Effect.sleep(draws.between(25, 75))
      backlog.end(job, !fails)
      return fails ? yield* Effect.fail("e".repeat(backlog.shape.resultBytes)) : backlog.resultOf(job)
    }
  )

  /** Runs the jobs of a queue until it is interrupted. */
  readonly work = Effect.fnUntraced({ self: this }, function*(this: Member, queue: Queue) {
    const { name } = queue
    const { parents, parentsLateMs, children, ttl } = this.#backlog.shape
    if (name === parents && name !== children) yield* Effect.sleep(parentsLateMs)
    const concurrency = this.#program.draws.pick([2, 4, 16])
    this.#stage.note(`${this.#program.name} has ${concurrency} workers for ${name}`)
    this.#backlog.noteActivity(name)
    yield* queue.work(this.#perform, {
      attempts: attemptsMax,
      backoff: backoffMs,
      concurrency,
      ttl
    })
  })
}
