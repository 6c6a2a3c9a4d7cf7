/**
 * Gives the calls of a job's work their outcomes, one at a time: first the stored ones in their
 * order, and then new ones in the order in which they have happened. The work runs in between.
 * The steps inside of a step have a sequencer of their own.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import { briefWaitMs, overlapMs } from "../../../model/Limits.ts"
import type { LeaderClock } from "../../LeaderClock.ts"
import type { Entry, Gate, Timeline } from "../records/History.ts"
import type { NewRecord, StepError, StepJournal } from "../records/StepJournal.ts"
import type { RunRules } from "../RunRules.ts"
import { HistoryWriter } from "./HistoryWriter.ts"
import { OpenWaits, type Wait } from "./OpenWaits.ts"
import { Patience } from "./Patience.ts"
import { Replay } from "./Replay.ts"

/** The first turn of a call. `Implied`: it has succeeded alone, and so has needed no entry. */
export type Turn = Entry | "Implied" | "New"

export interface Call {
  readonly id: string
  readonly isWait: boolean
  /** Returns true if the call's own records show that it had succeeded before a gate. */
  readonly endedBefore?: ((gate: Gate, id: string) => Effect.Effect<boolean, StepError>) | undefined
  /** The time of its outcome by the leader's clock, if it has competed with waits. */
  endedAtMs?: number
}

/** The run of a job, as its sequencers see it. */
export interface Run {
  readonly rules: RunRules
  readonly journal: StepJournal
  readonly clock: LeaderClock
  /** The time of this machine at which the run reaches its time limit. */
  readonly limitAtMs: number
  /** Lets the work go on until it awaits something. */
  readonly settle: Effect.Effect<void>
  /** Waits for the logs and progress that the work may await, or is nothing without any. */
  readonly reports: Effect.Effect<void> | undefined
  /** Lets the job leave its worker, unless it must stay. Returns true to be asked again at once. */
  readonly leave: (waits: ReadonlyArray<Wait>) => Effect.Effect<boolean, StepError>
}

/** The work has left the stored order. With `hasNewCall`, it makes a call that no run has made. */
export type OnJump = (missing: string | undefined, hasNewCall: boolean) => Effect.Effect<void, StepError>

/** Fibers beside each other can need so many turns to decide a race. */
const settleTurns = 3

/** An outcome waits for so many reports in a row, because a loop can report for ever. */
const reportsMax = 16

export class Sequencer {
  readonly #run: Run
  readonly #timeline: Effect.Effect<Timeline, StepError>
  readonly #onJump: OnJump
  readonly #patience: Patience
  readonly writer: HistoryWriter
  #replay: Replay | undefined

  readonly #begun = new Set<string>()
  readonly #gone = new Set<string>()
  /** An open call is in one of the next four collections, or runs the work of its step. */
  readonly #open = new Set<Call>()
  readonly #asking = new Map<string, Call>()
  /** The calls that have the turn. No other call gets one meanwhile. */
  readonly #busy = new Set<Call>()
  /** The steps whose work has ended, with the time of this machine. */
  readonly #finished = new Map<Call, number>()
  readonly #waits: OpenWaits<Call>
  readonly #turns = new Map<Call, Deferred.Deferred<Turn, StepError>>()

  readonly #hasChanged = Latch.makeUnsafe()
  readonly isDrained = Latch.makeUnsafe(true)
  #isRunning = false
  #isClosed = false
  #needsSettling = true
  /** True while the work reacts to its start or to an outcome. */
  #isReacting = true
  #reportsLeft = reportsMax
  /** A wait may be the loser of a race, so the work gets until this time for its next call. */
  #stayUntilMs = 0
  /** The end of the last call without an entry. The times of later entries prove that end. */
  #aloneAtMs = 0
  /** The number of calls that have begun, without those in the moment in which the work ended. */
  settledCount = 0

  constructor(run: Run, scope: string, timeline: Effect.Effect<Timeline, StepError>, onJump: OnJump) {
    this.#run = run
    this.#timeline = timeline
    this.#onJump = onJump
    this.#patience = new Patience(run.clock, run.limitAtMs)
    this.writer = new HistoryWriter(run.journal, scope)
    this.#waits = new OpenWaits(run.journal)
  }

  /** The history before this run. It is known from the first turn on. */
  get timeline(): Timeline | undefined {
    return this.#replay?.timeline
  }

