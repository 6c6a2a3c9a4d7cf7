/**
 * Appends the outcomes of calls (steps, sleeps and waits) to the history of a handler, or of one
 * step's work. Each later *run* of the handler replays that history. This file also writes *notes*:
 * records of what a replay needs to repeat the order, such as which calls had begun.
 */
import * as Effect from "effect/Effect"
import { noteCallsMax } from "../../../model/Limits.ts"
import { callOf, type Note, type PatchAnswer, type TimerFact } from "../records/History.ts"
import type { NewRecord, StepError, StepJournal } from "../records/StepJournal.ts"
import type { Replay } from "./Replay.ts"
import type { Timers } from "./Timers.ts"

/**
 * While an outcome is being stored, the handler can begin further calls, which need another note.
 * This limits the number of such notes, because timers can begin calls faster than notes are
 * stored.
 */
const amendmentsMax = 3

const unlessEmpty = <A>(all: ReadonlyArray<A>): ReadonlyArray<A> | undefined => all.length === 0 ? undefined : all

export class HistoryWriter {
  readonly #journal: StepJournal
  readonly #timers: Timers
  readonly #facts: Array<TimerFact> = []
  readonly #scope: string | undefined
  readonly #isWorkflow: true | undefined
  /**
   * The calls of this run that no note lists yet, each with the time that a replay should wait for
   * it to begin (`Note.slowMs`).
   */
  readonly #unlisted = new Map<string, number>()
  /** The call whose outcome is stored but not yet handed to the handler. */
  #unseen: string | undefined
  /** The answers of `job.patched` in this run. `#newPatches` has those that aren't stored yet. */
  readonly #patches = new Map<string, boolean>()
  readonly #newPatches: Array<PatchAnswer> = []
  #hasFailed: true | undefined
  /** True once a call has got a new outcome in this run, as opposed to a replayed one. */
  hasAppended = false
  hasSlowCalls = false
  /**
   * How long this run had lasted when a timer interrupted calls. A replay may have to wait as long
   * for the timer to interrupt them again.
   */
  droppedAfterMs = 0

  constructor(journal: StepJournal, scope: string, isWorkflow: boolean, timers: Timers) {
    this.#timers = timers
    this.#journal = journal
    this.#scope = scope === "" ? undefined : scope
    this.#isWorkflow = isWorkflow || undefined
  }

  begin(call: string, slowMs: number): void {
    this.#unlisted.set(call, slowMs)
  }

  /** Called when the handler has failed. Keeps its unstarted calls out of the history. */
  withdraw(): void {
    this.#hasFailed = true
    this.#unlisted.clear()
  }

  /** Notes that the handler has received the outcome of a call. */
  end(call: string): void {
    this.#unlisted.delete(call)
    this.#unseen = undefined
  }

  /**
   * Answers `job.patched`. A job always gets the same answer for a name. The answer is stored with
   * the next call or outcome, so if the run stops before that, both old and new code can still run
   * the job.
   */
  patched(replay: Replay, name: string): boolean {
    replay.unaskedPatches.delete(name)
    if (replay.timeline.liftedPatches.delete(name)) this.#newPatches.push([name, true])
    const known = replay.timeline.patches.get(name) ?? this.#patches.get(name)
    if (known !== undefined) return known
    const isPatched = this.#isWorkflow ? !replay.isBehind(this.#timers) : replay.isAtEnd
    const isAtOnce = this.#isWorkflow && !isPatched
    this.#patches.set(name, isPatched)
    this.#newPatches.push(isAtOnce ? [name, false, true] : [name, isPatched])
    if (isAtOnce) replay.timeline.patchesAtOnce.add(name)
    return isPatched
  }

  #newCalls({ timeline }: Replay): ReadonlyArray<string> {
    for (const call of this.#unlisted.keys()) {
      if (timeline.noted.has(call) || timeline.entryOf.has(call)) this.#unlisted.delete(call)
      else if (timeline.begunAt.has(call)) this.#unlisted.set(call, 0)
    }
    return [...this.#unlisted.keys()]
  }

