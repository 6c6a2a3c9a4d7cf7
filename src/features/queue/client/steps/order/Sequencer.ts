/**
 * Gives the *calls* of a job's handler (its steps, sleeps and waits) their outcomes, one at a time,
 * so that every *run* of the handler sees the same order. The outcomes that the job's history has
 * as *entries* come first, in their stored order. New ones follow in the order in which they
 * happen. The call that may go on has the *turn*. The handler runs between two turns. The steps
 * inside of a step have a sequencer of their own.
 */
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import { briefWaitMs, overlapMs, reportsMax, settleTurns } from "../../../model/Limits.ts"
import type { Entry, Gate, Timeline } from "../records/History.ts"
import type { NewRecord, StepError } from "../records/StepJournal.ts"
import { type Call, type CallState, CallStates, type NextTurn, type Turn } from "./CallStates.ts"
import { CallTimes } from "./CallTimes.ts"
import type { Course } from "./Course.ts"
import { HistoryWriter } from "./HistoryWriter.ts"
import { OpenWaits, type Wait } from "./OpenWaits.ts"
import { type Blocked, Replay } from "./Replay.ts"
import { unwatchedIn } from "./Requests.ts"
import type { Run } from "./Run.ts"
import { type Timer, Timers } from "./Timers.ts"

export type { Call } from "./CallStates.ts"

export class Sequencer {
  readonly #run: Run
  readonly #timeline: Effect.Effect<Timeline, StepError>
  readonly #course: Course
  readonly #times: CallTimes
  readonly writer: HistoryWriter
  readonly timers: Timers
  #replay: Replay | undefined

  readonly #calls = new CallStates()
  readonly #asking = this.#calls.in("Asking")
  readonly #waits: OpenWaits<Call>

  readonly #hasChanged = Latch.makeUnsafe()
  readonly isDrained = Latch.makeUnsafe(true)
  #isRunning = false
  #isClosed = false
  #needsSettling = true
  /**
   * True from the handler's start, or from an outcome, until the handler awaits something again.
   */
  #isReacting = true
  #reportsLeft = reportsMax
  /**
   * The job doesn't leave its worker before this time. After a call has ended, the waits that are
   * still open may only be the losers of a race, so the handler gets time to make its next call.
   */
  #stayUntilMs = 0
  /**
   * The time at which the last call without an entry ended (see `endsAlone`). Later entries are
   * stored with at least this time, because a replay has only these times to tell that the call
   * ended before those entries.
   */
  #aloneAtMs = 0
  #blockedSinceMs: number | undefined
  #probeCount = 0
  callCount = 0
  /**
   * `callCount` as it was when the handler last awaited something. So it leaves out calls that
   * began in the same moment in which the handler ended.
   */
  settledCount = 0

  constructor(run: Run, scope: string, timeline: Effect.Effect<Timeline, StepError>, course: Course) {
    this.#run = run
    this.#timeline = timeline
    this.#course = course
    this.#times = new CallTimes(run.clock)
    this.timers = new Timers(run.clock)
    this.writer = new HistoryWriter(run.journal, scope, course.recordsAll, this.timers)
    this.#waits = new OpenWaits(run.journal, this.#calls.in("Waiting"))
  }

  /**
   * The history that earlier runs have stored. `undefined` until `load` has read it, which is
   * before the first turn.
   */
  get timeline(): Timeline | undefined {
    return this.#replay?.timeline
  }

  get skipped(): string | undefined {
    return this.#replay?.skipped
  }

