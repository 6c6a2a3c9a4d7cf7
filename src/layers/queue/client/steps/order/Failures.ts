/**
 * The failures of one timeline that a run has given to the work. A failure stays in the history,
 * unless the work fails with it or right after it. It is then reopened, and its step runs again.
 */
import * as Array from "effect/Array"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { parsePath, pathOf } from "../../../model/StepRecords.ts"
import { RetryLater } from "../../JobErrors.ts"
import { ErrorCopy } from "../records/ErrorCopy.ts"
import { attemptsPath, type Entry, type Failure, failureIn, reopenedRecords } from "../records/History.ts"
import type { StepError, StepJournal } from "../records/StepJournal.ts"
import * as StoredErrors from "../records/StoredErrors.ts"
import type { WorkerSteps } from "../records/WorkerSteps.ts"
import type { Call, Sequencer } from "./Sequencer.ts"

interface Given {
  readonly path: string
  readonly failure: Failure
  readonly error: unknown
  /** The number of calls that had begun when the work got it. */
  readonly callCount: number
  /** Its position in the timeline, if an earlier run has stored it. */
  readonly position?: number
  readonly copy?: ErrorCopy
}

/** Programs that know neither `attempts` nor `errors` may rely on getting the original error. */
const mayBeMisread = ({ copy, failure }: Given): boolean =>
  copy !== undefined && copy.missed.size > 0 && !copy.isListed && failure.isLast !== true

/** One transaction reopens so many failures. */
const batchSize = 16

export class Failures {
  readonly #journal: StepJournal
  readonly #sequencer: Sequencer
  readonly #worker: WorkerSteps
  readonly #scope: string | undefined
  readonly #given: Array<Given> = []
  /** The replayed failures after which the work has not yet made a call that earlier runs made. */
  readonly #unconfirmed = new Set<Given>()

  constructor(journal: StepJournal, sequencer: Sequencer, worker: WorkerSteps, scope: string) {
    this.#journal = journal
    this.#sequencer = sequencer
    this.#worker = worker
    this.#scope = scope === "" ? undefined : scope
  }

