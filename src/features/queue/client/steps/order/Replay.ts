/**
 * Chooses the next stored outcome to give to a job's handler when it runs again. The job's history
 * (`History.ts`) has an *entry* for each outcome of a *call* (a step, sleep or wait). The replay
 * follows the order of these entries, and also the history's *jumps*: the points at which an
 * earlier run under `queue.work` handed over an outcome out of that order.
 *
 * The replay is *blocked* if the handler has not yet made a call that must come before the next
 * outcome. The run's `Course` decides what happens then.
 */
import type { Entry, Gate, Jump, Timeline } from "../records/History.ts"
import type { Call, CallStates } from "./CallStates.ts"
import { Pacing } from "./Pacing.ts"
import type { Timers } from "./Timers.ts"

export interface Blocked {
  readonly _tag: "Blocked"
  readonly gate: Gate
  readonly position: number
}

export type Next =
  | { readonly _tag: "Entry"; readonly entry: Entry }
  | Blocked
  /** The replay is over, so the calls in the state `Asking` may start: all, or `only` these. */
  | { readonly _tag: "Live"; readonly only?: ReadonlyArray<string> }

export class Replay {
  readonly timeline: Timeline
  readonly #calls: CallStates
  /**
   * The recorded calls that the handler must make again, in reverse order. `missing` pops those
   * that have begun.
   */
  readonly #awaited: Array<string>
  /** The calls that no earlier run has made. `firstNew` drops those that are no longer `Asking`. */
  readonly #new = new Set<string>()
  readonly #given = new Set<Entry>()
  /**
   * A *gate* lists the calls that must have begun before an entry. This counts, for each gate, how
   * many calls at the front of its list have begun. `missingAt` continues from there, because a
   * list can have thousands.
   */
  readonly #passed = new Map<Gate, number>()
  /**
   * The position of the first entry whose outcome is not handed over yet. It can be before
   * `#cursor`, because a jump skips entries for which the handler may still ask later.
   */
  #first = 0
  #cursor = 0
  /** The call that has got the latest outcome. */
  #latest = ""
  #hasPassedTail = false
  #hasJumpedToEnd = false
  /**
   * The jumps of this run that are not stored yet. Once stored, they let later runs make the same
   * jumps without first waiting for the missing calls.
   */
  readonly jumps: Array<Jump> = []
  readonly pacing: Pacing
  /**
   * The names for which `job.patched` returned true in earlier runs, and for which this run has not
   * called it yet.
   */
  readonly unaskedPatches: Set<string>
  /**
   * The first call that a timer of the handler has cut short in this run, although an earlier run
   * got that call's outcome. If it is set, this run has left the recorded path.
   */
  passedOver: string | undefined

  constructor(timeline: Timeline, calls: CallStates, nowMs: number) {
    this.pacing = new Pacing(timeline)
    this.unaskedPatches = new Set(timeline.requiredPatches)
    this.timeline = timeline
    this.#calls = calls
    this.#awaited = [...timeline.required].toReversed()
    for (const { id } of this.asking) this.begin(id, nowMs)
  }

  begin(call: string, nowMs: number): void {
    const { begunAt, entries, unseen } = this.timeline
    if (!this.timeline.knows(call)) this.#new.add(call)
    this.pacing.begin(call, nowMs)
    // In the history, this call began after the outcome of the call `cause`. If it begins while
    // this run has not handed over that outcome yet, the handler has gone on without the outcome,
    // as after a timeout.
    const position = begunAt.get(call) ?? 0
    const cause = entries[position - 1]?.call ?? ""
    const isEarly = this.#calls.in("Asking").has(cause) && this.blockedAt(entries[position]).gate.slowMs === 0
    if (isEarly && this.pacing.isBlocked && !unseen.has(cause)) this.passedOver ??= cause
  }

  /** Notes that a timer has interrupted a call before it got its stored outcome or could start. */
  drop(call: string): void {
    if (this.timeline.entryOf.has(call) && !this.timeline.unseen.has(call)) this.passedOver ??= call
  }

  /**
   * The recorded call, or call of `job.patched`, that the handler has skipped in this run, if any.
   */
  get skipped(): string | undefined {
    const [patch] = this.unaskedPatches
    return this.passedOver ?? (patch === undefined ? undefined : `patch/${patch}`)
  }

