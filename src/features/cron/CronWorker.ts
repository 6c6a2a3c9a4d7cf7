/**
 * The worker that runs a job in one program. Each program with such a worker is a *copy*. At each
 * time of the schedule, all copies try to start the run with one transaction, and one of them
 * succeeds. No copy has a special role, so a copy that dies delays nothing.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as RcRef from "effect/RcRef"
import * as Stream from "effect/Stream"
import { briefly } from "../../layers/kv/client/ShutdownDeadline.ts"
import { KeyValueClient, type Lease, type LeaseLost, type Service } from "../../layers/kv/KeyValueClient.ts"
import * as FailureLog from "../../services/observation/FailureLog.ts"
import { isPassing, untilAnswered } from "../../services/retries/Retry.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { untilReliable } from "../coordination/Acquisition.ts"
import { type Held, hold, whileHeld } from "../coordination/HeldLock.ts"
import type { RequestError } from "../coordination/RequestError.ts"
import { Patience } from "../coordination/WaitLimit.ts"
import { CronClocks, isFuture, laterMs, ownTimeMs } from "./CronClocks.ts"
import * as Decision from "./CronDecision.ts"
import { type Claimant, claimant } from "./CronLease.ts"
import * as Records from "./CronRecords.ts"
import { isSame, Occurrences, type StoredSchedule } from "./CronSchedule.ts"
import { CronTransactions, type End, type Started } from "./CronTransactions.ts"
import { CronView } from "./CronView.ts"
import { clockMsWarn, errorCharactersMax, retryMs, stopMsMax } from "./Limits.ts"

/** The worker checks the time at least this often while it waits, because clocks can jump. */
const lookMs = 10_000

/**
 * Programs can have different schedules for one job, and only one is stored. A copy whose schedule
 * differs checks regularly whether a running program has the stored one. After this many checks in
 * a row have found none, it stores its own. The checks span a minute, so that a program that is
 * restarting, or has lost its lease, can come back.
 */
const orphanedLooksMax = 6

/** The shortest time between two warnings that runs can't start, in milliseconds. */
const warningMs = 60_000

/** The time for which a copy keeps its lease after a run, so that frequent jobs need no new one. */
const leaseIdle = "2 minutes"

export interface Options extends Decision.Policy {
  readonly name: string
  readonly schedule: StoredSchedule
  readonly ttlMs: number
  readonly graceMs: number
  readonly label: string
}

/** Marks the work as done, so that the run counts as finished even if it was interrupted. */
export type Finish = () => void

/** The work of a job. */
export type Work<E, R> = (held: Held, run: Records.Run, finish: Finish) => Effect.Effect<unknown, E, R>

type Decided = Deferred.Deferred<Decision.Decision, RequestError | LeaseLost>

const describeEnd = (endedAt: number, exit: Exit.Exit<unknown, unknown>): End => {
  if (Exit.isSuccess(exit)) return { endedAt, result: "finished" }
  const error = Cause.squash(exit.cause)
  const text = error instanceof Error ? error.message || error.name : String(error)
  return { endedAt, result: "failed", error: text.slice(0, errorCharactersMax) }
}

class Worker<E, R> {
  readonly #store: Service
  readonly #options: Options
  readonly #work: Work<E, R>
  readonly #claimants: RcRef.RcRef<Claimant, RequestError>
  readonly #runs: FiberSet.FiberSet<void>
  readonly #changes: CronTransactions
  readonly #view: CronView
  readonly #clocks = new CronClocks()
  #hasRegistered = false
  /** True while the clock of this machine is far ahead of the leader's. */
  #isAhead = false
  /** True if no more runs may begin here. */
  #isStopping = false
  readonly #stopping = Latch.makeUnsafe()
  /** Open while the stored schedule is not the one of this copy. */
  readonly #hasOtherSchedule = Latch.makeUnsafe()
  #schedule: StoredSchedule
  #occurrences: Occurrences

  constructor(
    store: Service,
    options: Options,
    work: Work<E, R>,
    claimants: RcRef.RcRef<Claimant, RequestError>,
    runs: FiberSet.FiberSet<void>,
    patience: Patience
  ) {
    this.#store = store
    this.#options = options
    this.#work = work
    this.#claimants = claimants
    this.#runs = runs
    this.#view = new CronView(options.name, patience)
    this.#changes = new CronTransactions(store, this.#view, options)
    this.#schedule = options.schedule
    this.#occurrences = new Occurrences(options.schedule)
    TestHooks.of(store).scheduled?.(options.name, this.#occurrences)
  }

  get view(): CronView {
    return this.#view
  }

  /** Begins no more runs. Returns when those in progress have ended. */
  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    this.#isStopping = true
    this.#stopping.openUnsafe()
    return FiberSet.awaitEmpty(this.#runs)
  })

