/**
 * Holds a machine's timers and its time. The time advances only through log entries, so all servers
 * fire the same timers at the same entry.
 */
import * as Schema from "effect/Schema"
import { Heap } from "../../../support/Heap.ts"
import type { Steps } from "../../scheduling/SlicedWork.ts"
import type { Limit } from "../../status/Limit.ts"
import { rewriter } from "../compatibility/StoredValues.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import { inGroups, type Part } from "../encoding/ReducerContent.ts"
import { SchemaLayout, withoutWidths } from "../encoding/SchemaLayout.ts"
import type { Applied, TimerChanges } from "../encoding/TypedForms.ts"
import { type Codec, codec, textProblem } from "../encoding/ValueCodec.ts"
import { firedTimersMax, timerBytesMax, timersMax } from "../Limits.ts"

/**
 * A stored timer. Don't give `atMs` a check such as `Int`: Effect's parser would then copy every
 * stored timer.
 */
const Timer = Schema.Struct({
  name: Schema.String,
  atMs: Schema.Number,
  command: Schema.Uint8Array,
  /**
   * Names the command or the firing that has first set the timer (`TimerEventIds.ts`). Timers from
   * below the feature level for that have none.
   */
  origin: Schema.optionalKey(Schema.String),
  /** The time that the handler gave, if it was in the past. Only a timer with an origin has it. */
  askedMs: Schema.optionalKey(Schema.Number)
})
export type Timer = typeof Timer.Type

/** Copies a timer with another command. Its schema refuses a field that is `undefined`. */
export const withCommand = ({ askedMs, atMs, name, origin }: Timer, command: Uint8Array): Timer => {
  if (origin === undefined) return { name, atMs, command }
  return askedMs === undefined ? { name, atMs, command, origin } : { name, atMs, command, origin, askedMs }
}

interface Waiting extends Timer {
  /** Numbers the timers as they are set. Timers with the same time fire in this order. */
  readonly serial: number
  place: number
}

const Head = Schema.Struct({ timeMs: Schema.Int, command: SchemaLayout })

const sizeOf = (timer: Timer | undefined): number => timer === undefined ? 0 : timer.name.length + timer.command.length

export const bytesOf = (timers: ReadonlyArray<Timer>): number => timers.reduce((sum, timer) => sum + sizeOf(timer), 0)

const isBefore = (a: Waiting, b: Waiting): boolean => a.atMs === b.atMs ? a.serial < b.serial : a.atMs < b.atMs

function* encoded(head: typeof Head.Type, timers: Iterable<Timer>): Generator<Uint8Array> {
  const { encode } = codec(Schema.Array(Timer))
  yield jsonBytes(Head).encode(head)
  for (const group of inGroups(timers, sizeOf)) yield encode(group)
}

function* recoded(timers: ReadonlyArray<Timer>, recode: (command: Uint8Array) => Uint8Array): Generator<Timer> {
  for (const timer of timers) yield withCommand(timer, recode(timer.command))
}

type Changes<C> = NonNullable<Applied<unknown, C, unknown>["timers"]>

export const entriesOf = <C>(changes: Changes<C>): ReadonlyArray<readonly [string, TimerChanges<C>[string]]> => {
  const isMap = changes instanceof Map && [...changes.keys()].every((name) => typeof name === "string")
  if (typeof changes !== "object" || changes === null || (Symbol.iterator in changes && !isMap)) {
    throw new Error("timers must be a plain object, such as { name: { atMs, command } }, or a Map with text as keys")
  }
  return (Symbol.iterator in changes ? [...changes] : Object.entries(changes)).filter(([, one]) => one !== undefined)
}

export class Timers<C> implements Part {
  readonly name = "timers"
  readonly #codec: Codec<C>
  readonly #layout: SchemaLayout
  /** The timers by name, in the order in which they were set. A snapshot keeps that order. */
  readonly #byName = new Map<string, Waiting>()
  #heap = new Heap(isBefore)
  #serial = 0
  #bytes = 0
  #sampledUpTo = 0
  /**
   * The earliest time that a new timer can get. While timers fire, it is just after the present. A
   * timer that keeps setting itself in the past would otherwise keep all others from firing.
   */
  #earliestMs = 0
  /** The machine's time. It is `undefined` until an entry of the log has set it. */
  timeMs: number | undefined

  constructor(commands: Codec<C>, layout: SchemaLayout) {
    this.#codec = commands
    this.#layout = layout
  }

  get size(): number {
    return this.#byName.size
  }

  get dueMs(): number {
    return this.#heap.first?.atMs ?? Infinity
  }