  /** Stores a failure, and then fails with its original cause. */
  store<E>(call: Call, cause: Cause.Cause<E>, more: Partial<Failure> = {}): Effect.Effect<never, E | StepError> {
    const reopened = this.#journal.known(pathOf("retried", parsePath(call.id).name))
    // Each run of this work needs the original error, so the step has to run in each.
    if (more.isLast !== true && reopened !== undefined && failureIn(reopened).isMisread) return Effect.failCause(cause)
    const failure: Failure = {
      call: call.id,
      scope: this.#scope,
      attempt: this.#journal.attempt,
      error: StoredErrors.store(cause, this.#worker.errors),
      ...more
    }
    const path = this.#journal.newPath("failed")
    const given = { path, failure, error: Cause.squash(cause), callCount: this.#sequencer.callCount }
    // An interrupted write may succeed, so the end of the attempt must know of it.
    this.#given.push(given)
    return Effect.flatMap(this.#sequencer.commit(call, { path, text: JSON.stringify(failure) }), () => {
      given.callCount = this.#sequencer.callCount
      return Effect.failCause(cause)
    })
  }

  /** Fails with a stored error, which has the type of the original one. */
  replay({ path, position }: Entry, failure: Failure): Effect.Effect<never> {
    const copy = new ErrorCopy(failure.error, this.#worker.errors)
    const { callCount } = this.#sequencer
    const given: Given = { path, failure, error: Cause.squash(copy.cause), callCount, position, copy }
    this.#given.push(given)
    if (this.#isFollowed(given)) this.#unconfirmed.add(given)
    return Effect.failCause(copy.cause as Cause.Cause<never>)
  }

  /** The parts of stored errors that the work has missed. */
  get missed(): ReadonlyArray<string> {
    return this.#given.flatMap(({ copy }) => [...copy?.missed ?? []])
  }

  noteCall(id: string): void {
    for (const given of this.#unconfirmed) {
      const { timeline } = this.#sequencer
      const begunAt = timeline?.begunAt.get(id) ?? timeline?.reopenedAt.get(id) ??
        (this.#journal.known(id) ? Infinity : 0)
      if (begunAt > (given.position ?? 0)) this.#unconfirmed.delete(given)
    }
  }

  /** Notes the errors that the work throws, although an earlier run has gone on after them. */
  noteThrown(cause: Cause.Cause<unknown>): void {
    for (const given of this.#thrownBy(cause)) if (this.#unconfirmed.has(given)) given.copy?.suspectClass()
  }

  #isFollowed({ callCount, position = Infinity }: Given): boolean {
    return this.#sequencer.settledCount > callCount || (this.#sequencer.timeline?.lastBegunAt ?? 0) > position
  }

  /** Several steps can fail with one value, such as a text. The latest of them has thrown it. */
  #thrownBy(cause: Cause.Cause<unknown>): ReadonlyArray<Given> {
    if (this.#given.length === 0) return []
    // An earlier run has compensated for this error, and only a gap in its copy causes the throw.
    const isMistaken = (given: Given): boolean =>
      given.copy?.isListed === true && given.copy.missed.size > 0 && this.#unconfirmed.has(given)
    const latest = new Map(this.#given.map((given) => [given.error, given]))
    return [...StoredErrors.thrownBy(cause)].flatMap((error) => latest.get(error) ?? []).filter((given) =>
      !isMistaken(given)
    )
  }

  get mayBeMisread(): boolean {
    return this.#given.some(mayBeMisread)
  }

  isFromStep(cause: Cause.Cause<unknown>): boolean {
    return this.#thrownBy(cause).length > 0
  }

  /** Returns true if the work throws only errors of earlier attempts. */
  isStale(cause: Cause.Cause<unknown>): boolean {
    const thrown = this.#thrownBy(cause)
    return thrown.length > 0 &&
      thrown.every(({ failure }) => !failure.isLast && failure.attempt !== this.#journal.attempt)
  }

  /** The names of the steps whose errors this run has got from the history. */
  get replayed(): ReadonlyArray<string> {
    return this.#given.flatMap(({ failure, position }) => position === undefined ? [] : parsePath(failure.call).name)
  }

  /** Returns true if the work throws the error of a step that has used up its own attempts. */
  isExhausted(cause: Cause.Cause<unknown>): boolean {
    return this.#thrownBy(cause).some(({ failure }) => failure.isLast)
  }

  /**
   * Reopens the failures whose stored errors have led the work off its history, for example past an
   * `instanceof`. Returns the names of their steps.
   */
  reopenMisread(cause?: Cause.Cause<unknown>): Effect.Effect<ReadonlyArray<string>, StepError> {
    const isRepetition = cause !== undefined && !this.#sequencer.writer.hasAppended
    const thrown = isRepetition ? this.#thrownBy(cause) : []
    const misread = [...new Set([...this.#unconfirmed, ...thrown])].filter(mayBeMisread)
    return Effect.as(this.#reopen(misread, true), misread.map(({ failure }) => parsePath(failure.call).name))
  }

  /**
   * Reopens failures after the work has thrown. With `isForGood`, only an operator lets the job run
   * again. The work has never awaited the errors in `ignored`.
   */
  reopen(cause: Cause.Cause<unknown>, isForGood: boolean, ignored: ReadonlySet<unknown>) {
    const thrown = new Set(this.#thrownBy(cause))
    const hasNewAttempts = isForGood || Cause.squash(cause) instanceof RetryLater
    const isReopened = (given: Given): boolean => {
      const isUnused = !this.#isFollowed(given) || (given.position === undefined && ignored.has(given.error))
      return given.failure.isLast === true ? hasNewAttempts && isUnused : isUnused || thrown.has(given)
    }
    // A loop that retries one name gets all its rounds again. The first round is reopened last.
    const reopened = new Set(this.#given.filter(isReopened))
    const names = new Set([...reopened].map(({ failure }) => parsePath(failure.call).name))
    const isEarlierRound = ({ failure: { call, isLast, refused } }: Given): boolean =>
      isLast !== true && refused === undefined && names.has(parsePath(call).name)
    return this.#reopen(
      this.#given.filter((given) => reopened.has(given) || isEarlierRound(given)).toReversed(),
      undefined
    )
  }

  /** Deletes the records, so that a job can fail any number of times without growing. */
  #reopen(all: ReadonlyArray<Given>, isMisread: true | undefined): Effect.Effect<void, StepError> {
    const reopenSome = (some: ReadonlyArray<Given>): Effect.Effect<void, StepError> => {
      const put = reopenedRecords(some.map(({ failure }) => ({ ...failure, isMisread })))
      const attempts = some.flatMap(({ failure }) => failure.isLast === true ? [attemptsPath(failure.call)] : [])
      return this.#journal.replace([...some.map(({ path }) => path), ...attempts], put)
    }
    return Effect.forEach(Array.chunksOf(all, batchSize), reopenSome, { discard: true })
  }
}