  /**
   * Writes a key that says that this program runs the job, and with which schedule. Fails when the
   * key's lease is lost, so that the caller can write the key again.
   */
  readonly list = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>) {
    const { lease, nextId } = yield* RcRef.get(this.#claimants)
    const key = `${Records.programsKey(this.#options.name)}${nextId()}${Records.scheduleMark(this.#options.schedule)}`
    // Delete the key explicitly, because other jobs and locks may keep the shared lease alive.
    yield* Effect.addFinalizer(() => Effect.forkDetach(Effect.ignore(this.#store.delete(key))))
    yield* lease.whileHeld(untilAnswered(this.#store.put(key, this.#options.label, { lease })))
    return yield* lease.lost
  }, Effect.scoped)

  /**
   * Makes this copy store its schedule again when all programs with the stored one are gone, as
   * after a deployment that was rolled back. Never ends.
   */
  readonly reclaimSchedule = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>) {
    for (let looks = 0;;) {
      if (looks === 0) yield* this.#hasOtherSchedule.await
      yield* looks === 0 ? TestHooks.of(this.#store).pausePolling(lookMs) : Effect.sleep(lookMs)
      looks = (yield* this.#isOrphaned()) ? looks + 1 : 0
      if (looks < orphanedLooksMax) continue
      looks = 0
      this.#hasRegistered = false
      this.#view.changed.openUnsafe()
    }
  })

  readonly #isOrphaned = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>) {
    const { job } = this.#view
    // Unless `isListed` is set, the stored schedule may belong to a program of version 0.1.0. Those
    // don't register themselves, so it is unknown whether one still runs.
    if (job?.isListed !== true || isSame(job, this.#options.schedule)) return false
    const programs = yield* Stream.runCollect(
      this.#store.scan(Records.programsKey(this.#options.name), { keysOnly: true })
    )
    return !programs.some(({ key }) => Records.mayHave(key, job))
  }, Effect.orElseSucceed(() => false))

  /** One iteration of the worker's loop: starts the run that is due, or waits for one. */
  readonly turn = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>) {
    const { changed } = this.#view
    changed.closeUnsafe()
    if (!this.#view.isKnown) return yield* changed.await
    if (this.#view.isFromEarlierTimeline) return yield* this.#changes.proceed()
    const { situation } = this.#view
    if (situation === undefined || !(this.#hasRegistered || isSame(situation.job, this.#options.schedule))) {
      return yield* Effect.scoped(this.#register())
    }
    this.#hasRegistered = true
    let decision = this.#decide(situation, yield* ownTimeMs)
    if (decision._tag === "Start") decision = yield* this.#start()
    else if (isFuture(situation.job.doneUntil, yield* ownTimeMs)) yield* this.#setBack(situation.job)
    if (decision._tag !== "Wait") return
    const waitMs = Math.ceil(decision.ms)
    const pauseMs = Math.min(lookMs, waitMs)
    // `restMs` is the wait that remains after this pause. A test's simulated clock may skip that
    // much time at once. Allow no skip if the job has already run for times far in the future
    // (`doneUntil`), because only repeated checks detect that the clocks were set back.
    const restMs = isFuture(situation.job.doneUntil, yield* ownTimeMs) ? 0 : waitMs - pauseMs
    const pause = TestHooks.of(this.#store).pause(pauseMs, () => restMs)
    const alarm = yield* Effect.forkChild(Effect.map(pause, () => changed.openUnsafe()), { startImmediately: true })
    yield* changed.await
    alarm.interruptUnsafe()
  })

  #decide(situation: Decision.Situation, nowMs: number): Decision.Decision {
    // The copy that started last has stored its schedule, which applies to all copies.
    if (!isSame(situation.job, this.#schedule)) {
      this.#schedule = situation.job
      this.#occurrences = new Occurrences(situation.job)
      if (isSame(situation.job, this.#options.schedule)) this.#hasOtherSchedule.closeUnsafe()
      else this.#hasOtherSchedule.openUnsafe()
    }
    return Decision.decide(situation, this.#occurrences, this.#options, nowMs)
  }

  /**
   * Returns the current time by this machine's clock or by the leader's, whichever is earlier. With
   * only its own clock, a machine that is far ahead would start all runs too early.
   */
  readonly #now = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>, lease: Lease) {
    const ownMs = yield* ownTimeMs
    const leaderMs = yield* lease.leaderTimeMs
    const isAhead = ownMs - leaderMs > clockMsWarn
    if (isAhead && !this.#isAhead) {
      const seconds = Math.round((ownMs - leaderMs) / 1000)
      yield* Effect.logWarning(
        `the clock of this machine is ${seconds} s ahead of the clock of the cluster's leader, so the job ${this.#options.name} waits for the leader's; set both clocks, for example by NTP`
      )
    }
    this.#isAhead = isAhead
    return Math.min(ownMs, leaderMs)
  })

  readonly #setBack = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>, job: Records.Job) {
    const { lease } = yield* RcRef.get(this.#claimants)
    const nowMs = yield* this.#clocks.setBack(job.doneUntil, lease)
    if (nowMs !== undefined) yield* this.#changes.setBack(job, nowMs)
  }, Effect.scoped)

  readonly #register = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>) {
    const { lease } = yield* RcRef.get(this.#claimants)
    // If the job was deleted or lost with its cluster, it is created again here. Carry over the
    // time up to which it had run (`doneUntil`). Otherwise, a clock that is behind would make the
    // new job repeat runs.
    const doneUntil = Math.min(this.#view.lastDoneUntil, yield* laterMs(lease))
    yield* this.#changes.register(this.#options.schedule, Math.max(doneUntil, yield* this.#now(lease)))
  })

  /**
   * Tries to start the run that is due. Returns when it is known which copy has started it, or that
   * it is too early by the leader's clock.
   */
  readonly #start = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>) {
    const decided: Decided = Deferred.makeUnsafe()
    const safely = Effect.catchCause(this.#attempt(decided), (cause) => Deferred.failCause(decided, cause))
    yield* FiberSet.run(this.#runs, Effect.asVoid(safely))
    return yield* Deferred.await(decided).pipe(Effect.onError(() => RcRef.invalidate(this.#claimants)))
  })

  /**
   * Tries to start the due run, and reports the decision to `#start` through `decided`. If this
   * copy has started the run, it then performs it.
   */
  readonly #attempt = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>, decided: Decided) {
    const { giveUp, lease, nextId } = yield* RcRef.get(this.#claimants)
    const nowMs = yield* this.#now(lease)
    // Check that the cluster was not restored since the view was read. This read needs a quorum, so
    // it also holds back the transaction that starts the run during an outage. That transaction
    // could otherwise commit much later, after this program has exited.
    const isPresent = this.#view.expect(yield* untilAnswered(this.#store.timeline))
    if (!isPresent) return void (yield* Deferred.succeed(decided, Decision.again))
    const { situation } = this.#view
    const decision = situation === undefined ? Decision.again : this.#decide(situation, nowMs)
    if (decision._tag === "Wait") return void (yield* Deferred.succeed(decided, decision))
    const { unstarted } = this.#view
    const id = nextId()
    unstarted.add(id)
    const attempt = Effect.tapErrorTag(
      this.#changes.start(decision.run, { id, lease, nowMs }),
      "LeaseNotFound",
      () => giveUp
    )
    const reliable = untilReliable(lease, this.#options.graceMs)
    const starting = yield* Effect.forkScoped(
      lease.whileHeld(Effect.andThen(reliable, Effect.tap(attempt, () => reliable)))
    )
    const giveBack = Effect.flatMap(
      Fiber.join(starting),
      (started) => started === undefined ? Effect.void : this.#changes.giveBack(started)
    )
    const started = yield* Effect.onInterrupt(Fiber.join(starting), () => atStop(this.#store, giveBack))
    unstarted.delete(id)
    yield* Deferred.succeed(decided, decision)
    if (started === undefined) return
    yield* this.#isStopping ? giveBack : this.#view.whilePerforming(started.at, this.#perform(started, lease))
  }, Effect.scoped)

  /**
   * Runs the work, and records how it ended. A run without a recorded end counts as interrupted. So
   * unless this program is stopping, it keeps trying to record the end, even after its lease has
   * expired in an outage.
   */
  readonly #perform = Effect.fnUntraced({ self: this }, function*(this: Worker<E, R>, started: Started, lease: Lease) {
    const { graceMs, name, restarts } = this.#options
    const { at, key, token } = started
    const run = (): string => `the run of the job ${name} for ${new Date(at).toISOString()}`
    const held = yield* hold({ store: this.#store, lease, name, key, token, graceMs })
    /** The result of the work. It is `undefined` while the work runs, or if it was interrupted. */
    let result: Exit.Exit<unknown, unknown> | undefined
    const finish = () => void (result ??= Exit.void)
    const work = Effect.onExit(Effect.scoped(this.#work(held, started, finish)), (exit) => {
      if (Exit.isSuccess(exit) || !Cause.hasInterruptsOnly(exit.cause)) result = exit
      return Effect.void
    })
    let endedMs: number | undefined
    const close = Effect.flatMap(this.#now(lease), (nowMs) => {
      endedMs ??= nowMs
      return result === undefined
        ? this.#changes.interrupt(started)
        : this.#changes.end(started, describeEnd(endedMs, result))
    })
    // Retry while the store is full, because a run without a recorded end counts as interrupted.
    const recorded: Effect.Effect<void, RequestError> = Effect.catchTag(
      close,
      "DiskFull",
      () => Effect.delay(recorded, retryMs)
    )
    const stopped = Effect.andThen(this.#stopping.await, Effect.tapError(lease.lost, () => Effect.sleep(stopMsMax)))
    const report = (loss?: { readonly message: string }): Effect.Effect<void> => {
      if (result === undefined) return Effect.logWarning(`${run()} was interrupted${loss ? `: ${loss.message}` : ""}`)
      if (Exit.isSuccess(result)) return Effect.void
      return Effect.logError(...FailureLog.formatFailure(`${run()} has failed`, result.cause))
    }
    yield* whileHeld(held, Effect.exit(work)).pipe(
      Effect.matchEffect({ onFailure: report, onSuccess: () => report() }),
      Effect.andThen(Effect.raceFirst(recorded, stopped)),
      Effect.catch(({ message }) => {
        const consequence = restarts > 0 && started.starts <= restarts ? ", so another program may repeat it" : ""
        return Effect.logWarning(`${run()} has ended, but that could not be recorded${consequence}: ${message}`)
      }),
      Effect.onInterrupt(() => atStop(this.#store, recorded))
    )
  })
}

/**
 * Sends the request that records the end of a run while this program stops. Waits only briefly, and
 * ignores errors.
 */
const atStop = <E>(store: Service, request: Effect.Effect<void, E>): Effect.Effect<void> =>
  Effect.ignore(briefly(store, request))

/**
 * Runs one copy of a job. Fails only if the store refuses the job. `requested` completes when the
 * program is asked to stop. Then this copy begins no more runs, and the effect ends once its runs
 * in progress have ended.
 */
export const run = <E, R>(
  options: Options,
  work: Work<E, R>,
  requested: Effect.Effect<void>
): Effect.Effect<void, Malformed, R | KeyValueClient> =>
  Effect.scoped(Effect.gen(function*() {
    const store = yield* KeyValueClient
    const claimants = yield* RcRef.make({ acquire: claimant(store, options.ttlMs), idleTimeToLive: leaseIdle })
    // Created after `claimants`, so that closing the scope ends the runs before their lease.
    const runs = yield* FiberSet.make<void>()
    const patience = new Patience(options.name, Infinity, yield* Clock.Clock)
    const worker = new Worker(store, options, work, claimants, runs, patience)
    yield* Effect.forkScoped(worker.view.follow(store))
    yield* Effect.forkScoped(worker.reclaimSchedule())
    const listed = Effect.catch(worker.list(), () => RcRef.invalidate(claimants))
    yield* Effect.forkScoped(Effect.forever(Effect.andThen(listed, Effect.sleep(retryMs))))
    let warnedMs = -Infinity
    const recover = Effect.fnUntraced(function*(error: RequestError | LeaseLost) {
      if (error._tag === "Malformed") return yield* error
      const isPast = error._tag === "LeaseLost" || error._tag === "LeaseNotFound"
      if (isPast) return
      const { nowMs } = patience
      if (isPassing(error)) yield* patience.warn(error)
      else if (nowMs - warnedMs >= warningMs) {
        warnedMs = nowMs
        yield* Effect.logWarning(`the job ${options.name} can't start runs, and tries again: ${error.message}`)
      }
      yield* Effect.sleep(retryMs)
    })
    const turns = worker.turn().pipe(Effect.catch(recover), Effect.forever)
    yield* Effect.raceFirst(turns, requested)
    yield* worker.stop
  }))