  /**
   * Returns the commands of a few timers that are due. A leader whose memory is full looks among
   * them for one that frees memory. Each call looks at the earliest timer and at the next slice of
   * the heap, so repeated calls cover all timers.
   */
  sampleDue(timeMs: number): ReadonlyArray<Uint8Array> {
    const from = this.#sampledUpTo < this.size ? this.#sampledUpTo : 0
    this.#sampledUpTo = from + firedTimersMax
    const { entries } = this.#heap
    const sample = new Set([...entries.slice(0, 1), ...entries.slice(from, this.#sampledUpTo)])
    return [...sample].filter(({ atMs }) => atMs <= timeMs).map(({ command }) => command)
  }

  limits(): ReadonlyArray<Limit> {
    return [
      { name: "timers", used: this.size, max: timersMax },
      { name: "timer-bytes", used: this.#bytes, max: timerBytesMax }
    ]
  }

  #delete(name: string): void {
    const timer = this.#byName.get(name)
    if (timer === undefined) return
    this.#byName.delete(name)
    this.#heap.delete(timer)
    this.#bytes -= sizeOf(timer)
  }

  #add({ askedMs, atMs, command, name, origin }: Timer): void {
    const serial = this.#serial++
    const place = this.#heap.size
    const timer: Waiting = origin === undefined
      ? { name, atMs, command, serial, place }
      : { name, atMs, command, origin, serial, place }
    if (askedMs !== undefined) Object.assign(timer, { askedMs })
    this.#byName.set(name, timer)
    this.#heap.settle(timer)
    this.#bytes += sizeOf(timer)
  }

  #checked(name: string, given: NonNullable<TimerChanges<C>[string]>, origin: string | undefined): Timer {
    const refused = (problem: string): Error => new Error(`the timer ${JSON.stringify(name.slice(0, 100))} ${problem}`)
    if (!name.isWellFormed()) throw refused("has half of a surrogate pair in its name")
    if (!Number.isFinite(given.atMs)) throw refused("needs a finite number as atMs, such as timeMs + 1000")
    const command = this.#codec.encode(given.command)
    const problem = textProblem(given.command, command)
    if (problem !== undefined) throw refused(`has an invalid command: ${problem}`)
    const askedMs = Math.ceil(given.atMs)
    const atMs = Math.max(this.#earliestMs, askedMs)
    if (origin === undefined) return { name, atMs, command }
    return atMs === askedMs ? { name, atMs, command, origin } : { name, atMs, command, origin, askedMs }
  }

  /**
   * Makes all changes, or throws and makes none. New timers get `origin`. A waiting timer that is
   * set again keeps its own, because a restore may lose the command that has set it again.
   */
  change(changes: Changes<C>, origin?: string): void {
    // No log entry has set the machine's time yet, so this command was written before the program
    // used the time. Ignore its timers, because servers that started from a later snapshot don't
    // have them either.
    if (this.timeMs === undefined) return
    const added: Array<Timer> = []
    const removed: Array<Timer> = []
    for (const [name, timer] of entriesOf(changes)) {
      const old = this.#byName.get(name)
      if (old !== undefined) removed.push(old)
      if (timer) added.push(this.#checked(name, timer, old?.origin ?? origin))
    }
    const growthBytes = bytesOf(added) - bytesOf(removed)
    if (
      this.size + added.length - removed.length > timersMax ||
      (growthBytes > 0 && this.#bytes + growthBytes > timerBytesMax)
    ) {
      throw new Error(`a machine has at most ${timersMax} timers with ${timerBytesMax} bytes; cancel some first`)
    }
    for (const { name } of removed) this.#delete(name)
    for (const timer of added) this.#add(timer)
  }

  /**
   * Advances the time, and yields the timers that are due. It removes them one by
   * one, because each command may cancel the next timer.
   */
  *advance(timeMs: number): Generator<Timer> {
    this.timeMs = Math.max(this.timeMs ?? 0, timeMs)
    this.#earliestMs = this.timeMs + 1
    for (let fired = 0; fired < firedTimersMax; fired++) {
      const timer = this.#heap.first
      if (timer === undefined || timer.atMs > this.timeMs) break
      this.#delete(timer.name)
      yield timer
    }
    this.#earliestMs = 0
  }

  all(): ReadonlyArray<Timer> {
    return [...this.#byName.values()]
  }

  clear(): void {
    this.#byName.clear()
    this.#heap = new Heap(isBefore)
    this.#bytes = 0
  }

  /** Takes over the time and the converted timers of the previous version. */
  *replace(timeMs: number | undefined, timers: ReadonlyArray<Timer>): Steps<void> {
    this.clear()
    this.timeMs = timeMs
    for (const group of inGroups(timers, sizeOf)) {
      for (const timer of group) this.#add(timer)
      yield
    }
  }

  #encoded(command: SchemaLayout, timers: Iterable<Timer>): Iterable<Uint8Array> {
    const { timeMs } = this
    return timeMs === undefined ? [] : encoded({ timeMs, command }, timers)
  }

  capture(): Iterable<Uint8Array> {
    return this.#encoded(this.#layout, this.all())
  }

  /**
   * Returns the timers as a part of a hash. If `encode` is given, each command is encoded again
   * with it, so that equal commands get equal bytes.
   */
  hashed(encode?: (command: C) => Uint8Array): Pick<Part, "name" | "capture"> {
    const timers = (): Iterable<Timer> =>
      encode ? recoded(this.all(), (bytes) => encode(this.#codec.decode(bytes))) : this.all()
    return { name: this.name, capture: () => this.#encoded(withoutWidths(this.#layout), timers()) }
  }

  *restore([first, ...pieces]: ReadonlyArray<Uint8Array>): Steps<void> {
    const head = first && jsonBytes(Head).decode(first)
    this.clear()
    this.timeMs = head?.timeMs
    if (head === undefined) return
    const { decode } = codec(Schema.Array(Timer))
    const rewrite = rewriter(head.command, this.#layout, this.#codec, "the command of a timer")
    for (const piece of pieces) {
      for (const timer of decode(piece)) this.#add(withCommand(timer, rewrite(timer.command)))
      yield
    }
  }
}
