/**
 * Programs that add jobs to one queue and work them off, with `JobQueue` or with Effect's
 * `PersistedQueue`. Programs and servers can be those of earlier releases.
 *
 * The runs are short, because a fault of a queue needs many different runs rather than long ones.
 */
import * as Effect from "effect/Effect"
import type * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import { has, type Plan, type Scale } from "../../../../src/testing/programs/plan.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Session, Stage } from "../../../../src/testing/programs/Stage.ts"
import { cues } from "./queues/cues.ts"
import { checkHistory, root } from "./queues/history.ts"
import { type Attempt, type Conditions, Ledger } from "./queues/Ledger.ts"
import * as Operator from "./queues/operator.ts"
import { orders, Producer, type Use, uses } from "./queues/Producer.ts"
import { backoffMs, type Client, current, jobQueue, persistedQueue, type Version } from "./queues/Version.ts"

const scale: Scale = {
  sizes: [1, 1, 1, 1, 3],
  programs: [1, 2, 2, 3],
  faultyMs: [1000, 2000, 4000],
  faults: 3,
  longestMs: [300, 2000, 5000],
  lateMsMax: 3000,
  storeBytesMax: 1 << 20,
  longOutages: { share: 0.1, cues: Object.values(cues) }
}

class QueueRun implements Session {
  readonly #stage: Stage
  readonly #draws: Draws
  readonly #plan: Plan
  readonly #versions: ReadonlyArray<Version>
  readonly #uses: Set<Use>
  readonly #conditions: Conditions
  readonly #ledger: Ledger
  readonly #hasOneWorker: boolean
  /** The programs that add jobs, or wait for the answers. */
  readonly #producing = new Set<Program>()
  #isDrained = false
  #failed: ReadonlySet<string | undefined> = new Set()

