/**
 * A program that adds jobs of all kinds, and retries, removes and pauses some.
 */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import type { Program } from "../../../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { cues } from "./cues.ts"
import type { Job, Ledger } from "./Ledger.ts"
import { attemptsMax, type Client } from "./Version.ts"

/** Each run uses only some of these, so that one does not hide the faults of another. */
export const uses = [
  "delays",
  "priorities",
  "groups",
  "failures",
  "fewAttempts",
  "ownIds",
  "records",
  "transactions",
  "bursts",
  "pauses",
  "changes",
  "slowJobs",
  "logs",
  "postponements",
  "flows"
] as const

export type Use = typeof uses[number]

/** The transaction that adds a job also writes a key with this prefix and the job's name. */
export const orders = "orders/"

const withDescendants = (job: Job): ReadonlyArray<Job> => [job, ...job.children.flatMap(withDescendants)]

export class Producer {
  readonly #stage: Stage
  readonly #ledger: Ledger
  readonly #uses: ReadonlySet<Use>
  readonly #program: Program
  readonly #client: Client
  #added = 0

  constructor(stage: Stage, ledger: Ledger, used: ReadonlySet<Use>, program: Program, client: Client) {
    this.#stage = stage
    this.#ledger = ledger
    this.#uses = used
    this.#program = program
    this.#client = client
  }