  get asking(): ReadonlyArray<Call> {
    return Array.from(this.#calls.in("Asking").values(), ({ call }) => call)
  }

  /** The first recorded call that this run has yet to make. */
  get missing(): string | undefined {
    while (this.#calls.hasBegun(this.#awaited.at(-1) ?? "")) this.#awaited.pop()
    return this.#awaited.at(-1)
  }

  /** The first call that waits to start and is new, which means that no earlier run has made it. */
  get firstNew(): string | undefined {
    for (const call of this.#new) {
      if (this.#calls.in("Asking").has(call)) return call
      this.#new.delete(call)
    }
    return undefined
  }

  /** True if no earlier run has got further than this one. */
  get isAtEnd(): boolean {
    return this.next()._tag === "Live" && this.missing === undefined
  }

  /** Returns true if this run has yet to repeat a call, outcome or timer of an earlier run. */
  isBehind(timers: Timers): boolean {
    if (this.missing !== undefined) return true
    const { entries, tail, unseen } = this.timeline
    const left = entries.slice(this.#cursor).filter((entry) => this.#isLeft(entry))
    return left.some(({ call, gate }) => !unseen.has(call) || timers.areBehind(gate)) || timers.areBehind(tail)
  }

  isGone(call: string): boolean {
    return this.#calls.in("Gone").has(call)
  }

  /**
   * Returns a `Blocked` for the point before `entry`. If `entry` is `undefined`, that point is the
   * end of the history.
   */
  blockedAt(entry: Entry | undefined): Blocked {
    const { entries, tail } = this.timeline
    return { _tag: "Blocked", gate: entry?.gate ?? tail, position: entry?.position ?? entries.length }
  }

  /** False if this run has left the stored order, and no note records that jump yet. */
  get isOnCourse(): boolean {
    return !this.#hasJumpedToEnd && this.jumps.length === 0
  }

  #isLeft(entry: Entry): boolean {
    return !this.#given.has(entry) && !this.isGone(entry.call) &&
      this.timeline.entryOf.get(entry.call) === entry
  }

  #nextLeft(from: number): number {
    for (let position = from;; position++) {
      const entry = this.timeline.entries[position]
      if (entry === undefined || this.#isLeft(entry)) return position
    }
  }

  /** Returns a call that must still begin, or be interrupted, before the replay can pass `gate`. */
  missingAt(gate: Gate): string | undefined {
    let passed = this.#passed.get(gate) ?? 0
    while (this.#calls.hasBegun(gate.begun[passed] ?? "")) passed++
    if (passed > 1) this.#passed.set(gate, passed)
    return gate.begun[passed] ?? gate.dropped.find((call) => !this.isGone(call))
  }

  #isReady(entry: Entry | undefined): entry is Entry {
    return entry !== undefined && this.#calls.in("Asking").has(entry.call) && this.missingAt(entry.gate) === undefined
  }

  firstAsked(): Entry | undefined {
    let first: Entry | undefined
    for (const call of this.#calls.in("Asking").keys()) {
      const entry = this.timeline.entryOf.get(call)
      if (entry !== undefined && entry.position < (first?.position ?? Infinity)) first = entry
    }
    return first
  }

  next(): Next {
    const { entries, entryOf, jumps, tail } = this.timeline
    const target = entryOf.get(jumps.get(this.#latest) ?? "")
    if (target !== undefined && this.#calls.in("Asking").has(target.call)) return { _tag: "Entry", entry: target }
    this.#first = this.#nextLeft(this.#first)
    this.#cursor = this.#nextLeft(this.#cursor)
    const first = entries[this.#first]
    if (this.#isReady(first)) return { _tag: "Entry", entry: first }
    const atCursor = entries[this.#cursor]
    if (this.#isReady(atCursor)) return { _tag: "Entry", entry: atCursor }
    const blocked = entries[this.#cursor] ?? (first === undefined ? undefined : this.firstAsked())
    if (blocked !== undefined) return this.blockedAt(blocked)
    this.#hasPassedTail ||= this.missingAt(tail) === undefined
    return this.#hasPassedTail ? { _tag: "Live" } : this.blockedAt(undefined)
  }

  /** Notes that the handler gets a stored outcome, and moves the cursor past its entry. */
  give(entry: Entry): void {
    this.#given.add(entry)
    this.pacing.give(entry)
    this.#cursor = entry.position + 1
    this.#latest = entry.call
    this.#hasPassedTail = false
  }

  /** Notes that the handler gets a new outcome. After `jumpToNew`, this records the jump to it. */
  append(call: string): void {
    if (this.#hasJumpedToEnd) this.jumps.push([this.#latest, call])
    this.#hasJumpedToEnd = false
    this.#latest = call
  }

  /**
   * Makes the next new outcome the target of a jump. Later runs then hand it over right after the
   * latest outcome, ahead of the entries that this run has skipped.
   */
  jumpToNew(): void {
    this.#hasJumpedToEnd = true
  }

  /**
   * Jumps out of the stored order: to `entry`, or to the end of the history if it is `undefined`.
   */
  jumpTo(entry: Entry | undefined): void {
    if (entry !== undefined) return void this.jumps.push([this.#latest, entry.call])
    this.#cursor = this.timeline.entries.length
    this.#hasPassedTail = true
    this.jumpToNew()
  }
}
