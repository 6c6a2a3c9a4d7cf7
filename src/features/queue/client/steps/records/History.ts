/**
 * Reads the records of a job as its history. The history has a `Timeline` for the handler, and one
 * for each step with inner steps. A timeline lists the outcomes of *calls* (steps, sleeps and
 * waits) as *entries*, in the order in which the handler got them. Before each entry is a *gate*:
 * the calls that had begun by then, which a replay waits for. `StepRecords.ts` has the format.
 *
 * A *run* is one execution of the handler, from its start. `work` means `queue.work`, whose rules
 * are looser than those of a workflow. A *patch* is a name that the handler passes to
 * `job.patched`.
 */
import { escape } from "../../../../../layers/kv/ReservedPrefixes.ts"
import { timeMax } from "../../../model/Limits.ts"
import { ownFailure, parsePath, pathOf, type StepRecord } from "../../../model/StepRecords.ts"
import type { StoredError } from "./StoredErrors.ts"

export interface StoredRecord extends StepRecord {
  readonly revision: number
}

/** The records of a job by their paths, the oldest first. */
export type Records = ReadonlyMap<string, StoredRecord>

/**
 * A point at which a run departed from the stored order: it handed over the outcome of the call
 * `to` right after that of `from`.
 */
export type Jump = readonly [from: string, to: string]

/**
 * An answer of `job.patched`. With `isAtOnce`, a replay returns the answer at once, without waiting
 * for the sequencer. Workers of 0.4.0 ignore `isAtOnce`, and pause at every patch.
 */
export type PatchAnswer = readonly [name: string, isPatched: boolean, isAtOnce?: true]

/** A fact about the timers of a handler with Effect. `timer` is a name that `Timers.ts` derives. */
export type TimerFact =
  | readonly [kind: "begun", timer: string, ms: number, place: string]
  | readonly [kind: "fired", timer: string, atMs: number]
  /** Only workers of 0.5.0 write and use this fact. */
  | readonly [kind: "time", call: string, atMs: number]
  /**
   * The job left its worker while the timer was pending. A `dueMs` of `timeMax` means that the
   * handler has cancelled the timer since.
   */
  | readonly [kind: "due", timer: string, dueMs: number]
  /** The handler has interrupted a call after a timer had fired. */
  | readonly [kind: "dropped", call: string]

/** A timer as the history has it. Its times are by the leader's clock. */
export interface StoredTimer {
  readonly name: string
  readonly ms: number
  due?: number
  /** The calls that had begun between the previous entry and the firing of this timer. */
  after?: ReadonlySet<string>
}

/**
 * A record with facts that the other records don't show, such as which calls have begun. In `work`,
 * a step that runs alone needs no note.
 */
export interface Note {
  /** The path of the step whose work made the calls. Absent for calls of the handler itself. */
  readonly scope?: string | undefined
  /** The call whose outcome was stored together with this note, at the same revision. */
  readonly call?: string | undefined
  /** True if the outcome of `call` came only after the handler had failed. */
  readonly isLate?: true | undefined
  readonly begun?: ReadonlyArray<string> | undefined
  /**
   * Names a call whose outcome was already stored, but not yet handed to the handler, when the
   * calls in `begun` began.
   */
  readonly before?: string | undefined
  /**
   * An upper estimate of how long code outside of steps, such as a timer, took to begin the calls.
   */
  readonly slowMs?: number | undefined
  readonly jumps?: ReadonlyArray<Jump> | undefined
  /** The answers that `job.patched` has given since the last note. */
  readonly patches?: ReadonlyArray<PatchAnswer> | undefined
  /**
   * True if every later run must call `job.patched` for each name whose answer was true. Workers of
   * 0.4.0 don't set this, so their programs may remove such calls.
   */
  readonly requiresPatches?: true | undefined
  readonly timers?: ReadonlyArray<TimerFact> | undefined
  /** True if `timers` didn't fit into this note, and continues in the next one. */
  readonly isContinued?: true | undefined
  /** A period whose outcomes a replay hands over at their original pace (`Pacing.ts`). */
  readonly paced?: readonly [fromMs: number, toMs: number] | undefined
  /**
   * True if a workflow wrote this note. An operator's retry then follows the rules of workflows.
   */
  readonly isWorkflow?: true | undefined
}

