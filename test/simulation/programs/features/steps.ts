/**
 * Workers whose jobs have every kind of step. The store stands in for a database, because SQLite
 * would make each run slow. `JobStepsKills.test.ts` has a real one.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Sealable } from "../../../../src/features/queue/client/steps/StepApi.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Plan, Scale } from "../../../../src/testing/programs/plan.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Session, Stage } from "../../../../src/testing/programs/Stage.ts"
import * as Operator from "./queues/operator.ts"

const scale: Scale = {
  sizes: [1, 1, 3],
  programs: [1, 2, 3],
  faultyMs: [3000, 6000],
  faults: 4,
  always: [
    { kind: "KillBeforeWrite", everyMs: 3000, ms: 0 },
    { kind: "KillAfterWrite", everyMs: 3000, ms: 0 },
    { kind: "CutAfterWrite", everyMs: 3000, ms: 2000 }
  ],
  longestMs: [300, 2000, 5000],
  lateMsMax: 3000,
  storeBytesMax: 1 << 20
}

const queueOf = (name: string) =>
  JobQueue.make({ name, payload: Schema.String, result: Schema.String, attempts: 100, backoff: 100, keep: "1 hour" })

/** Returns a database whose transactions are those of the store. */
const databaseOf = ({ store }: Program) => ({
  transaction: Effect.fnUntraced(function*(body: (tx: Sealable) => Effect.Effect<void>) {
    const conditions: Array<Txn.Condition> = []
    const operations: Array<Txn.Operation<unknown>> = []
    yield* body({
      require: (condition) => Effect.sync(() => void conditions.push(condition)),
      store: (operation) => Effect.sync(() => void operations.push(operation))
    })
    if (!(yield* store.txn(Txn.if(...conditions).then(...operations))).succeeded) return yield* Effect.fail("refused")
  })
})

class StepsRun implements Session {
  readonly #stage: Stage
  readonly #draws: Draws
  readonly #plan: Plan
  readonly #ids: ReadonlyArray<string>
  /** The first value that a step has returned, and when. By the job's id and the step's name. */
  readonly #finished = new Map<string, { readonly value: string; readonly atMs: number }>()
  readonly #keys = new Map<string, string>()
  /** The functions that send the message of a job. */
  readonly #senders = new Map<string, () => void>()
  #runs = 0
  #isDrained = false

  constructor(stage: Stage, draws: Draws, plan: Plan) {
    this.#stage = stage
    this.#draws = draws
    this.#plan = plan
    this.#ids = Array.from({ length: draws.between(2, 6) }, (_, i) => `order ${i}`)
  }

