/**
 * Compares the results and events that this server computes with those of the leader. That notices
 * an edit which `HandlerRecord.ts` misses, as in a function that a handler calls.
 *
 * Each server sums them up during a *period*. An entry of the leader ends the period, and states
 * the leader's sum. The leader may not have applied all earlier commands when it writes that entry.
 * The sum is then kept as `closed`, and the next entry states it.
 *
 * A difference stops no running server, because the leader may be the one that is wrong. It changes
 * `drift`, which is a part of the compared state, so the majority decides.
 */
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as HandlerEntries from "../encoding/HandlerEntries.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import type { Part } from "../encoding/ReducerContent.ts"
import { hashOf, mix } from "./ResultSum.ts"

const { Sum } = HandlerEntries

const stored = jsonBytes(Schema.Struct({ period: Schema.Int, closed: Sum, open: Sum, drift: Schema.Int }))

const empty: HandlerEntries.Sum = { count: 0, value: 0, layout: "", members: 0 }

export class OutcomeSums {
  readonly name = "outcomes"
  #period = 0
  #closed = empty
  #open = { ...empty }
  #drift = 0
  /** The first entry at which this process has found a difference. */
  differsAt: LogIndex | undefined

  get size(): number {
    return this.#period + this.#open.count
  }

  /** True if the log lacks the sum of some commands. */
  get isDue(): boolean {
    return this.#closed.count + this.#open.count > 0
  }

  /** Counts a command, even if it goes on to fail. */
  begin(layout: string): void {
    const open = this.#open
    if (open.count++ === 0) open.layout = layout
    else if (open.layout !== layout) open.layout = ""
  }

  /** Adds the result or an event of the latest command. `member` is a hash of its own schema. */
  add(bytes: Uint8Array, member: number): void {
    const open = this.#open
    open.value = hashOf(open.value + open.count, bytes)
    open.members = mix(open.members + open.count, member)
  }

  entry(): Uint8Array {
    return HandlerEntries.encode({ _tag: "Sums", period: this.#period, closed: this.#closed, open: this.#open })
  }

  #compare(own: HandlerEntries.Sum, told: HandlerEntries.Sum, index: LogIndex): void {
    const isComparable = own.members === told.members || (own.layout !== "" && own.layout === told.layout)
    if (!isComparable || own.value === told.value) return
    this.#drift = Math.imul(this.#drift + own.value, 0x9e37_79b1) | 1
    this.differsAt ??= index
  }

  apply({ closed, open, period }: HandlerEntries.Sums, index: LogIndex): void {
    // Ignore a repeated entry, which a new leader may write.
    if (period !== this.#period) return
    this.#period++
    this.#compare(this.#closed, closed, index)
    const isComplete = open.count === this.#open.count
    if (isComplete) this.#compare(this.#open, open, index)
    this.#closed = isComplete ? empty : this.#open
    this.#open = { ...empty }
  }

  /** Returns the parts to hash with the state. A server that has never differed has none. */
  hashed(): ReadonlyArray<Pick<Part, "capture" | "name">> {
    const bytes = new TextEncoder().encode(String(this.#drift))
    return this.#drift === 0 ? [] : [{ name: this.name, capture: () => [bytes] }]
  }

  capture(): Iterable<Uint8Array> {
    return [stored.encode({ period: this.#period, closed: this.#closed, open: this.#open, drift: this.#drift })]
  }

  restore([piece]: ReadonlyArray<Uint8Array>): void {
    const { closed = empty, drift = 0, open = empty, period = 0 } = piece === undefined ? {} : stored.decode(piece)
    this.#period = period
    this.#closed = closed
    this.#open = { ...open }
    this.#drift = drift
  }
}
