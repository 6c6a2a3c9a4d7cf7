/**
 * Stores the progress and the log lines that a handler reports during one *run*, which is one
 * execution of the handler. After a job has left its worker to wait, a new run executes the handler
 * from the start.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Json from "../../../../layers/kv/client/Json.ts"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type { WriteError } from "../../../../layers/kv/KeyValueClient.ts"
import { unwatched } from "../../../../services/time/WatchedClock.ts"
import { encodeHeader } from "../../model/QueueRecords.ts"
import type { HeldJob } from "../HeldJobs.ts"
import { isFull, type RequestError, run } from "../QueueClient.ts"
import { Within } from "../steps/calls/CallScope.ts"
import type { JobSteps } from "../steps/calls/JobSteps.ts"
import * as Logs from "./JobLogs.ts"
import type { QueueWorker } from "./QueueWorker.ts"

/**
 * The most log lines that a run remembers before its first step. A job with steps stores hashes of
 * its lines, so that later runs don't repeat them. Most jobs have no steps, so a run keeps its
 * early lines as text, and hashes them only at its first step.
 */
const earlyLinesMax = 100

export class Reports {
  readonly #worker: QueueWorker
  readonly #job: HeldJob
  readonly #beginSteps: () => JobSteps
  #steps: JobSteps | undefined
  #writer: Logs.Writer | undefined
  #earlyLines: Array<string> | undefined
  /**
   * One latch for each log line or progress report that the handler has made outside of steps, and
   * that is still being stored.
   */
  #pending: Set<Latch.Latch> | undefined

  constructor(worker: QueueWorker, job: HeldJob, beginSteps: () => JobSteps) {
    this.#worker = worker
    this.#job = job
    this.#beginSteps = beginSteps
  }

  attach(steps: JobSteps): void {
    this.#steps = steps
    for (const line of this.#earlyLines ?? []) steps.journal.lines.add(line)
  }

  /**
   * Waits until the log lines and progress reports made outside of steps are stored. `undefined` if
   * there are none to wait for.
   */
  get pending(): Effect.Effect<void> | undefined {
    if (this.#pending === undefined || this.#pending.size === 0) return undefined
    return Effect.forEach([...this.#pending], (latch) => latch.await, { discard: true })
  }

  /**
   * Waits until all lines so far are stored. Lines that arrive after the attempt's end are lost.
   */
  get stored(): Effect.Effect<void> | undefined {
    const pending = this.#steps && this.pending
    return pending ? Effect.flatMap(pending, () => this.#writer?.stored ?? Effect.void) : this.#writer?.stored
  }

  /**
   * Sends progress or a log line. If the store is full, the report is dropped, so that the job can
   * finish, which may make room. In a workflow, any other error is also logged instead of being
   * passed to the handler. A replay would not get the same error, and so would take another path
   * through the handler.
   */
  #send<E extends RequestError>(report: (isInStep: boolean) => Effect.Effect<unknown, E>): Effect.Effect<void, E> {
    const tracked = Effect.withFiber((fiber) => {
      if (fiber.getRef(Within) !== undefined) return report(true)
      const pending = this.#pending ??= new Set()
      const latch = Latch.makeUnsafe()
      const end = Effect.sync(() => void (pending.delete(latch) && latch.openUnsafe()))
      return Effect.acquireUseRelease(
        Effect.sync(() => pending.add(latch)),
        () => report(false),
        // Keep the report pending until the handler has resumed and awaits something again. The
        // handler resumes only after this effect has ended. It must get to make its next call
        // before the outcome of any other call is stored.
        () => this.#steps === undefined ? end : Effect.forkDetach(Effect.andThen(this.#steps.settle, end))
      )
    })
    const dropped = (error: RequestError) => this.#worker.warnOfRoom("progress and logs are dropped", error)
    const sent = Effect.asVoid(Effect.catchIf(tracked, isFull, dropped))
    if (!this.#worker.rules.hidesOwnErrors) return sent
    return Effect.catch(
      unwatched(sent),
      ({ _tag, message }) =>
        this.#worker.steps.warnOnce(`drops its progress or a line of its log: ${_tag === "Malformed" ? message : _tag}`)
    )
  }

  progress(isHeld: Txn.Condition, value: unknown): Effect.Effect<void, WriteError> {
    const { keys, store } = this.#worker.queue
    const { header, id, timeMs, worker } = this.#job
    const put = () => Txn.put(keys.runningAt(worker, id), encodeHeader(header, timeMs, value))
    return this.#send(() =>
      Effect.flatMap(
        Effect.mapError(Effect.fromResult(Json.toText(value)), malformed),
        () => run(store, Txn.if(isHeld).then(put()))
      )
    )
  }

  /**
   * Logs a line. Code outside of steps runs again after each wait, so a line from such code is
   * dropped if an earlier run has already logged it.
   */
  log(text: string): Effect.Effect<void, RequestError> {
    const write = Effect.uninterruptibleMask((wait) =>
      (this.#writer ??= new Logs.Writer(this.#worker.queue, this.#job)).add(text, wait)
    )
    return this.#send((isInStep) => {
      if (isInStep || typeof text !== "string") return write
      const steps = this.#job.header.options?.hasWaited === true ? this.#beginSteps() : this.#steps
      if (steps === undefined) {
        const early = this.#earlyLines ??= []
        if (early.length < earlyLinesMax) early.push(text)
        return write
      }
      const needsHistory = this.#job.header.options?.hasWaited === true || steps.root.sequencer.callCount > 0
      const loaded = needsHistory ? Effect.ignore(steps.journal.load) : Effect.void
      return Effect.flatMap(loaded, () => steps.journal.lines.add(text) ? write : steps.settle)
    })
  }
}
