/**
 * The steps of one attempt. Each run of a job calls its work from the start, and a finished step
 * returns its stored result. Once the work only waits, the job leaves its worker.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import { isNotUndefined } from "effect/Predicate"
import { Buffer } from "node:buffer"
import type * as Durations from "../../../services/Durations.ts"
import * as Arguments from "../../kv/Arguments.ts"
import * as Json from "../../kv/client/Json.ts"
import { briefly } from "../../kv/client/ShutdownDeadline.ts"
import type { Format } from "../../kv/client/TypedValues.ts"
import type { Outcome, Range } from "../model/JobCommands.ts"
import type { ChildJob } from "../model/JobOptions.ts"
import { briefWaitMs, flowJobsMax, flowLevelsMax, overlapMs, roomMs, stepsMax, timeMax } from "../model/Limits.ts"
import { fits } from "../model/QueueKeys.ts"
import { type Kind, overrun, stepKey, type StepRecord, timedOut } from "../model/StepRecords.ts"
import { type Input, parsePayload } from "./AddJob.ts"
import * as Children from "./Children.ts"
import type { HeldJob } from "./HeldJobs.ts"
import { Declined, named, Unrecoverable } from "./JobErrors.ts"
import { failureBelow } from "./JobLookup.ts"
import { nameProblem, toMs } from "./OptionChecks.ts"
import type { QueueClient } from "./QueueClient.ts"
import type { QueueWorker } from "./QueueWorker.ts"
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
  /** True if only the retry or the removal of a failed child can end the wait. */
  isForChildren: boolean
}

/** The steps of the job in one of whose steps this code runs. */
export const Within = Context.Reference<JobSteps | undefined>("titan/queue/Within", { defaultValue: () => undefined })

const rangeOf = ({ text }: StepRecord): Range => JSON.parse(text)

const refuseIf = (problem: string | undefined): Effect.Effect<void, Unrecoverable> =>
  problem === undefined ? Effect.void : Effect.fail(new Unrecoverable(problem))

const encode = <A>(name: string, format: Format<A, A>, result: A): Effect.Effect<string, Unrecoverable> =>
  Effect.mapError(format.encode(result), ({ message }) => unstorable(name, message))

/** During a deployment, a worker with another version of the schema may know the value. */
const decode = <A>(name: string, format: Format<A, A>, { text }: StepRecord): Effect.Effect<A, Unrecoverable> =>
  Effect.mapError(
    format.decode(text),
    ({ message }) =>
      new Declined(`step ${JSON.stringify(name)} needs a schema that accepts its stored value: ${message}`)
  )

export class JobSteps {
  readonly #queue: QueueClient
  readonly #job: HeldJob
  readonly #input: Input
  readonly #journal: StepJournal
  readonly #timeLimitMs: number
  readonly #names = new Set<string>()
  readonly #waits = new Set<Wait>()
  readonly #isOver: Latch.Latch
  /** The ends of the steps that are under way, by `KIND/NAME`. */
  readonly #pending = new Map<string, Latch.Latch>()
  /** The errors of the outermost steps that have failed, and have not begun again. */
  readonly #failed = new Map<string, unknown>()
  /** Counts the beginnings and ends of steps. */
  #events = 0
  #replayed = 0
  /** The position of the next child among those of the job. */
  #nextChild = 0
  /** Set once the job leaves its worker to wait. */
  suspension: Outcome | undefined
  /** True if the job has left because the store has no room for a step. */
  isPostponed = false
  /** Called when the job would leave to wait. Returns true if it must stay in its worker. */
  mustStay = (): boolean => false
  /** True once two steps were under way together. */
  hasOverlap = false
  /** When the job has left, until its work has gone on. */
  #leftMs: number | undefined

  constructor(worker: QueueWorker, job: HeldJob, input: Input, isOver: boolean, timeLimitMs: number = Infinity) {
    this.#timeLimitMs = timeLimitMs
    this.#isOver = Latch.makeUnsafe(isOver)
    this.#queue = worker.queue
    this.#job = job
    this.#input = input
    const postpone = Effect.flatMap(
      Effect.suspend(() => worker.queue.clock.after(roomMs)),
      (dueMs) => {
        this.isPostponed ||= !this.#isOver.isOpen()
        return this.suspend([{ dueMs: Math.ceil(dueMs), isForChildren: false }])
      }
    )
    this.#journal = new StepJournal(worker, job, postpone)
  }