  /**
   * Returns true if the outcome of a call needs no entry in the history. That requires that the
   * handler made the call itself, outside of any step, and that it is the only new call that no
   * note lists yet.
   */
  skip(replay: Replay, call: string): boolean {
    const calls = this.#newCalls(replay)
    if (this.#scope !== undefined || calls.length !== 1 || calls[0] !== call) return false
    this.hasAppended = true
    return true
  }

  /**
   * Writes notes that list `calls` as begun, together with the unstored facts about timers and the
   * replay's unstored jumps (departures from the stored order). Uses as many notes as necessary.
   * The last note is written together with `outcome`.
   */
  readonly #write = Effect.fnUntraced(
    function*(this: HistoryWriter, replay: Replay, calls: ReadonlyArray<string>, own: Note, outcome?: NewRecord) {
      this.#facts.push(...this.#timers.takeFacts())
      for (let from = 0, isLast = false; !isLast; from += noteCallsMax) {
        const begun = calls.slice(from, from + noteCallsMax)
        const jumps = replay.jumps.splice(0, noteCallsMax)
        const timers = unlessEmpty(this.#facts.splice(0, noteCallsMax))
        isLast = from + noteCallsMax >= calls.length && replay.jumps.length + this.#facts.length === 0
        const slowMs = Math.max(
          timers ? this.droppedAfterMs : 0,
          ...begun.map((call) => this.#unlisted.get(call) ?? 0)
        ) || undefined
        const note: Note = { ...own, scope: this.#scope, begun: unlessEmpty(begun), jumps: unlessEmpty(jumps), slowMs }
        const patches = unlessEmpty(this.#newPatches.slice())
        const text = JSON.stringify(
          {
            ...note,
            patches,
            requiresPatches: patches && true,
            timers,
            isContinued: this.#facts.length > 0 || undefined,
            isWorkflow: this.#isWorkflow
          } satisfies Note
        )
        const record = { path: this.#journal.newPath("note"), text }
        yield* isLast && outcome !== undefined ? this.#journal.write(outcome, record) : this.#journal.write(record)
        this.#newPatches.splice(0, patches?.length ?? 0)
        this.hasSlowCalls ||= slowMs !== undefined
        for (const call of begun) this.#unlisted.delete(call)
      }
      this.droppedAfterMs = 0
    }
  )

  /**
   * Stores a note that lists the new calls before they start, so that a replay after a crash knows
   * which path this run has taken. The note is needed if `isRequired` says so for one of the calls,
   * or if an answer of `job.patched` or a timer may have caused the calls. Otherwise, this returns
   * `undefined`.
   */
  noteCalls(replay: Replay, isRequired: (call: string) => boolean): Effect.Effect<void, StepError> | undefined {
    const calls = this.#newCalls(replay)
    const isDue = this.#newPatches.length > 0 || this.#timers.hasNews ||
      calls.some((call) => isRequired(call) || this.#unlisted.get(call) !== 0)
    return isDue ? this.#write(replay, calls, { before: this.#unseen }) : undefined
  }

  /**
   * Stores the period that later runs must replay at its original pace (`Pacing.ts`). The note
   * lists no calls, because this run's calls are unreliable: it has delayed a stored outcome, so
   * the handler may have taken another path than in the history.
   */
  notePace(paced: Note["paced"]): Effect.Effect<unknown, StepError> {
    const note: Note = { scope: this.#scope, paced, isWorkflow: this.#isWorkflow }
    return this.#journal.write({ path: this.#journal.newPath("note"), text: JSON.stringify(note) })
  }

  readonly append = Effect.fnUntraced(function*(this: HistoryWriter, replay: Replay, call: string, outcome: NewRecord) {
    const { path, text } = outcome
    const namesCall = path.startsWith("failed/") || (this.#scope === undefined && callOf(path, text) === call)
    replay.append(call)
    this.#unlisted.delete(call)
    this.#unseen = call
    this.hasAppended = true
    const calls = this.#newCalls(replay)
    this.#facts.push(...this.#timers.takeFacts())
    const hasNews = calls.length + this.#facts.length + replay.jumps.length + this.#newPatches.length > 0
    if (namesCall && !hasNews && !this.#hasFailed) yield* this.#journal.write(outcome)
    else yield* this.#write(replay, calls, { call, isLate: this.#hasFailed }, outcome)
    // Another branch can win a race, and begin calls, while this outcome is being stored. Note that
    // those calls began before the handler got the outcome.
    for (let round = 0; round < amendmentsMax && this.#newCalls(replay).length > 0; round++) {
      yield* this.#write(replay, this.#newCalls(replay), { before: call })
    }
  })
}
