/**
 * The steps of one attempt. Each run of a job calls its work from the start, and a finished step
 * returns its stored result. Once the work only waits, the job leaves its worker.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import type * as Durations from "../../../services/Durations.ts"
import * as Arguments from "../../kv/Arguments.ts"
import * as Json from "../../kv/client/Json.ts"
import { briefly } from "../../kv/client/ShutdownDeadline.ts"
import type { Format } from "../../kv/client/TypedValues.ts"
import type { Outcome } from "../model/JobCommands.ts"
import type { ChildJob } from "../model/JobOptions.ts"
import { briefWaitMs, flowJobsMax, overlapMs, stepsMax, timeMax } from "../model/Limits.ts"
import { fits } from "../model/QueueKeys.ts"
import { stepKey, type StepRecord, timedOut } from "../model/StepRecords.ts"
import { type Input, parsePayload } from "./AddJob.ts"
import * as Children from "./Children.ts"
import { Declined, Unrecoverable } from "./JobErrors.ts"
import { nameProblem, toMs } from "./OptionChecks.ts"
import type { QueueClient } from "./QueueClient.ts"
import type { HeldJob, QueueWorker } from "./QueueWorker.ts"
import { type Seal, type StepError, StepJournal, unstorable } from "./StepJournal.ts"

/** The format of results without a schema. Later attempts must get the same value as the first. */
export const plainJson: Format<unknown, never> = {
  encode: (value) =>
    value === undefined
      ? Effect.succeed("")
      : Effect.mapError(Effect.fromResult(Json.toText(value)), (message) => ({ message })),
  decode: (text) => Effect.sync(() => parsePayload(text) as never)
}

interface Wait {
  readonly dueMs: number
  readonly isForChildren: boolean
}

const rangeOf = ({ text }: StepRecord): Children.Range => JSON.parse(text)

const refuseIf = (problem: string | undefined): Effect.Effect<void, Unrecoverable> =>
  problem === undefined ? Effect.void : Effect.fail(new Unrecoverable(problem))

const encode = <A>(name: string, format: Format<A, A>, result: A): Effect.Effect<string, Unrecoverable> =>
  Effect.mapError(format.encode(result), ({ message }) => unstorable(name, message))

/** During a deployment, a worker with another version of the schema may know the value. */
const decode = <A>(name: string, format: Format<A, A>, { text }: StepRecord): Effect.Effect<A, Unrecoverable> =>
  Effect.mapError(
    format.decode(text),
    ({ message }) => new Declined(`the stored value of step ${JSON.stringify(name)} is not of this type: ${message}`)
  )

export class JobSteps {
  readonly #queue: QueueClient
  readonly #job: HeldJob
  readonly #input: Input
  readonly #journal: StepJournal
  readonly #names = new Set<string>()
  readonly #waits = new Set<Wait>()
  readonly #isOver: Latch.Latch
  /** The number of steps under way, and a counter of their beginnings and ends. */
  #pending = 0
  #events = 0
  /** The position of the next child among those of the job. */
  #nextChild = 0
  /** Set once the job leaves its worker to wait. */
  suspension: Outcome | undefined

  constructor(worker: QueueWorker, job: HeldJob, input: Input, isOver: boolean) {
    this.#isOver = Latch.makeUnsafe(isOver)
    this.#queue = worker.queue
    this.#job = job
    this.#input = input
    this.#journal = new StepJournal(worker, job)
  }

  /** Interrupts the steps that still wait, and those that begin later. */
  end(): void {
    this.#isOver.openUnsafe()
  }