  /** Names the job in a message. */
  get title(): string {
    return named({ queue: this.#queue.keys.name, id: this.#job.id })
  }

  /** Returns the name of the step that has failed with this cause. */
  nameOf(cause: Cause.Cause<unknown>): string | undefined {
    return [...this.#failed].findLast(([, error]) => error === Cause.squash(cause))?.[0]
  }

  /** Interrupts the waits, and steps that begin later. Running ones have `limitMs` to be stored. */
  end(limitMs: number): Effect.Effect<unknown> {
    this.#isOver.openUnsafe()
    const ended = Effect.forEach([...this.#pending.values()], (latch) => latch.await)
    return this.#pending.size === 0 ? Effect.void : Effect.timeoutOption(ended, limitMs)
  }

  #problemOf(kind: Kind, name: string, isNested: boolean): string | undefined {
    const problem = nameProblem("a step", name)
    if (problem !== undefined) return problem
    if (isNested && kind !== "step" && kind !== "transaction") {
      return `a job can't wait inside a step; move ${JSON.stringify(name)} out of it`
    }
    if (this.#names.has(name)) {
      return `the job has two steps with the name ${
        JSON.stringify(name)
      }; in a loop, number the names, also those of messages`
    }
    if (this.#names.size >= stepsMax) return `a job has at most ${stepsMax} steps; add jobs or children for the rest`
    const isShort = fits(stepKey(this.#queue.keys, this.#job.id, "transaction", name))
    return isShort ? undefined : "the id of the job and the name of its step must fit into a key"
  }

  /** `run` gets the value of `#events` at the beginning of its step. */
  #call<A, E, R>(kind: Kind, name: string, run: (began: number) => Effect.Effect<A, E, R>) {
    return Effect.withFiber((fiber): Effect.Effect<A, E | StepError, R> => {
      if (this.#isOver.isOpen() || this.#job.isLost === true) return Effect.interrupt
      const isNested = fiber.getRef(Within) === this
      const problem = this.#problemOf(kind, name, isNested)
      if (problem !== undefined) return Effect.fail(new Unrecoverable(problem))
      this.#names.add(name)
      this.#failed.delete(name)
      const key = `${kind}/${name}`
      const began = ++this.#events
      const ended = Latch.makeUnsafe()
      this.hasOverlap ||= this.#pending.size > 0
      this.#pending.set(key, ended)
      const running = Effect.andThen(Effect.andThen(this.#journal.load, () => this.#turnOf(key)), () => run(began))
      // Only the record of a plain step tells when it has ended, which decides a race.
      const isAlone = () => this.#pending.size === 1 && this.#events === began
      const end = () =>
        kind === "step" || (kind !== "wait" && isAlone()) ? Effect.void : this.#journal.write("end", name, kind)
      return Effect.onExit(Effect.tap(running, end), (exit) =>
        Effect.sync(() => {
          this.#events++
          this.#pending.delete(key)
          ended.openUnsafe()
          if (Exit.isSuccess(exit)) return
          // The work may try a failed step again.
          this.#names.delete(name)
          if (!isNested && !Cause.hasInterruptsOnly(exit.cause)) this.#failed.set(name, Cause.squash(exit.cause))
        }))
    })
  }

  /** Finished steps return first, in the order of their ends, so a race keeps its winner. */
  #turnOf(key: string): Effect.Effect<void> {
    const { positions } = this.#journal
    const own = this.#journal.positions.get(key)
    // Steps that begin together must know of each other. An earlier one may be about to begin.
    return Effect.flatMap((own ?? positions.size) > this.#replayed ? Effect.sleep(1) : Effect.yieldNow, () => {
      this.#replayed = Math.max(this.#replayed, (own ?? -1) + 1)
      const earlier = this.#pending.size === 1 ? [] : [...positions.keys()].slice(0, own)
      const latest = this.#pending.get(earlier.findLast((other) => this.#pending.has(other)) ?? "")
      return latest === undefined ? Effect.void : Effect.andThen(latest.await, this.#turnOf(key))
    })
  }

  /** Interrupts the work, whose job then leaves its worker. */
  suspend(waits: ReadonlyArray<Wait>): Effect.Effect<never> {
    if (this.#isOver.isOpen()) return Effect.interrupt
    const dueMs = Math.min(timeMax, ...waits.map((wait) => wait.dueMs))
    this.suspension = { _tag: "Suspended", dueMs, isForChildren: waits.every((wait) => wait.isForChildren) }
    this.#leftMs = this.#queue.clock.elapsedMs
    this.#isOver.openUnsafe()
    this.#job.onLost?.()
    return Effect.interrupt
  }

  /** The time from the start of a run before which no wait suspends the job. */
  get #stayMs(): number {
    const stayMs = Number(this.#journal.known("message", overrun)?.text ?? 0) || 0
    // The work needs half of this time. The job leaves before its time limit if that half fits.
    return Math.min(stayMs, Math.max(stayMs / 2, this.#timeLimitMs - 2 * overlapMs))
  }

  /**
   * Wakes a job whose work has ended or reached a step after the job left. The work did not need
   * its waits, such as the losers of a race, so the next run stays long enough to get as far.
   */
  readonly wentOn: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    if (this.#leftMs === undefined) return
    const queue = this.#queue
    const { id } = this.#job
    const stayMs = 2 * Math.ceil(this.#stayMs + overlapMs + queue.clock.elapsedMs - this.#leftMs)
    this.#leftMs = undefined
    if (yield* this.#journal.isOutdated) return
    yield* Effect.logWarning(
      `${this.title} has gone on after it left to wait, and runs again; put slow work into steps`
    )
    yield* queue.sendAbout({ _tag: "Send", id, name: overrun, message: Buffer.from(`${stayMs}`) })
  }).pipe(Effect.catch(({ message }) => Effect.logWarning(`the job runs again only after its wait: ${message}`)))

  /** Errors are not stored, so work that has caught one may take another branch after a wait. */
  readonly #warnOfFailures = Effect.forEach(this.#failed, ([name]) =>
    Effect.logWarning(
      `step ${
        JSON.stringify(name)
      } of ${this.title} has failed, and runs again after the wait; to go on without it, catch the error inside the step`
    ))

  /**
   * Waits until `check` has a result. A lone wait suspends the job at once. After other steps have
   * overlapped with it, it may be the loser of a race, so the work gets time for its next step.
   */
  #wait<A>(
    began: number,
    wait: Wait,
    check: (isDue: boolean) => Effect.Effect<A | undefined, StepError>
  ): Effect.Effect<A, StepError> {
    return Effect.gen({ self: this }, function*() {
      this.#waits.add(wait)
      for (let quietSince = began; !this.#isOver.isOpen();) {
        const nowMs = yield* this.#queue.clock.nowMs
        const found = yield* check(wait.dueMs <= nowMs)
        if (found !== undefined) return found
        const isIdle = this.#pending.size === this.#waits.size && this.#events === quietSince
        // The servers would wake the job at once if any of its waits is about to end.
        const isLong = [...this.#waits].every(({ dueMs }) => dueMs - nowMs > briefWaitMs)
        const mayLeave = this.#queue.clock.elapsedMs - this.#job.sinceMs >= this.#stayMs
        if (isIdle && isLong && mayLeave && !this.mustStay()) {
          return yield* Effect.ensuring(this.suspend([...this.#waits]), this.#warnOfFailures)
        }
        quietSince = this.#events
        yield* Effect.timeoutOption(this.#isOver.await, Math.min(wait.dueMs - nowMs, overlapMs))
      }
      return yield* Effect.interrupt
    }).pipe(Effect.ensuring(Effect.sync(() => this.#waits.delete(wait))))
  }

  /** Returns the stored end of a wait, so that it is the same in all attempts. */
  readonly #deadline = Effect.fnUntraced(function*(this: JobSteps, kind: "sleep" | "wait", name: string, ms: number) {
    const dueMs = Math.min(Math.ceil(yield* this.#queue.clock.after(ms)), timeMax)
    return { dueMs: Number((yield* this.#journal.write(kind, name, `${dueMs}`)).text) || 0, isForChildren: false }
  })

  #once<A, E, R>(kind: Kind, name: string, format: Format<A, A>, run: Effect.Effect<StepRecord, E, R>) {
    return this.#call(kind, name, () => {
      const known = this.#journal.known(kind, name)
      const stored = known === undefined ? Effect.provideService(run, Within, this) : Effect.succeed(known)
      return Effect.flatMap(stored, (record) => decode(name, format, record))
    })
  }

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
    return this.#once("step", name, format, run)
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
        Effect.filterOrFail(this.#journal.reread("transaction", name), isNotUndefined, () => error)
      )
    )
    return this.#once("transaction", name, format, this.#journal.patiently(run))
  }

  sleep(name: string, duration: Durations.Input): Effect.Effect<void, StepError> {
    return this.#call("sleep", name, (began) =>
      Effect.gen({ self: this }, function*() {
        const example = `sleep takes a name and a time, as in job.sleep("settle", "3 days")`
        yield* refuseIf(duration === undefined ? example : Arguments.duration("the time to sleep", duration, "3 days"))
        const wait = yield* this.#deadline("sleep", name, toMs(duration))
        yield* this.#wait(began, wait, (isDue) => Effect.succeed(isDue || undefined))
      }))
  }

  /** The timeout is stored in the place of the message, so only one of the two ever counts. */
  waitFor<A>(name: string, format: Format<A, A>, timeout: Durations.Input | undefined) {
    const check = (isDue: boolean) =>
      isDue ? this.#journal.write("message", name, timedOut) : this.#journal.reread("message", name)
    return this.#call("wait", name, (began) =>
      Effect.gen({ self: this }, function*() {
        yield* refuseIf(Arguments.duration("timeout", timeout, "14 days"))
        const record = this.#journal.known("message", name)
          ?? (yield* this.#wait(began, yield* this.#deadline("wait", name, toMs(timeout ?? timeMax)), check))
        if (record.text === timedOut) return Option.none<A>()
        const refuse = () => this.#journal.write("refused", name, "")
        return Option.some(yield* Effect.tapError(decode(name, format, record), refuse))
      }))
  }

  /** Returns the positions of a step's children. The record reserves them before they are added. */
  readonly #placeChildren = Effect.fnUntraced(function*(this: JobSteps, name: string, count: number) {
    const known = this.#journal.known("children", name)
    if (known !== undefined) return rangeOf(known)
    const { children: added, depth } = yield* this.#journal.patiently(Children.placeOf(this.#queue, this.#job.id))
    const tooDeep =
      `a flow has at most ${flowLevelsMax} levels; children without a queue run the same work as their parent`
    yield* refuseIf(count > 0 && depth + 1 >= flowLevelsMax ? tooDeep : undefined)
    const ends = this.#journal.all("children").map(rangeOf).map((range) => range.from + range.count)
    const from = Math.max(added, this.#nextChild, ...ends)
    yield* refuseIf(from + count > flowJobsMax ? `a job has at most ${flowJobsMax} children` : undefined)
    this.#nextChild = from + count
    return rangeOf(yield* this.#journal.write("children", name, JSON.stringify({ from, count })))
  })

  waitForChildren(name: string, children: ReadonlyArray<ChildJob>) {
    const queue = this.#queue
    const parent = this.#job
    const journal = this.#journal
    const ref = { queue: queue.keys.name, id: parent.id }
    return this.#call("children", name, (began) =>
      Effect.gen({ self: this }, function*() {
        const jobs = yield* Effect.catchTag(
          Children.check(queue, this.#input, parent, children),
          "Malformed",
          ({ message }) => Effect.fail(new Unrecoverable(`step ${JSON.stringify(name)}: ${message}`))
        )
        const range = yield* this.#placeChildren(name, jobs.length)
        const read = journal.patiently(Children.read(queue.store, ref, range))
        const first = yield* read
        if (typeof first !== "string") return first
        if (first === "missing") {
          const changed = `step ${JSON.stringify(name)} had ${range.count} children in an earlier attempt, and now has`
          yield* refuseIf(jobs.length === range.count ? undefined : `${changed} ${jobs.length}`)
          if (!(yield* journal.patiently(Children.add(queue, parent, jobs, range)))) return yield* journal.lost
        }
        const wait: Wait = { dueMs: timeMax, isForChildren: false }
        const check = Effect.fnUntraced(function*() {
          const all = yield* read
          if (typeof all !== "string") return all
          const failure = yield* journal.patiently(failureBelow(queue.store, ref, range))
          // The step fails, and not its job, because the step may have lost a race.
          if (parent.header.options?.onChildFailure === "fail") yield* refuseIf(failure?.message)
          wait.isForChildren = failure !== undefined
          return undefined
        })
        return yield* this.#wait(began, wait, check)
      }))
  }
}