export interface Failure {
  readonly call: string
  readonly scope?: string | undefined
  readonly error: StoredError
  /** The number of the job's attempt in which the call failed. */
  readonly attempt?: number
  /** True if it is the last failure of a step with its own attempts. */
  readonly isLast?: boolean | undefined
  /** True if a workflow has stored it. Only an operator lets its step run again. */
  readonly isFinal?: boolean | undefined
  /** The end of the pause before the step's next attempt. */
  readonly dueMs?: number | undefined
  /**
   * Set if the call failed because its schema refused a message. The value is the path of a marker
   * record that lets `queue.send` replace that message. The marker is written only when this
   * failure is removed from the history to let the call run again.
   */
  readonly refused?: string | undefined
  /**
   * True if the handler may have treated the stored copy of the error differently from the
   * original. The step then runs again in every run.
   */
  readonly isMisread?: boolean | undefined
}

/**
 * The point before an entry. A replay passes it once the calls in `begun` have begun. `atMs` and
 * `revision` are those of the last record up to this point.
 */
export interface Gate {
  readonly begun: Array<string>
  /** The timers that have begun since the entry before this point. */
  readonly timers: Array<string>
  /** The timers that have fired before this point, in their order. */
  readonly fired: Array<string>
  /** The calls that the handler interrupted after the timers in `fired` had fired. */
  readonly dropped: Array<string>
  /** The time of the latest note with `slowMs`. */
  slowAtMs?: number
  /**
   * True if this point has records of format 1 (`StepRecords.ts`). Those don't show whether a call
   * was made inside of a step or after an error, so a replay can't rely on `begun`.
   */
  isGuessed?: boolean
  slowMs: number
  /**
   * True if a timeout in the handler cut steps short at this point, and the job's attempt has
   * failed since (`ownFailure` in `StepRecords.ts`). Those steps may then run again.
   */
  isLifted?: boolean
  atMs: number
  revision: number
}

export interface Entry {
  readonly call: string
  readonly position: number
  readonly gate: Gate
  readonly path: string
  readonly failure: Failure | undefined
}

const newGate = (): Gate => ({ begun: [], timers: [], fired: [], dropped: [], slowMs: 0, atMs: 0, revision: 0 })

/** Returns the path prefix of the records of a call's failed attempts. */
export const attemptsPath = (call: string): string => `attempt/${escape(call)}/`

/** The history of the calls that a job's handler, or one of its steps, has made. */
export class Timeline {
  readonly entries: Array<Entry> = []
  /**
   * The latest entry of each call. A call can have several, because older workers, which write
   * format 1 (`StepRecords.ts`), run a failed step again.
   */
  readonly entryOf = new Map<string, Entry>()
  /** For each call, the number of entries that the timeline had when the call began. */
  readonly begunAt = new Map<string, number>()
  /** The calls that a `Note` lists as begun. Such a call has an outcome only if it has an entry. */
  readonly noted = new Set<string>()
  /**
   * For each call whose failure was *reopened*, that is, removed so that the call runs again: the
   * number of entries that the timeline had then.
   */
  readonly reopenedAt = new Map<string, number>()
  readonly jumps = new Map<string, string>()
  readonly patches = new Map<string, boolean>()
  /**
   * The patches for which `job.patched` returns false at once, without waiting for the sequencer.
   * The code that wrote the history didn't call `job.patched` there, so a pause would change the
   * order of the handler's timers.
   */
  readonly patchesAtOnce = new Set<string>()
  /** The timers that notes list. Each is there under its name and under its position (`place`). */
  readonly timers = new Map<string, StoredTimer>()
  /** The names for which each run must call `job.patched`. */
  readonly requiredPatches = new Set<string>()
  /**
   * The required patches after which no call has begun yet. Reopening a failure moves them to
   * `liftedPatches`.
   */
  readonly #latestPatches = new Set<string>()
  /**
   * The patches that are no longer required, because the handler may have asked for them only in
   * reaction to a failure that was reopened since.
   */
  readonly liftedPatches = new Set<string>()
  /**
   * One list for each time that the job has left its worker since its last outcome. It names the
   * timers whose due times were stored then.
   */
  wakes: Array<ReadonlyArray<string>> = []
  /**
   * The calls whose outcome the handler may never have got, even if it is stored, for example
   * because a timeout interrupted the call first.
   */
  readonly unseen = new Set<string>()
  readonly paced: Array<NonNullable<Note["paced"]>> = []
  /** The time at which a call began, by the leader's clock. */
  readonly begunAtMs = new Map<string, number>()
  /** The calls that a workflow must make again, in their order: all since the last jump. */
  readonly required = new Set<string>()
  /**
   * The transactions that have committed. In `work`, a transaction that ran while no other call was
   * open has no entry or note, so only this set shows it.
   */
  readonly sealed = new Set<string>()
  /** The gate after the last entry. It collects what has happened since the last outcome. */
  tail: Gate = newGate()
  /**
   * The number of entries at the time when the last call began. No call has followed the entries
   * from this position on.
   */
  lastBegunAt = 0
  /** True if a call began late, because it waited for a timer or other code outside of steps. */
  hasSlowCalls = false