  /** Checks that a step returns the same value in all runs. */
  #returns<E>(step: string, effect: Effect.Effect<string, E>): Effect.Effect<string, E> {
    return Effect.tap(effect, (value) =>
      Effect.sync(() => {
        const first = this.#finished.get(step) ?? { value, atMs: this.#stage.nowMs }
        this.#finished.set(step, first)
        if (first.value !== value) this.#stage.fail("a step has one result", `${step}: ${first.value} and ${value}`)
      }))
  }

  /** A run that has lost its job can't know of a step that has finished since the run began. */
  #step(program: Program, job: JobQueue.JobWithSteps, name: string, beganMs: number) {
    const stage = this.#stage
    const step = `${job.id} ${name}`
    const work = Effect.fnUntraced({ self: this }, function*(this: StepsRun, { key }: { readonly key: string }) {
      stage.note(`${program.name} runs ${step}`)
      if ((this.#finished.get(step)?.atMs ?? Infinity) < beganMs) stage.fail("a finished step never runs again", step)
      if ((this.#keys.get(step) ?? key) !== key) stage.fail("a step keeps its key", step)
      this.#keys.set(step, key)
      yield* Effect.sleep(program.draws.between(1, 200))
      return program.draws.happens(0.1) ? yield* Effect.fail("busy") : `value ${++this.#runs}`
    })
    return this.#returns(step, job.step(name, work))
  }

  readonly #perform = Effect.fnUntraced(
    { self: this },
    function*(this: StepsRun, program: Program, job: JobQueue.JobWithSteps) {
      const stage = this.#stage
      const { id } = job
      const beganMs = this.#stage.nowMs
      yield* this.#step(program, job, "charge", beganMs)
      const book = (tx: Sealable) => Effect.as(tx.store(Txn.put(`booked/${id}`, "")), `value ${++this.#runs}`)
      yield* this.#returns(`${id} book`, job.transaction("book", databaseOf(program), book))
      this.#senders.get(id)?.()
      const parcel = yield* job.waitFor("shipped")
      if (!Option.contains(parcel, id)) stage.fail("a job gets its message", id)
      const rivals = [Effect.as(job.sleep("settle", 300), "slept"), this.#step(program, job, "quote", beganMs)]
      yield* this.#returns(`${id} race`, Effect.raceAllFirst(rivals))
      yield* job.sleep("nap", 500)
      const children = ["a", "b"].map((part) => ({ queue: "parts", payload: `${id} ${part}` }))
      const parts = Effect.map(job.waitForChildren("parts", children), (all) => all.join())
      if ((yield* parts) !== `${id} a,${id} b`) stage.fail("a job gets the results of its children", id)
      return yield* this.#step(program, job, "ask", beganMs)
    }
  )

  readonly work = Effect.fnUntraced(
    { self: this },
    function*(this: StepsRun, program: Program) {
      const orders = yield* queueOf("orders")
      const parts = yield* queueOf("parts")
      const options = { ttl: 1500, concurrency: program.draws.pick([1, 2, 4]) }
      yield* Effect.forkScoped(orders.workflow((_, job) => this.#perform(program, job), options))
      yield* Effect.forkScoped(
        parts.work((part, { id }) => this.#returns(`${part} child`, Effect.succeed(id)).pipe(Effect.as(part)), options)
      )
      yield* program.waitingFor("the end of all jobs", Operator.until(() => this.#isDrained))
    },
    Effect.scoped,
    (work, program) => Effect.ensuring(work, Effect.sync(() => program.exit()))
  )

  readonly operate = Effect.fnUntraced({ self: this }, function*(this: StepsRun) {
    const draws = this.#draws
    const orders = yield* queueOf("orders")
    const order = Effect.fnUntraced({ self: this }, function*(this: StepsRun, id: string) {
      yield* Effect.sleep(draws.between(1, this.#plan.faultyMs / 2))
      const asked = Effect.callback<void>((resume) => {
        this.#senders.set(id, () => this.#stage.simulator.scheduleTask(() => resume(Effect.void)))
      })
      yield* Operator.eventually(orders.add(id, { id }))
      // Most messages come while their job leaves its worker.
      yield* Effect.timeoutOption(asked, draws.pick([1, 5000, 5000]))
      yield* Effect.sleep(draws.between(1, draws.pick([30, 30, 2000])))
      yield* Operator.eventually(orders.send(id, "shipped", id))
      yield* Operator.eventually(orders.get(id), Option.exists(({ state }) => state === "completed"))
    })
    yield* Effect.forEach(this.#ids, order, { concurrency: "unbounded", discard: true })
    this.#isDrained = true
  })

  readonly end = Effect.fnUntraced({ self: this }, function*(this: StepsRun, program: Program) {
    for (const id of this.#ids) {
      const count = Option.getOrUndefined(yield* program.store.get(`booked/${id}`))?.version ?? 0
      if (count !== 1) this.#stage.fail("a transaction takes effect once", `${id}: ${count} times`)
    }
    yield* Operator.compareServers(this.#stage, program)
    const queues = [yield* queueOf("orders"), yield* queueOf("parts")]
    yield* Operator.empty(program, queues, (key) => key.includes("/expiring/"), () => false)
  })
}

export const steps: Feature = {
  name: "steps",
  scale,
  flag: "--queues",
  // Another cluster forgets steps.
  without: ["Restore", "Recover", "CreateAnew"],
  start: (stage, draws, plan) => new StepsRun(stage, draws, plan)
}