  #does(use: Use, probability = 0.4): boolean {
    return this.#uses.has(use) && this.#program.draws.happens(probability)
  }

  /** Makes a call, and returns true if it was confirmed. Only a fault excuses an error. */
  #call(what: string, call: Effect.Effect<unknown, unknown>): Effect.Effect<boolean> {
    const { name } = this.#program
    return Effect.match(this.#program.waitingFor(what, call), {
      onSuccess: () => {
        this.#stage.note(`${name} ${what}`)
        return true
      },
      onFailure: (error) => {
        this.#stage.note(`${name} fails when it ${what}: ${String(error)}`)
        // `PersistedQueue` wraps the error of a full store.
        const isExpected = /^(JobNotFound|JobRunning|DiskFull)|needs more room/.test(String(error)) ||
          !this.#stage.isCalm(0)
        if (!isExpected) this.#stage.fail("no call fails without a fault", `${name} ${what}: ${String(error)}`)
        return false
      }
    })
  }

  #newJob(isQuick: boolean, isChild = false): Job {
    const { draws, name } = this.#program
    const hasOptions = this.#client.queue !== undefined
    const job: Job = {
      name: `${name}-${++this.#added}`,
      cluster: Math.max(1, this.#stage.servers.clusters),
      failures: this.#does("failures") ? draws.between(1, 2) : 0,
      attemptsMax: hasOptions && !isChild && this.#does("fewAttempts") ? draws.between(1, 2) : attemptsMax,
      workMs: isQuick && !this.#does("slowJobs", 0.1) ? 0 : draws.between(0, this.#does("slowJobs") ? 1500 : 50),
      delayMs: this.#does("delays") ? draws.between(1, 2000) : 0,
      priority: hasOptions && this.#does("priorities") ? draws.between(-1, 1) : 0,
      group: hasOptions && this.#does("groups", 0.7) ? draws.pick(["b", "b", "c"]) : undefined,
      isInFlow: isChild,
      hasLog: this.#does("logs", 0.2),
      isPostponed: this.#does("postponements", 0.2),
      children: [],
      sentMs: this.#stage.nowMs,
      addedMs: Infinity,
      change: undefined,
      isGone: false,
      attempts: []
    }
    this.#ledger.jobs.set(job.name, job)
    return job
  }

  #optionsOf(job: Job, hasId: boolean): JobQueue.AddOptions {
    return {
      id: hasId ? job.name : undefined,
      keep: !hasId && this.#does("records") ? this.#program.draws.between(1, 1000) : undefined,
      delay: job.delayMs || undefined,
      attempts: job.attemptsMax === attemptsMax ? undefined : job.attemptsMax,
      group: job.group,
      priority: job.priority
    }
  }

  /**
   * Gives a job children, and returns them as the queue takes them. More than 32 need several
   * commands.
   */
  #childrenOf(parent: Job): NonNullable<JobQueue.AddOptions["children"]> {
    const { draws } = this.#program
    const count = draws.happens(0.01) ? 33 : draws.between(1, 2)
    return Array.from({ length: count }, () => {
      const child = this.#newJob(count > 2, true)
      parent.children.push(child)
      parent.isInFlow = true
      const children = count <= 2 && draws.happens(0.2) ? { children: this.#childrenOf(child) } : {}
      return { payload: child.name, ...this.#optionsOf(child, this.#does("ownIds")), ...children }
    })
  }

  #inTransaction(queue: JobQueue.JobQueue<string, string>, job: Job, options: JobQueue.AddOptions) {
    const { store, version: { Txn } } = this.#client
    const order = `${orders}${job.name}`
    job.isGone = this.#program.draws.happens(0.2)
    const condition = job.isGone ? Txn.exists(order) : Txn.isMissing(order)
    return Effect.flatMap(
      queue.adding(job.name, options),
      (adding) => store.txn(Txn.if(condition).then(Txn.put(order, ""), adding))
    )
  }

  /** Adds a job, and perhaps does something with it later. */
  readonly #add = Effect.fnUntraced({ self: this }, function*(this: Producer, isQuick: boolean) {
    const { add, queue } = this.#client
    const { draws } = this.#program
    const job = this.#newJob(isQuick)
    const { name } = job
    const isChanged = queue !== undefined && this.#does("changes")
    const isFlow = queue !== undefined && !isQuick && this.#does("flows")
    const options = {
      ...this.#optionsOf(job, isChanged || this.#does("ownIds")),
      ...(isFlow ? { children: this.#childrenOf(job) } : {})
    }
    const isInTransaction = queue !== undefined && !isFlow && this.#does("transactions")
    if (isFlow) this.#stage.cue(cues.flow)
    const adding = isInTransaction ? this.#inTransaction(queue, job, options) : add(name, options)
    if (yield* this.#call(`adds ${name} ${JSON.stringify(options)}`, adding)) {
      for (const one of withDescendants(job)) one.addedMs = this.#stage.nowMs
    }
    if (options.id === undefined || isInTransaction || !(isChanged || draws.happens(0.3))) return
    yield* Effect.sleep(draws.between(1, draws.pick([20, 1000])))
    if (!isChanged) return yield* Effect.asVoid(this.#call(`adds ${name} again`, add(name, options)))
    job.change = draws.pick(["retry", "remove"])
    if (job.change === "remove") { for (const one of withDescendants(job)) one.change = "remove" }
    const isConfirmed = yield* this.#call(`calls ${job.change} for ${name}`, queue[job.change](name))
    job.isGone = isConfirmed && job.change === "remove"
  })

  readonly #pause = Effect.fnUntraced(
    { self: this },
    function*(this: Producer, queue: JobQueue.JobQueue<string, string>) {
      this.#ledger.pauses++
      const isPaused = yield* this.#call("pauses the queue", queue.pause)
      yield* Effect.sleep(this.#program.draws.between(1, 500))
      if ((yield* this.#call("resumes the queue", queue.resume)) && isPaused) this.#ledger.pauses--
    }
  )

  /** Adds jobs until `untilMs`, and waits for the answers. */
  readonly run = Effect.fnUntraced({ self: this }, function*(this: Producer, everyMs: number, untilMs: number) {
    const { draws } = this.#program
    const { queue } = this.#client
    const calls = yield* FiberSet.make()
    while (this.#stage.nowMs < untilMs) {
      const count = this.#does("bursts", 0.25) ? draws.between(3, 10) : 1
      for (let i = 0; i < count; i++) yield* FiberSet.run(calls, this.#add(count > 1))
      if (queue !== undefined && this.#does("pauses", 0.3)) yield* FiberSet.run(calls, this.#pause(queue))
      yield* Effect.sleep(draws.between(1, draws.pick([20, 3 * everyMs, 3 * everyMs])))
    }
    yield* Effect.raceFirst(FiberSet.awaitEmpty(calls), FiberSet.join(calls))
  }, Effect.scoped)
}