  constructor(stage: Stage, draws: Draws, plan: Plan, released: ReadonlyArray<Version>) {
    this.#stage = stage
    this.#draws = draws
    this.#plan = plan
    this.#versions = [current, ...released.filter(() => draws.happens(0.6))]
    this.#uses = new Set(uses.filter(() => draws.happens(0.4)))
    this.#hasOneWorker = draws.happens(0.3)
    // A backup of this version would not fit the servers of a release.
    if (released.length > 0 && draws.happens(0.4) && !has(plan, "Restore", "Recover", "CreateAnew")) {
      const limits = { storeBytesMax: scale.storeBytesMax }
      const { KeyValueStore, level } = draws.pick(released)
      for (const id of draws.shuffled(stage.servers.ids).slice(0, draws.between(1, plan.size))) {
        stage.servers.earlier.set(id, KeyValueStore.layerWithLimits(limits))
        stage.note(`${id} supports level ${level}`)
      }
    }
    this.#conditions = {
      ttl: draws.pick([1500, 3000]),
      groupLimit: draws.between(1, 2),
      isGroupLimitOfJobs: plan.seed % 2 === 1,
      limit: draws.happens(0.1) ? { jobs: draws.between(3, 6), per: 500 } : undefined,
      hasLongOutage: has(plan, "LongOutage"),
      hasWrongClock: has(plan, "WallClock")
    }
    this.#ledger = new Ledger(stage, this.#conditions)
  }

  #perform(
    program: Program,
    version: Version,
    name: string,
    running?: JobQueue.RunningJob
  ): Effect.Effect<string, unknown> {
    return Effect.suspend(() => {
      const job = this.#ledger.jobs.get(name)
      if (job === undefined) return Effect.as(Effect.sync(() => this.#stage.fail("no job is invented", name)), "")
      const attempt = this.#ledger.begin(program, job, running?.children)
      const end = (result: NonNullable<Attempt["result"]>) => this.#ledger.end(job, attempt, result)
      const finish = (): Effect.Effect<string, unknown> => {
        if (job.isPostponed && running !== undefined && job.attempts.length === 1) {
          end("postponed")
          return Effect.fail(new version.JobQueue.RetryLater({ delay: backoffMs }))
        }
        const fails = job.attempts.filter(({ result }) => result === "failed").length < job.failures
        end(fails ? "failed" : "done")
        return fails ? Effect.fail("the job fails") : Effect.succeed(name)
      }
      return (job.hasLog && running !== undefined ? Effect.ignore(running.log(name)) : Effect.void).pipe(
        Effect.andThen(job.workMs === 0 ? Effect.void : Effect.sleep(job.workMs)),
        Effect.flatMap(finish),
        Effect.onInterrupt(() => Effect.sync(() => attempt.result ?? end("interrupted")))
      )
    })
  }

  readonly work = Effect.fnUntraced(
    { self: this },
    function*(this: QueueRun, program: Program) {
      const { draws, name, place } = program
      const stage = this.#stage
      const ledger = this.#ledger
      const version = draws.pick(this.#versions)
      const connect = draws.happens(0.75) ? jobQueue : persistedQueue
      const concurrency = place === 1 || (!this.#hasOneWorker && draws.happens(0.8)) ? draws.pick([1, 1, 2, 4]) : 0
      stage.note(
        `${name} has level ${version.level}, ${
          connect === jobQueue ? "JobQueue" : "PersistedQueue"
        } and ${concurrency} workers`
      )
      const client: Client = yield* connect(version, program, this.#conditions)
      if (concurrency > 0) {
        yield* Effect.forkScoped(
          client.work((job, running) => this.#perform(program, version, job, running), concurrency)
        )
        ledger.room.set(program, concurrency)
      }
      this.#producing.add(program)
      yield* Effect.addFinalizer(() => Effect.sync(() => ledger.room.delete(program)))
      const { faultyMs, programs } = this.#plan
      yield* new Producer(stage, ledger, this.#uses, program, client).run(faultyMs * programs / 4, faultyMs)
      this.#producing.delete(program)
      yield* Operator.until(() => this.#isDrained)
    },
    Effect.scoped,
    (work, program) => Effect.ensuring(work, Effect.sync(() => program.exit()))
  )

  readonly operate = Effect.fnUntraced({ self: this }, function*(this: QueueRun, program: Program) {
    const stage = this.#stage
    const draws = this.#draws
    const { earlier, ids } = stage.servers
    const look = (): void => {
      if (this.#isDrained) return
      this.#ledger.checkWaiting()
      stage.simulator.after(250, look)
    }
    look()
    const isUpgraded = earlier.size > 0 && draws.happens(0.7)
    const restarted = isUpgraded ? [...earlier.keys()] : ids.filter((id) => !earlier.has(id) && draws.happens(0.2))
    for (const id of restarted) {
      yield* Effect.sleep(draws.between(1, Math.floor(this.#plan.faultyMs / restarted.length)))
      yield* Operator.restart(stage, id, draws.happens(0.5))
    }
    // No job can be added after that, because the last requests need only a moment.
    yield* Operator.until(() =>
      stage.isOver && [...this.#producing].every(({ isDead }) => isDead) && stage.isCalm(stage.nowMs - 50)
    )
    yield* Effect.sleep(10)
    const { queue } = yield* jobQueue(current, program, this.#conditions)
    this.#failed = yield* Operator.drain(program, queue)
    this.#isDrained = true
  })

  #mayStay(key: string): boolean {
    // A record can be removed without its key of expiry.
    return key.startsWith("expiring/") && Number(key.split("/")[1]) > this.#plan.epochMs + 3_600_000
  }

  readonly end = Effect.fnUntraced({ self: this }, function*(this: QueueRun, program: Program) {
    const stage = this.#stage
    const ledger = this.#ledger
    const conditions = this.#conditions
    const { queue } = yield* jobQueue(current, program, conditions)
    ledger.checkEnds(this.#failed)
    // Another cluster, a full store, or very many jobs leave only a part of the history.
    if (stage.servers.clusters === 1 && !has(this.#plan, "FullStore") && ledger.jobs.size < 35) {
      const stored = checkHistory(stage, ledger, conditions, yield* Operator.history(program, root))
      for (const { key } of (yield* program.store.range({ prefix: orders })).items) {
        if (!stored.has(key.slice(orders.length))) stage.fail("a transaction adds its job", key)
      }
    }
    yield* Operator.compareServers(stage, program)
    yield* Operator.empty(
      program,
      [queue],
      (key) => this.#mayStay(key),
      (id) => !ledger.jobs.has(id)
    )
  })
}

/** Returns the feature, with programs and servers of this version and of the `released` ones. */
export const queuesWith = (released: ReadonlyArray<Version>): Feature => ({
  name: "queues",
  scale,
  start: (stage, draws, plan) => new QueueRun(stage, draws, plan, released)
})

export const queues: Feature = queuesWith([])
