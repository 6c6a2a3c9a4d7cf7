/**
 * Chooses the next stored outcome for a run. It follows the order of the timeline, and leaves it
 * only when the caller gives up on calls that a deployment has removed or moved.
 */
import type { Entry, Gate, Jump, Timeline } from "../records/History.ts"

/** The calls of a run. */
export interface Calls {
  readonly begun: ReadonlySet<string>
  /** The calls that have neither got an outcome nor started. */
  readonly asking: ReadonlyMap<string, unknown>
  /** The calls that have ended without their outcome, such as interrupted ones. */
  readonly gone: ReadonlySet<string>
}

export type Next =
  | { readonly _tag: "Entry"; readonly entry: Entry }
  | { readonly _tag: "Blocked"; readonly gate: Gate; readonly position: number }
  | { readonly _tag: "Live" }

export class Replay {
  readonly timeline: Timeline
  readonly #calls: Calls
  readonly #given = new Set<Entry>()
  /** The number of calls at the start of a gate that have begun. A gate can have thousands. */
  readonly #passed = new Map<Gate, number>()
  /** The first entry that is left. After a jump, the work may return to it. */
  #first = 0
  #cursor = 0
  /** The call that has got the latest outcome. */
  #latest = ""
  #hasPassedTail = false
  #hasJumpedToEnd = false
  /** The jumps that are not stored yet. Later runs take them without waiting. */
  readonly jumps: Array<Jump> = []

  constructor(timeline: Timeline, calls: Calls) {
    this.timeline = timeline
    this.#calls = calls
  }

  /** False after a jump that the next entry has to store. */
  get isOnCourse(): boolean {
    return !this.#hasJumpedToEnd && this.jumps.length === 0
  }

  #isLeft(entry: Entry): boolean {
    return !this.#given.has(entry) && !this.#calls.gone.has(entry.call) &&
      this.timeline.entryOf.get(entry.call) === entry
  }

  #nextLeft(from: number): number {
    for (let position = from;; position++) {
      const entry = this.timeline.entries[position]
      if (entry === undefined || this.#isLeft(entry)) return position
    }
  }

  /** Returns a call for which a gate waits. */
  missingAt(gate: Gate): string | undefined {
    let passed = this.#passed.get(gate) ?? 0
    while (this.#calls.begun.has(gate.begun[passed] ?? "")) passed++
    if (passed > 1) this.#passed.set(gate, passed)
    return gate.begun[passed]
  }

  #isReady(entry: Entry | undefined): entry is Entry {
    return entry !== undefined && this.#calls.asking.has(entry.call) && this.missingAt(entry.gate) === undefined
  }

  #firstAsked(): Entry | undefined {
    let first: Entry | undefined
    for (const call of this.#calls.asking.keys()) {
      const entry = this.timeline.entryOf.get(call)
      if (entry !== undefined && entry.position < (first?.position ?? Infinity)) first = entry
    }
    return first
  }

  next(): Next {
    const { entries, entryOf, jumps, tail } = this.timeline
    const target = entryOf.get(jumps.get(this.#latest) ?? "")
    if (target !== undefined && this.#calls.asking.has(target.call)) return { _tag: "Entry", entry: target }
    this.#first = this.#nextLeft(this.#first)
    this.#cursor = this.#nextLeft(this.#cursor)
    const first = entries[this.#first]
    if (this.#isReady(first)) return { _tag: "Entry", entry: first }
    const atCursor = entries[this.#cursor]
    if (this.#isReady(atCursor)) return { _tag: "Entry", entry: atCursor }
    const blocked = entries[this.#cursor] ?? (first === undefined ? undefined : this.#firstAsked())
    if (blocked !== undefined) return { _tag: "Blocked", gate: blocked.gate, position: blocked.position }
    this.#hasPassedTail ||= this.missingAt(tail) === undefined
    return this.#hasPassedTail ? { _tag: "Live" } : { _tag: "Blocked", gate: tail, position: entries.length }
  }

  /** Notes that the work gets a stored outcome. */
  give(entry: Entry): void {
    this.#given.add(entry)
    this.#cursor = entry.position + 1
    this.#latest = entry.call
    this.#hasPassedTail = false
  }

  /** Notes that the work gets a new outcome. */
  append(call: string): void {
    if (this.#hasJumpedToEnd) this.jumps.push([this.#latest, call])
    this.#hasJumpedToEnd = false
    this.#latest = call
  }

  /** Leaves the stored order. Returns the first entry that a call asks for, if any. */
  jump(): Entry | undefined {
    const entry = this.#firstAsked()
    if (entry !== undefined) {
      this.jumps.push([this.#latest, entry.call])
      return entry
    }
    this.#cursor = this.timeline.entries.length
    this.#hasPassedTail = true
    this.#hasJumpedToEnd = true
    return undefined
  }
}