  get callCount(): number {
    return this.#begun.size
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /**
   * Returns true if the success of a call needs no entry, because it has no rival and a record of
   * its own. That saves a write, and lets jobs finish in a full store.
   */
  endsAlone(call: Call): boolean {
    const replay = this.#replay
    const isAlone = call.endedBefore !== undefined && this.#open.size === 1 && replay?.isOnCourse === true
      && this.writer.skip(replay, call.id)
    if (isAlone) this.#aloneAtMs = Math.max(this.#aloneAtMs, call.endedAtMs ?? 0)
    return isAlone
  }

  /** Opens a call, and waits for its first turn. Call `exit` when it has ended in any way. */
  begin(call: Call): Effect.Effect<Turn, StepError> {
    this.#begun.add(call.id)
    this.#open.add(call)
    this.#asking.set(call.id, call)
    this.writer.begin(call.id, this.#patience.begin(call.id, call.isWait, this.#isReacting))
    this.isDrained.closeUnsafe()
    this.#needsSettling = true
    if (call.isWait) this.#stayUntilMs = 0
    return this.#nextTurn(call)
  }

  /** Gives up the turn while the work of a step runs, and waits for the turn of its outcome. */
  work<A, E, R>(call: Call, work: Effect.Effect<A, E, R>): Effect.Effect<Exit.Exit<A, E>, StepError, R> {
    this.#busy.delete(call)
    this.#hasChanged.openUnsafe()
    return Effect.flatMap(Effect.exit(work), (exit) => {
      this.#finished.set(call, this.#run.clock.elapsedMs)
      return Effect.as(this.#nextTurn(call), exit)
    })
  }

  /** Gives up the turn until the wait has ended, and all earlier outcomes are handed over. */
  wait(call: Call, wait: Wait): Effect.Effect<unknown, StepError> {
    if (this.#isClosed) return Effect.interrupt
    this.#busy.delete(call)
    this.#waits.all.set(call, wait)
    if (!call.isWait && this.#open.size === 1) this.#stayUntilMs = 0
    return this.#nextTurn(call)
  }

  /** Stores the outcome of a call as the next entry. */
  commit({ endedAtMs, id }: Call, outcome: NewRecord): Effect.Effect<void, StepError> {
    return this.#replay === undefined
      ? Effect.die("a call has an outcome before its first turn")
      : this.writer.append(this.#replay, id, { ...outcome, atMs: endedAtMs && Math.max(endedAtMs, this.#aloneAtMs) })
  }

  exit(call: Call, isInterrupted: boolean): void {
    this.#withdraw(call)
    this.#busy.delete(call)
    this.#open.delete(call)
    this.#gone.add(call.id)
    if (!isInterrupted) {
      this.writer.end(call.id)
      this.#isReacting = true
      this.#reportsLeft = reportsMax
    }
    this.#needsSettling = true
    this.#patience.exit(call.id, !this.#isReacting)
    if (this.#open.size === 0) this.isDrained.openUnsafe()
    else this.#stayUntilMs = this.#run.clock.elapsedMs + overlapMs
    this.#hasChanged.openUnsafe()
  }

  /** Interrupts the waits, because the work has ended. Steps that have begun go on. */
  close(): void {
    this.#isClosed = true
    const waiting = [...this.#turns.keys()].filter((call) => call.isWait || this.#waits.all.has(call))
    for (const call of waiting) this.#resume(call, Effect.interrupt)
    this.#hasChanged.openUnsafe()
  }

  #withdraw(call: Call): void {
    this.#turns.delete(call)
    this.#asking.delete(call.id)
    this.#finished.delete(call)
    this.#waits.all.delete(call)
  }

  #nextTurn(call: Call): Effect.Effect<Turn, StepError> {
    const turn = Deferred.makeUnsafe<Turn, StepError>()
    this.#turns.set(call, turn)
    this.#hasChanged.openUnsafe()
    return Effect.withFiber((fiber) => {
      // The loop serves all calls, so the interruption of this one must not end it.
      if (!this.#isRunning) {
        this.#isRunning = true
        Effect.runForkWith(fiber.context)(Effect.onError(this.#loop(), (cause) => this.#fail(Exit.failCause(cause))))
      }
      return Deferred.await(turn)
    })
  }

  #fail(failure: Effect.Effect<never, StepError>): Effect.Effect<void> {
    this.#isRunning = false
    // The work can begin further calls at once, which start another loop.
    for (const call of Array.from(this.#turns.keys())) this.#resume(call, failure)
    return Effect.void
  }

  #resume(call: Call, turn: Effect.Effect<Turn, StepError>): void {
    const waiting = this.#turns.get(call)
    if (waiting === undefined) return
    this.#withdraw(call)
    this.#busy.add(call)
    Deferred.doneUnsafe(waiting, turn)
  }

  readonly #loop = Effect.fnUntraced(function*(this: Sequencer) {
    const calls = { begun: this.#begun, asking: this.#asking, gone: this.#gone }
    const loading = this.#timeline
    const replay = this.#replay ??= new Replay(yield* loading, calls)
    while (this.#open.size > 0) {
      this.#hasChanged.closeUnsafe()
      yield* this.#advance(replay)
    }
    this.#isRunning = false
  })

  #advance(replay: Replay): Effect.Effect<unknown, StepError> {
    if (this.#busy.size > 0) return this.#hasChanged.await
    if (this.#needsSettling) return this.#settle()
    if (this.#turns.size === 0) return this.#hasChanged.await
    const next = replay.next()
    const mayStart = next._tag === "Live" && this.#asking.size > 0
    // A replay skips lines of the log, so they must not decide a race, or restart its loser.
    const mayBeLoser = (id: string): boolean => replay.timeline.begunAt.has(id)
    const needsReports = this.#reportsLeft > 0 && (!mayStart || [...this.#asking.keys()].some(mayBeLoser))
    const reports = needsReports ? this.#run.reports : undefined
    if (reports !== undefined) {
      this.#reportsLeft--
      this.#needsSettling = true
      return reports
    }
    if (mayStart) return this.writer.noteSlowCalls(replay) ?? this.#startAll()
    if (next._tag === "Entry") {
      const { entry } = next
      if (this.#asking.size === 1) return this.#give(replay, entry)
      const implied = this.#giveImplied(replay, entry.gate, entry.gate.begun)
      return Effect.flatMap(implied, (isGiven) => isGiven ? Effect.void : this.#give(replay, entry))
    }
    if (next._tag === "Blocked") return this.#whileBlocked(replay, next.gate, next.position)
    if (this.#waits.all.size > 0) return this.#endFirst()
    const [finished] = this.#finished.keys()
    if (finished !== undefined) this.#resume(finished, Exit.succeed("New"))
    return Effect.void
  }

  readonly #settle = Effect.fnUntraced(function*(this: Sequencer) {
    const turns = this.#stayUntilMs > this.#run.clock.elapsedMs || this.#open.size > 1 ? settleTurns : 1
    for (let turn = 0; turn < turns; turn++) yield* this.#run.settle
    this.#needsSettling = false
    this.#isReacting = false
    if (!this.#isClosed) this.settledCount = this.#begun.size
  })

  #startAll(): Effect.Effect<void> {
    for (const call of Array.from(this.#asking.values())) this.#resume(call, Exit.succeed("New"))
    return Effect.void
  }

  #give(replay: Replay, entry: Entry): Effect.Effect<void> {
    const call = this.#asking.get(entry.call)
    replay.give(entry)
    if (call !== undefined) this.#resume(call, Exit.succeed(entry))
    return Effect.void
  }

  /** Gives one of these calls the turn, and returns true, if it had ended alone before a gate. */
  readonly #giveImplied = Effect.fnUntraced(
    function*(this: Sequencer, { timeline }: Replay, gate: Gate, ids: Iterable<string>) {
      for (const id of ids) {
        const call = this.#asking.get(id)
        if (call?.endedBefore === undefined || timeline.entryOf.has(id) || timeline.noted.has(id)) continue
        if (!(yield* call.endedBefore(gate, id))) continue
        this.#resume(call, Exit.succeed("Implied"))
        return true
      }
      return false
    }
  )

  /** Waits for the calls that earlier runs had begun by now, and then goes on without them. */
  readonly #whileBlocked = Effect.fnUntraced(function*(this: Sequencer, replay: Replay, gate: Gate, position: number) {
    if (yield* this.#giveImplied(replay, gate, this.#asking.keys())) return undefined
    const { begunAt, reopenedAt } = replay.timeline
    const asking = [...this.#asking.values()]
    if (this.#isClosed) {
      for (const call of asking) this.#resume(call, Effect.interrupt)
      return void replay.jump()
    }
    const leftMs = this.#patience.leftMs(replay.timeline, gate, position, [...this.#asking.keys()])
    if (leftMs > 0) return yield* Effect.timeoutOption(this.#hasChanged.await, leftMs)
    const missing = gate.isGuessed === true ? undefined : replay.missingAt(gate)
    yield* this.#onJump(missing, asking.some(({ id }) => !begunAt.has(id) && !reopenedAt.has(id)))
    this.#patience.jump()
    const entry = replay.jump()
    return entry && (yield* this.#give(replay, entry))
  })

  /** Gives the turn to the step or wait that has ended first. Without one, the job may leave. */
  readonly #endFirst = Effect.fnUntraced(function*(this: Sequencer) {
    const { clock } = this.#run
    const nowMs = yield* clock.nowMs
    const offsetMs = nowMs - clock.elapsedMs
    const [finishedBefore] = this.#finished.keys()
    const ended = yield* this.#waits.first(nowMs)
    const [[finished, finishedMs] = []] = this.#finished
    if (this.#needsSettling || finished !== finishedBefore) return
    const step = finished && { call: finished, atMs: offsetMs + (finishedMs ?? 0) }
    const first = ended !== undefined && ended.atMs <= (step?.atMs ?? Infinity) ? ended : step
    if (first !== undefined) {
      first.call.endedAtMs = first.atMs
      return this.#resume(first.call, Exit.succeed("New"))
    }
    const waits = [...this.#waits.all.values()]
    const leftMs = Math.min(...waits.map(({ dueMs }) => dueMs)) - offsetMs - clock.elapsedMs
    const isIdle = waits.length === this.#open.size && clock.elapsedMs >= this.#stayUntilMs
    // The servers would wake the job at once if any of its waits is about to end.
    if (isIdle && leftMs > briefWaitMs && (yield* this.#run.leave(waits))) return
    yield* Effect.timeoutOption(this.#hasChanged.await, Math.max(1, Math.min(leftMs, overlapMs)))
  })
}