  #problemOf(name: string): string | undefined {
    const problem = nameProblem("a step", name)
    if (problem !== undefined) return problem
    if (this.#names.has(name)) {
      return `the job has two steps with the name ${JSON.stringify(name)}; in a loop, add a number to the name`
    }
    if (this.#names.size >= stepsMax) return `a job has at most ${stepsMax} steps; add jobs or children for the rest`
    const isShort = fits(stepKey(this.#queue.keys, this.#job.id, "transaction", name))
    return isShort ? undefined : "the id of the job and the name of its step must fit into a key"
  }

  /** `run` gets the value of `#events` at the beginning of its step. */
  #call<A, E, R>(name: string, run: (began: number) => Effect.Effect<A, E, R>): Effect.Effect<A, E | StepError, R> {
    return Effect.suspend((): Effect.Effect<A, E | StepError, R> => {
      if (this.#isOver.isOpen()) return Effect.interrupt
      const problem = this.#problemOf(name)
      if (problem !== undefined) return Effect.fail(new Unrecoverable(problem))
      this.#names.add(name)
      // Steps that begin in the same moment must know of each other.
      const began = this.#count(1)
      const running = Effect.andThen(Effect.andThen(Effect.yieldNow, this.#journal.load), () => run(began))
      return Effect.onExit(running, (exit) =>
        Effect.sync(() => {
          this.#count(-1)
          // The work may try a failed step again.
          if (Exit.isFailure(exit)) this.#names.delete(name)
        }))
    })
  }

  #count(change: number): number {
    this.#pending += change
    return ++this.#events
  }

  /** Interrupts the work, whose job then leaves its worker. */
  suspend(waits: ReadonlyArray<Wait>): Effect.Effect<never> {
    const dueMs = Math.min(timeMax, ...waits.map((wait) => wait.dueMs))
    this.suspension = { _tag: "Suspended", dueMs, isForChildren: waits.some((wait) => wait.isForChildren) }
    this.end()
    this.#job.onLost?.()
    return Effect.interrupt
  }

  /**
   * Waits until `check` has a result. A lone wait suspends the job at once. After other steps have
   * overlapped with it, it may be the loser of a race, so the work gets time for its next step.
   */
  #wait<A>(
    began: number,
    wait: Wait,
    check: (isDue: boolean) => Effect.Effect<A | undefined, StepError>
  ): Effect.Effect<A, StepError> {
    const waiting = Effect.gen({ self: this }, function*() {
      for (let quietSince = began; !this.#isOver.isOpen();) {
        const leftMs = wait.dueMs - (yield* this.#queue.clock.nowMs)
        const found = yield* check(leftMs <= 0)
        if (found !== undefined) return found
        const isIdle = this.#pending === this.#waits.size && this.#events === quietSince
        if (isIdle && leftMs > briefWaitMs && !this.#isOver.isOpen()) return yield* this.suspend([...this.#waits])
        quietSince = this.#events
        yield* Effect.timeoutOption(this.#isOver.await, Math.min(leftMs, overlapMs))
      }
      return yield* Effect.interrupt
    })
    return Effect.acquireUseRelease(
      Effect.sync(() => this.#waits.add(wait)),
      () => waiting,
      () => Effect.sync(() => this.#waits.delete(wait))
    )
  }

  /** Returns the stored end of a wait, so that it is the same in all attempts. */
  readonly #deadline = Effect.fnUntraced(function*(this: JobSteps, kind: "sleep" | "wait", name: string, ms: number) {
    const stored = this.#journal.known(kind, name)
      ?? (yield* this.#journal.write(kind, name, `${Math.min(Math.ceil(yield* this.#queue.clock.after(ms)), timeMax)}`))
    return { dueMs: Number(stored.text) || 0, isForChildren: false }
  })

  step<A, E, R>(name: string, format: Format<A, A>, work: (key: string) => Effect.Effect<A, E, R>) {
    const run = Effect.uninterruptibleMask((restore) =>
      Effect.gen({ self: this }, function*() {
        const result = yield* restore(work(this.#journal.idempotencyKey(name)))
        const write = this.#journal.write("step", name, yield* encode(name, format, result))
        // The work is done, so a worker that stops still tries to store it.
        const hurried = briefly(this.#queue.store, Effect.interruptible(Effect.ignore(write)))
        return yield* Effect.onInterrupt(restore(write), () => this.#job.isLost === true ? Effect.void : hurried)
      })
    )
    return this.#call(name, () => {
      const known = this.#journal.known("step", name)
      return Effect.flatMap(known === undefined ? run : Effect.succeed(known), (record) => decode(name, format, record))
    })
  }

  /** `commit` runs a transaction, and adds the `Seal` of its result to it. */
  transaction<A, E, R>(
    name: string,
    format: Format<A, A>,
    commit: (seal: (result: A) => Effect.Effect<Seal, Unrecoverable>) => Effect.Effect<unknown, E, R>
  ) {
    let text = ""
    const seal = (result: A) =>
      Effect.flatMap(encode(name, format, result), (json) => this.#journal.seal("transaction", name, text = json))
    const run = Effect.suspend(() => commit(seal)).pipe(
      Effect.map((): StepRecord => ({ atMs: 0, text })),
      // A commit without an answer may have succeeded.
      Effect.catch((error) =>
        Effect.flatMap(
          this.#journal.reread("transaction", name),
          (found) => found ? Effect.succeed(found) : Effect.fail(error)
        )
      )
    )
    return this.#call(name, () => {
      const known = this.#journal.known("transaction", name)
      return Effect.flatMap(known === undefined ? run : Effect.succeed(known), (record) => decode(name, format, record))
    })
  }

  sleep(name: string, duration: Durations.Input): Effect.Effect<void, StepError> {
    return this.#call(name, (began) =>
      Effect.gen({ self: this }, function*() {
        yield* refuseIf(Arguments.duration("the time to sleep", duration ?? null, "3 days"))
        const wait = yield* this.#deadline("sleep", name, toMs(duration))
        yield* this.#wait(began, wait, (isDue) => Effect.succeed(isDue || undefined))
      }))
  }

  /** The timeout is stored in the place of the message, so only one of the two ever counts. */
  waitFor<A>(name: string, format: Format<A, A>, timeout: Durations.Input | undefined) {
    const check = (isDue: boolean) =>
      isDue ? this.#journal.write("message", name, timedOut) : this.#journal.reread("message", name)
    return this.#call(name, (began) =>
      Effect.gen({ self: this }, function*() {
        yield* refuseIf(Arguments.duration("timeout", timeout, "14 days"))
        const record = this.#journal.known("message", name)
          ?? (yield* this.#wait(began, yield* this.#deadline("wait", name, toMs(timeout ?? timeMax)), check))
        return record.text === timedOut ? Option.none<A>() : Option.some(yield* decode(name, format, record))
      }))
  }

  /** Returns the positions of a step's children. The record reserves them before they are added. */
  readonly #placeChildren = Effect.fnUntraced(function*(this: JobSteps, name: string, count: number) {
    const known = this.#journal.known("children", name)
    if (known !== undefined) return rangeOf(known)
    const added = yield* this.#journal.patiently(Children.count(this.#queue, this.#job.id))
    const ends = this.#journal.all("children").map(rangeOf).map((range) => range.from + range.count)
    const from = Math.max(added, this.#nextChild, ...ends)
    yield* refuseIf(from + count > flowJobsMax ? `a job has at most ${flowJobsMax} children` : undefined)
    this.#nextChild = from + count
    return rangeOf(yield* this.#journal.write("children", name, JSON.stringify({ from, count })))
  })

  waitForChildren(name: string, children: ReadonlyArray<ChildJob>) {
    const [queue, parent, journal] = [this.#queue, this.#job, this.#journal]
    return this.#call(name, (began) =>
      Effect.gen({ self: this }, function*() {
        const jobs = yield* Effect.catchTag(
          Children.check(queue, this.#input, parent, children),
          "Malformed",
          ({ message }) => Effect.fail(new Unrecoverable(`step ${JSON.stringify(name)}: ${message}`))
        )
        const range = yield* this.#placeChildren(name, jobs.length)
        const read = journal.patiently(Children.read(queue.store, { queue: queue.keys.name, id: parent.id }, range))
        const first = yield* read
        if (typeof first !== "string") return first
        if (first === "missing") {
          const changed = `step ${JSON.stringify(name)} had ${range.count} children in an earlier attempt, and now has`
          yield* refuseIf(jobs.length === range.count ? undefined : `${changed} ${jobs.length}`)
          if (!(yield* journal.patiently(Children.add(queue, parent, jobs, range.from)))) return yield* journal.lost
        }
        const check = () => Effect.map(read, (all) => typeof all === "string" ? undefined : all)
        return yield* this.#wait(began, { dueMs: timeMax, isForChildren: true }, check)
      }))
  }
}
