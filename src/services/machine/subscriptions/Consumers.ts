/**
 * Tracks the log index up to which each durable consumer has handled a machine's events. The event
 * history keeps every event after the lowest of these *positions*.
 */
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../../domain/Entry.ts"
import { renumbered, type Renumbering } from "../../../domain/Numbering.ts"
import type { ConsumerStatus, OwnMachine } from "../../status/OwnMachine.ts"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import { type LocalConsumer, LocalConsumers } from "../interface/LocalConsumers.ts"
import type { EventHistory } from "./EventHistory.ts"

type Progress = ConsumerEntries.Progress

const nobody: ReadonlyArray<LocalConsumer> = []

const stored = jsonBytes(Schema.Struct({
  /** Format 2 adds the fields `within` and `since` to a consumer's `Progress`. */
  format: Schema.Literals([1, 2]),
  all: Schema.Array(Schema.Tuple([Schema.String, ConsumerEntries.Progress])),
  dropped: Schema.Array(Schema.Tuple([Schema.String, Schema.Int]))
}))

export class Consumers {
  readonly name = "consumers"
  readonly local = new LocalConsumers()
  readonly #history: EventHistory
  #all = new Map<string, Progress>()
  /**
   * Maps each dropped consumer to the log index at which it was dropped. If a program still has the
   * consumer and registers it again, the consumer resumes at that index instead of at the oldest
   * event.
   */
  #dropped = new Map<string, LogIndex>()
  /** Counts how often this process has applied a log entry that drops a consumer. */
  drops = 0

  constructor(history: EventHistory) {
    this.#history = history
  }

  get size(): number {
    return this.#all.size + this.#dropped.size
  }

  get index(): LogIndex {
    return this.#history.index
  }

  get haveBlockedSwitch(): boolean {
    return this.#history.hasRefusedConversion
  }

  progressOf(name: string): Progress | undefined {
    return this.#all.get(name)
  }

  idOf(index: LogIndex, place: number): string {
    return this.#history.idOf(index, place)
  }

  /**
   * Returns the consumers that this program runs, but that no log entry has registered. The leader
   * calls this after each turn of its loop, so the usual case allocates nothing.
   */
  listUnknown(): ReadonlyArray<LocalConsumer> {
    let unknown: Array<LocalConsumer> | undefined
    for (const one of this.local.all) if (!this.#all.has(one.name)) (unknown ??= []).push(one)
    return unknown ?? nobody
  }

  #hold(): void {
    this.#history.holdAfter(Math.min(...Array.from(this.#all.values(), ({ position }) => position)))
  }

  /**
   * Applies an entry that registers or drops a consumer, or reports its progress. The reply must
   * not depend on which events the history keeps, because that may differ between servers.
   */
  apply(entry: ConsumerEntries.ConsumerEntry, hasEventPositions: boolean): Uint8Array {
    const { name } = entry
    const { index } = this.#history
    const known = this.#all.get(name)
    if (entry._tag === "Drop") {
      if (this.#all.delete(name)) this.#dropped.set(name, index)
      this.drops++
    } else if (entry._tag === "Open") {
      const position = entry.start === "now" ? index : this.#dropped.get(name) ?? 0
      const since = hasEventPositions && { since: index }
      this.#all.set(name, known ?? { position, hasBegun: false, failures: 0, error: "", ...since })
      this.#dropped.delete(name)
    } else if (known !== undefined && known.position <= entry.progress.position && entry.progress.position < index) {
      const { since: _, within, ...progress } = entry.progress
      const { since } = known
      this.#all.set(name, { ...progress, ...hasEventPositions && within && { within }, ...since && { since } })
    }
    this.#hold()
    this.#history.trim()
    if (entry._tag !== "Report" && this.#all.has(name) !== (known !== undefined)) this.local.notify(name, entry._tag)
    return ConsumerEntries.reply(this.#all.get(name) ?? known)
  }

  /** Returns the consumer that is furthest behind, if its backlog has reached the limit. */
  findFull(bytesMax: number): string | undefined {
    if (this.#all.size === 0 || this.#history.bytes < bytesMax) return undefined
    const [slowest] = this.report(bytesMax).toSorted((a, b) => b.backlogBytes - a.backlogBytes)
    return slowest !== undefined && slowest.backlogBytes >= bytesMax ? slowest.name : undefined
  }

  report(backlogBytesMax: number): ReadonlyArray<ConsumerStatus> {
    return Array.from(this.#all, ([name, { error, failures, position, within }]) => {
      const { bytes, events } = this.#history.countAfter(position)
      const backlog = Math.max(0, events - (within?.count ?? 0))
      const status: ConsumerStatus = { name, position, backlog, backlogBytes: bytes, backlogBytesMax }
      if (!this.local.has(name)) Object.assign(status, { isMissing: true })
      return error === "" || events === 0 ? status : Object.assign(status, { failures, error })
    })
  }

  listWaiting(): NonNullable<OwnMachine["waitingConsumers"]> {
    return [...this.local.all].flatMap(({ name, waitsBecause: reason }) =>
      reason !== undefined ? [{ name, reason }] : this.#all.has(name) ? [] : [{ name }]
    )
  }

  renumber(renumbering: Renumbering): void {
    for (const [name, one] of this.#all) {
      const { position, since, within } = one
      this.#all.set(name, {
        ...one,
        position: renumbered(renumbering, position),
        ...within && { within: { ...within, index: renumbered(renumbering, within.index) } },
        ...since && { since: renumbered(renumbering, since) }
      })
    }
    for (const [name, index] of this.#dropped) this.#dropped.set(name, renumbered(renumbering, index))
    this.#hold()
  }

  capture(): Iterable<Uint8Array> {
    const format = [...this.#all.values()].some(({ since, within }) => since ?? within) ? 2 : 1
    return [stored.encode({ format, all: [...this.#all], dropped: [...this.#dropped] })]
  }

  /**
   * Call this before the history is restored. The history needs the consumers' positions to know
   * which events it must keep.
   */
  restore([piece]: ReadonlyArray<Uint8Array>): void {
    const { all = [], dropped = [] } = piece === undefined ? {} : stored.decode(piece)
    this.#all = new Map(all)
    this.#dropped = new Map(dropped)
    this.#hold()
  }
}