  /** Returns true if an earlier run has made this call. */
  knows(call: string): boolean {
    return this.begunAt.has(call) || this.reopenedAt.has(call) || this.sealed.has(call)
  }

  begin(call: string, before?: Entry): void {
    if (this.begunAt.has(call)) return
    const position = before?.position ?? this.entries.length
    const gate = before?.gate ?? this.tail
    gate.begun.push(call)
    this.#latestPatches.clear()
    this.required.add(call)
    this.begunAt.set(call, position)
    this.begunAtMs.set(call, this.tail.atMs)
    this.lastBegunAt = Math.max(this.lastBegunAt, position)
  }

  /** Notes that a call has begun, because the history has `record` for it. */
  addCall(call: string, record: StoredRecord): void {
    this.reach(record)
    this.begin(call)
  }

  reach({ atMs, isOrdered, revision }: StoredRecord): void {
    if (isOrdered !== true) this.tail.isGuessed = true
    this.tail.atMs = Math.max(this.tail.atMs, atMs)
    this.tail.revision = revision
  }

  addNote(
    { before = "", begun = [], call: own = "", isLate, jumps = [], patches = [], requiresPatches, slowMs = 0 }: Note,
    isLifted: boolean
  ): void {
    const entry = this.entryOf.get(before)
    const gate = entry?.gate ?? this.tail
    if (slowMs > 0) gate.isLifted = isLifted
    if (slowMs > 0) gate.slowAtMs = this.tail.atMs
    if (entry !== undefined) this.unseen.add(before)
    if (isLate) this.unseen.add(own)
    gate.slowMs = Math.max(gate.slowMs, slowMs)
    this.hasSlowCalls ||= slowMs > 0
    if (jumps.length > 0) this.required.clear()
    for (const [name, isPatched, isAtOnce] of patches) {
      if (isAtOnce) this.patchesAtOnce.add(name)
      this.patches.set(name, isPatched)
      if (!isPatched || !requiresPatches) continue
      this.requiredPatches.add(name)
      this.#latestPatches.add(name)
      this.liftedPatches.delete(name)
    }
    for (const call of begun) {
      this.begin(call, entry)
      this.noted.add(call)
    }
    for (const [from, to] of jumps) this.jumps.set(from, to)
  }

  addTimers({ begun = [], call, isContinued, paced, timers = [] }: Note): void {
    if (paced !== undefined) this.paced.push(paced)
    let earlier: ReadonlySet<string> | undefined
    for (const [kind, name, ms, place] of timers) {
      const timer = this.timers.get(name)
      if (kind === "dropped") this.unseen.add(name)
      else if (kind === "begun") this.timers.set(name, { name, ms }).set(place, { name, ms })
      else if (kind === "due" && timer !== undefined) timer.due = ms
      else if (kind === "fired" && timer !== undefined) {
        timer.after = earlier ??= new Set(this.tail.begun.filter((id) => id !== call && !begun.includes(id)))
      }
      if (kind === "begun") this.tail.timers.push(name)
      if (kind === "fired" || kind === "dropped") this.tail[kind].push(name)
    }
    const due = timers.flatMap(([kind, name, ms]) => kind === "due" && ms < timeMax ? name : [])
    if (due.length > 0 && !isContinued) this.wakes.push(due)
  }