  hasBegun(id: string): boolean {
    return this.#calls.hasBegun(id)
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /**
   * Returns true if the success of a call needs no entry in the history, because no other call is
   * open and the call has a record of its own. That saves a write, and lets jobs finish in a full
   * store.
   */
  endsAlone(call: Call): boolean {
    if (this.#course.recordsAll) return false
    const replay = this.#replay
    const isAlone = call.endedBefore !== undefined && this.#calls.openCount === 1 && replay?.isOnCourse === true
      && this.writer.skip(replay, call.id)
    if (isAlone) this.#aloneAtMs = Math.max(this.#aloneAtMs, call.endedAtMs ?? 0)
    return isAlone
  }

  /** Opens a call, and waits for its first turn. Call `exit` when it has ended in any way. */
  begin(call: Call): Effect.Effect<Turn, StepError> {
    this.callCount++
    this.#replay?.begin(call.id, this.#run.clock.elapsedMs)
    this.timers.noteCall(`begin ${call.id}`)
    this.writer.begin(call.id, this.#times.begin(call.id, call.isWait, this.#isReacting))
    this.isDrained.closeUnsafe()
    this.#needsSettling = true
    if (call.isWait) this.#stayUntilMs = 0
    return this.#nextTurn((turn) => ({ _tag: "Asking", call, turn }))
  }

  /**
   * Implements an `Effect.sleep` of the handler outside of steps, as opposed to `job.sleep`. It
   * ends when its timer gets the turn.
   */
  sleep(ms: number): Effect.Effect<number> {
    return Effect.withFiber((fiber) => {
      const timer = this.timers.watch(ms, () => {
        this.#needsSettling = true
        this.#wake(fiber.context)
      })
      return this.timers.requests.except(fiber, timer)
    })
  }

  /**
   * Answers `job.patched`. The answer comes before the next outcome is handed over, so that asking
   * can't make a branch of the handler lose a race.
   */
  patched(name: string): Effect.Effect<boolean, StepError> {
    if (this.#isClosed) return Effect.interrupt
    // In a workflow, record the answer right away, because the wait for the turn below may be
    // interrupted.
    if (this.#replay !== undefined && this.#course.recordsAll) this.writer.patched(this.#replay, name)
    if (this.timeline?.patchesAtOnce.has(name)) return Effect.succeed(false)
    const call: Call = { id: `patch/${++this.#probeCount}`, isWait: true }
    const answer = Effect.suspend(() => {
      this.#needsSettling = true
      const turn = this.#nextTurn((turn) => ({ _tag: "Probing", call, turn }))
      return Effect.map(turn, () => this.#replay !== undefined && this.writer.patched(this.#replay, name))
    })
    return Effect.onExit(answer, (exit) => Effect.sync(() => this.exit(call, Exit.isFailure(exit))))
  }

  /** Gives up the turn while the work of a step runs, and waits for the turn of its outcome. */
  work<A, E, R>(call: Call, work: Effect.Effect<A, E, R>): Effect.Effect<Exit.Exit<A, E>, StepError, R> {
    this.#calls.set({ _tag: "Working", call })
    this.#hasChanged.openUnsafe()
    return Effect.flatMap(Effect.exit(work), (exit) => {
      const atMs = this.#run.clock.elapsedMs
      return Effect.as(this.#nextTurn((turn) => ({ _tag: "Finished", call, turn, atMs })), exit)
    })
  }

  /** Gives up the turn until the wait has ended, and all earlier outcomes are handed over. */
  wait(call: Call, wait: Wait): Effect.Effect<unknown, StepError> {
    if (this.#isClosed) return Effect.interrupt
    if (!call.isWait && this.#calls.openCount === 1) this.#stayUntilMs = 0
    return this.#nextTurn((turn) => ({ _tag: "Waiting", call, turn, wait }))
  }

  /** Stores the outcome of a call as the next entry of the history. */
  commit({ endedAtMs, id }: Call, outcome: NewRecord): Effect.Effect<void, StepError> {
    return this.#replay === undefined
      ? Effect.die("a call has an outcome before its first turn")
      : this.writer.append(this.#replay, id, { ...outcome, atMs: endedAtMs && Math.max(endedAtMs, this.#aloneAtMs) })
  }

  exit(call: Call, isInterrupted: boolean): void {
    if (!call.id.startsWith("patch/")) this.#tellTimers(call, isInterrupted)
    this.#calls.set({ _tag: "Gone", call })
    this.#blockedSinceMs = undefined
    if (!isInterrupted) {
      this.writer.end(call.id)
      this.#isReacting = true
      this.#reportsLeft = reportsMax
    }
    this.#needsSettling = true
    this.#times.exit(call.id, !this.#isReacting)
    if (this.#calls.openCount === 0) this.isDrained.openUnsafe()
    else this.#stayUntilMs = this.#run.clock.elapsedMs + overlapMs
    this.#hasChanged.openUnsafe()
  }

  #tellTimers({ id }: Call, isInterrupted: boolean): void {
    this.timers.noteEnd(id, isInterrupted)
    if (!this.timers.hasFired) return
    if (this.#asking.has(id)) this.#replay?.drop(id)
    this.timers.noteDropped(id)
    this.writer.droppedAfterMs = this.#times.runMs
  }

  /**
   * Interrupts the waits, because the handler has ended. Steps that have begun go on. If the
   * handler has failed, a workflow starts no further step, because an operator can retry a failed
   * step only if no other step has begun after the failure.
   */
  close(hasFailed: boolean = false): void {
    this.#isClosed = true
    this.timers.close()
    if (hasFailed && this.#course.recordsAll) {
      this.writer.withdraw()
      for (const { call } of this.#asking.values()) this.#resume(call, Effect.interrupt)
    }
    const waiting = this.#calls.open.filter(({ _tag, call }) => call.isWait || _tag === "Waiting")
    for (const { call } of waiting) this.#resume(call, Effect.interrupt)
    this.#hasChanged.openUnsafe()
  }

  #nextTurn(stateWith: (turn: NextTurn) => CallState): Effect.Effect<Turn, StepError> {
    const turn = Deferred.makeUnsafe<Turn, StepError>()
    this.#calls.set(stateWith(turn))
    return Effect.withFiber(({ context }) => {
      this.#wake(context)
      return Deferred.await(turn)
    })
  }

  #wake(context: Context.Context<never>): void {
    this.#hasChanged.openUnsafe()
    if (this.#isRunning) return
    this.#isRunning = true
    // Run the loop in its own fiber, because it serves all calls and must survive the interruption
    // of the one that started it.
    const fork = Effect.runForkWith(unwatchedIn(context))
    fork(Effect.onError(this.#loop(), (cause) => this.#fail(Exit.failCause(cause))))
  }

  /** Waits for a change, but no longer than until `dueMs` on this machine's clock. */
  #until(dueMs: number): Effect.Effect<unknown> {
    if (dueMs === Infinity) return this.#hasChanged.await
    return Effect.timeoutOption(this.#hasChanged.await, Math.max(1, dueMs - this.#run.clock.elapsedMs))
  }

  #fire(timer: Timer, isNew: boolean): Effect.Effect<void> {
    if (isNew && this.timers.awaitsRequest(timer, this.#run.limitAtMs)) {
      return Effect.asVoid(this.#until(this.#run.clock.elapsedMs + overlapMs))
    }
    this.#needsSettling = true
    this.#isReacting = false
    return Effect.sync(() => this.timers.fire(timer, isNew))
  }

  /** Fires a timer if it is due. Otherwise waits for it, at most until `limitMs`. */
  #await(timer: Timer | undefined, isNew: boolean, limitMs: number = Infinity): Effect.Effect<unknown> {
    const dueMs = this.timers.dueMs(timer)
    const isDue = timer !== undefined && dueMs <= this.#run.clock.elapsedMs
    return isDue ? this.#fire(timer, isNew) : this.#until(Math.min(dueMs, limitMs))
  }

  #fail(failure: Effect.Effect<never, StepError>): Effect.Effect<void> {
    this.#isRunning = false
    this.timers.close()
    // `#isRunning` must be false before the calls are resumed, because the handler can then begin
    // further calls at once, and those must start a new loop.
    for (const { call } of this.#calls.open) this.#resume(call, failure)
    return Effect.void
  }

  #resume(call: Call, turn: Effect.Effect<Turn, StepError>): void {
    const state = this.#calls.get(call.id)
    if (state === undefined || !("turn" in state)) return
    this.#calls.set({ _tag: "Active", call })
    Deferred.doneUnsafe(state.turn, turn)
  }

  readonly load = Effect.fnUntraced(function*(this: Sequencer) {
    const loading = this.#timeline
    const timeline = yield* loading
    if (this.#course.recordsAll) yield* this.timers.load(timeline)
    return this.#replay = new Replay(timeline, this.#calls, this.#run.clock.elapsedMs)
  })

  readonly #loop = Effect.fnUntraced(function*(this: Sequencer) {
    const replay = this.#replay ?? (yield* this.load())
    while (this.#calls.openCount + this.timers.size > 0) {
      this.#hasChanged.closeUnsafe()
      yield* this.#advance(replay)
    }
    this.#isRunning = false
  })

  #advance(replay: Replay): Effect.Effect<unknown, StepError> {
    if (this.#calls.in("Active").size > 0) return this.timers.pausedFor(this.#hasChanged.await)
    if (this.#needsSettling) return this.#settle()
    if (this.#calls.in("Working").size === this.#calls.openCount + this.timers.size) return this.#hasChanged.await
    const next = this.#course.next(replay)
    const paced = next._tag === "Blocked" ? undefined : replay.pacing.unblock(this.#run.clock.elapsedMs)
    if (paced !== undefined) return Effect.flatMap(this.writer.notePace(paced), () => this.#run.runAgain())
    const starting = next._tag === "Live" ? replay.asking.filter(({ id }) => next.only?.includes(id) ?? true) : []
    const mayStart = starting.length > 0
    // Wait for the handler's pending `job.log` lines and progress reports first. Storing a line
    // takes time in the first run, but none in a replay, which skips the line. That difference must
    // not change which branch wins a race, or let a step that lost a race in an earlier run start
    // again.
    const mayBeLoser = (id: string): boolean => replay.timeline.begunAt.has(id)
    const needsReports = this.#reportsLeft > 0 && (!mayStart || [...this.#asking.keys()].some(mayBeLoser))
    const reports = needsReports ? this.#run.reports : undefined
    if (reports !== undefined) {
      this.#reportsLeft--
      this.#needsSettling = true
      return reports
    }
    const [probing] = this.#calls.in("Probing").values()
    if (probing !== undefined) return this.#start([probing.call])
    const gate = next._tag === "Live" ? replay.timeline.tail : next._tag === "Entry" ? next.entry.gate : next.gate
    const fired = this.timers.firedBefore(gate)
    // In the history, this timer interrupted calls that had begun before it fired. In this run,
    // slow code outside of steps may delay those calls, so fire the timer only once they have
    // begun.
    const after = fired && next._tag === "Blocked" ? replay.timeline.timers.get(fired.name)?.after : undefined
    const isEarly = after !== undefined && gate.dropped.some((id) => after.has(id) && !this.hasBegun(id))
    if (fired !== undefined && !isEarly) return this.#fire(fired, false)
    if (next._tag === "Live") return this.#goOn(replay, starting)
    if (next._tag === "Blocked") return this.#whileBlocked(replay, next)
    const { entry } = next
    if (replay.pacing.dueMs(entry) > this.#run.clock.elapsedMs) return this.#until(replay.pacing.dueMs(entry))
    if (this.#asking.size === 1) return this.#give(replay, entry)
    const implied = this.#giveImplied(replay, entry.gate, entry.gate.begun)
    return Effect.flatMap(implied, (isGiven) => isGiven ? Effect.void : this.#give(replay, entry))
  }

  /**
   * Advances the run once the replay is over: starts the new calls, or gives the turn to a call or
   * timer that has ended. A finished step comes before a timer that is due.
   */
  #goOn(replay: Replay, starting: ReadonlyArray<Call>): Effect.Effect<unknown, StepError> {
    this.timers.endReplay()
    if (starting.some(({ isWait }) => isWait) || (starting.length > 0 && !this.timers.isOverdue)) {
      // Only steps need a note in the history that they have begun, because a wait writes a record
      // of its own when it begins.
      const needsNote = (id: string): boolean => this.#course.recordsAll && this.#asking.get(id)?.call.isWait === false
      const noting = this.writer.noteCalls(replay, needsNote)
      return noting === undefined ? this.#start(starting) : this.timers.pausedFor(noting)
    }
    if (this.#calls.in("Waiting").size > 0) return this.#endFirst(replay)
    const [finished] = this.#calls.in("Finished").values()
    return finished === undefined ? this.#await(this.timers.first(), true) : this.#start([finished.call])
  }

  readonly #settle = Effect.fnUntraced(function*(this: Sequencer) {
    const hasRivals = this.#calls.openCount > 1 || this.timers.hasFired || this.timers.size > 0
    const turns = hasRivals || this.#stayUntilMs > this.#run.clock.elapsedMs ? settleTurns : 1
    for (let turn = 0; turn < turns; turn++) yield* this.#run.settle
    this.#needsSettling = false
    this.#isReacting = false
    if (!this.#isClosed) this.settledCount = this.callCount
  })

  #start(calls: ReadonlyArray<Call>): Effect.Effect<void> {
    for (const call of calls) this.#resume(call, Exit.succeed("New"))
    return Effect.void
  }

  #give(replay: Replay, entry: Entry): Effect.Effect<void> {
    const call = this.#asking.get(entry.call)?.call
    replay.give(entry)
    if (call !== undefined) this.#resume(call, Exit.succeed(entry))
    return Effect.void
  }

  /**
   * Looks among `ids` for a call that has no entry, but whose own records show that it succeeded
   * before `gate` (see `endsAlone`). Gives it the turn, and returns true if there is one.
   */
  readonly #giveImplied = Effect.fnUntraced(
    function*(this: Sequencer, { timeline }: Replay, gate: Gate, ids: Iterable<string>) {
      for (const id of ids) {
        const call = this.#asking.get(id)?.call
        if (call?.endedBefore === undefined || timeline.entryOf.has(id) || timeline.noted.has(id)) continue
        if (!(yield* call.endedBefore(gate, id))) continue
        this.#resume(call, Exit.succeed("Implied"))
        return true
      }
      return false
    }
  )

  /**
   * Handles a replay that is blocked because the handler has not made a recorded call. Waits for
   * that call for `Course.patienceMs`, and then calls `Course.giveUp`.
   */
  readonly #whileBlocked = Effect.fnUntraced(function*(this: Sequencer, replay: Replay, blocked: Blocked) {
    if (yield* this.#giveImplied(replay, blocked.gate, this.#asking.keys())) return
    if (this.#isClosed && this.#asking.size > 0) {
      for (const call of replay.asking) this.#resume(call, Effect.interrupt)
      return
    }
    const nowMs = this.#run.clock.elapsedMs
    if (this.#calls.openCount === 0) return yield* Effect.asVoid(this.#await(this.timers.first("Unknown"), false))
    if (this.#course.recordsAll) replay.pacing.block(blocked.gate, nowMs)
    const sinceMs = this.#blockedSinceMs ??= nowMs
    const leftMs = sinceMs + this.#course.patienceMs(replay, blocked, sinceMs) - nowMs
    if (leftMs > 0) return yield* Effect.asVoid(this.#await(this.timers.first("Unknown"), false, nowMs + leftMs))
    const entry = yield* this.#course.giveUp(replay, blocked)
    this.#blockedSinceMs = undefined
    if (entry !== undefined) yield* this.#give(replay, entry)
  })

  /**
   * Gives the turn to the step, wait or timer that has ended first. If none has ended and all calls
   * are waiting, the job may leave its worker.
   */
  readonly #endFirst = Effect.fnUntraced(function*(this: Sequencer, replay: Replay) {
    const { clock, limitAtMs } = this.#run
    const nowMs = yield* clock.nowMs
    const offsetMs = nowMs - clock.elapsedMs
    const [finishedBefore] = this.#calls.in("Finished").values()
    const ended = yield* this.#waits.first(nowMs)
    const [finished] = this.#calls.in("Finished").values()
    if (this.#needsSettling || finished !== finishedBefore) return
    const step = finished && { call: finished.call, atMs: offsetMs + finished.atMs }
    const first = ended !== undefined && ended.atMs <= (step?.atMs ?? Infinity) ? ended : step
    const timer = step === undefined ? this.timers.first() : undefined
    const timerMs = offsetMs + this.timers.dueMs(timer)
    if (timer !== undefined && timerMs <= Math.min(nowMs, first?.atMs ?? Infinity)) {
      return yield* this.#fire(timer, true)
    }
    if (first !== undefined) {
      first.call.endedAtMs = first.atMs
      return this.#resume(first.call, Exit.succeed("New"))
    }
    const waits = this.#waits.all
    const leftMs = Math.min(timerMs, ...waits.map(({ dueMs }) => dueMs)) - offsetMs - clock.elapsedMs
    const isIdle = waits.length === this.#calls.openCount && clock.elapsedMs >= this.#stayUntilMs
    const wakes = this.writer.hasAppended ? [] : replay.timeline.wakes
    // Don't leave if a wait is about to end, because the servers would wake the job at once.
    if (isIdle && leftMs > briefWaitMs && !this.timers.keepsJob(wakes, limitAtMs)) {
      const all = [...waits, ...this.timers.asWaits(wakes, offsetMs)]
      if (this.timers.hasNews) return yield* this.writer.noteCalls(replay, () => false) ?? Effect.void
      if (yield* this.#run.leave(all)) return
    }
    yield* Effect.timeoutOption(this.#hasChanged.await, Math.max(1, Math.min(leftMs, overlapMs)))
  })
}