  addReopened(call: string): void {
    for (const name of this.#latestPatches) {
      this.requiredPatches.delete(name)
      this.liftedPatches.add(name)
    }
    this.reopenedAt.set(call, this.entries.length)
    if (!this.begunAt.has(call)) this.lastBegunAt = this.entries.length
  }

  addEntry(call: string, path: string, record: StoredRecord, failure?: Failure): void {
    this.addCall(call, record)
    const entry: Entry = { call, position: this.entries.length, gate: this.tail, path, failure }
    this.entries.push(entry)
    this.entryOf.set(call, entry)
    this.tail = newGate()
    this.wakes = []
  }
}

/** Returns the timelines of a job by their scopes. The handler's own has the scope "". */
export const read = (records: Records): ReadonlyMap<string, Timeline> => {
  const timelines = new Map<string, Timeline>()
  const of = (scope: string = ""): Timeline => {
    const timeline = timelines.get(scope) ?? new Timeline()
    timelines.set(scope, timeline)
    return timeline
  }
  const failedAt = records.get(ownFailure)?.revision ?? 0
  let latest: { readonly note: Note; readonly revision: number } | undefined
  for (const [path, record] of records) {
    const { kind } = parsePath(path)
    const note = latest?.revision === record.revision ? latest.note : undefined
    switch (kind) {
      case "note": {
        const stored: Note = JSON.parse(record.text)
        latest = { note: stored, revision: record.revision }
        of(stored.scope).reach(record)
        of(stored.scope).addNote(stored, record.revision < failedAt)
        of(stored.scope).addTimers(stored)
        break
      }
      case "sleep":
      case "wait":
      case "children":
        of().addCall(path, record)
        break
      case "transaction":
        // A transaction's record doesn't say which step made the call, or which call of that name
        // it was. So it can't be listed in a gate.
        of().lastBegunAt = of().entries.length
        of().reach(record)
        of().sealed.add(path)
        of().required.add(path)
        break
      case "attempt":
        of().addCall(failureIn(record).call, record)
        break
      case "failed": {
        const failure = failureIn(record)
        of(failure.scope).addEntry(failure.call, path, record, failure)
        break
      }
      case "retried":
        if (path !== ownFailure) of(failureIn(record).scope).addReopened(failureIn(record).call)
        break
      case "step":
      case "end":
      case "ended":
        of(note?.scope).addEntry(note?.call ?? callOf(path, record.text), path, record)
        break
      default:
        break
    }
  }
  // Every transaction was added to the handler's `required` above. Remove those that were made
  // inside of a step.
  for (const { begunAt } of timelines.values()) {
    for (const call of begunAt.keys()) if (!of().begunAt.has(call)) of().required.delete(call)
  }
  return timelines
}

export const failureIn = ({ text }: StepRecord): Failure => JSON.parse(text)

/**
 * Returns the records that replace reopened failures, as texts by their paths. Of several failures
 * of steps with the same name, the last one is kept.
 */
export const reopenedRecords = (failures: ReadonlyArray<Failure>): ReadonlyMap<string, string> => {
  const records = new Map<string, string>()
  for (const failure of failures) {
    records.set(pathOf("retried", parsePath(failure.call).name), JSON.stringify(failure))
    if (failure.refused !== undefined) records.set(failure.refused, "")
  }
  return records
}

/**
 * Returns the id of the call that a `step`, `end` or `ended` record belongs to. If a note was
 * stored with the record, the caller uses the note's `call` instead.
 */
export const callOf = (path: string, text: string): string => {
  if (path.startsWith("step/")) return path
  const { kind, name } = parsePath(path)
  return kind === "end" ? `${text}/${name}` : name
}

/** Sorts records by revision. A note comes before the outcome that shares its revision. */
export const inOrder = (records: ReadonlyArray<readonly [string, StoredRecord]>): typeof records =>
  records.toSorted(([a, first], [b, second]) =>
    first.revision - second.revision || Number(b.startsWith("note/")) - Number(a.startsWith("note/"))
  )
