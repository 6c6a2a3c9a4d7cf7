/** The positions of a machine's consumers. The history keeps every event after the lowest one. */
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../../domain/Entry.ts"
import { renumbered, type Renumbering } from "../../../domain/Numbering.ts"
import type { ConsumerStatus } from "../../status/OwnMachine.ts"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import { jsonBytes } from "../encoding/SchemaNotes.ts"
import type { EventHistory } from "./EventHistory.ts"

const stored = jsonBytes(Schema.Struct({
  format: Schema.Literal(1),
  all: Schema.Array(Schema.Tuple([Schema.String, ConsumerEntries.Progress])),
  dropped: Schema.Array(Schema.Tuple([Schema.String, Schema.Int]))
}))

export class Consumers {
  readonly name = "consumers"
  readonly #history: EventHistory
  #all = new Map<string, ConsumerEntries.Progress>()
  /** A program may still have a dropped consumer, which must not begin with the oldest event. */
  #dropped = new Map<string, LogIndex>()

  constructor(history: EventHistory) {
    this.#history = history
  }

  get size(): number {
    return this.#all.size + this.#dropped.size
  }

  has(name: string): boolean {
    return this.#all.has(name)
  }

  #hold(): void {
    this.#history.holdAfter(Math.min(...Array.from(this.#all.values(), ({ position }) => position)))
  }

  /** The reply depends on no event, because servers may keep different ones. */
  apply(entry: ConsumerEntries.ConsumerEntry): Uint8Array {
    const { name } = entry
    const { index } = this.#history
    const known = this.#all.get(name)
    if (entry._tag === "Drop") {
      if (this.#all.delete(name)) this.#dropped.set(name, index)
    } else if (entry._tag === "Open") {
      const position = entry.start === "now" ? index : this.#dropped.get(name) ?? 0
      this.#all.set(name, known ?? { position, hasBegun: false, failures: 0, error: "" })
      this.#dropped.delete(name)
    } else if (known !== undefined && known.position <= entry.progress.position && entry.progress.position < index) {
      this.#all.set(name, entry.progress)
    }
    this.#hold()
    this.#history.trim()
    return ConsumerEntries.reply(this.#all.get(name) ?? known)
  }

  /** Returns the consumer that is furthest behind, if its backlog has reached the limit. */
  findFull(bytesMax: number): string | undefined {
    if (this.#all.size === 0 || this.#history.bytes < bytesMax) return undefined
    const [slowest] = this.report(bytesMax).toSorted((a, b) => b.backlogBytes - a.backlogBytes)
    return slowest !== undefined && slowest.backlogBytes >= bytesMax ? slowest.name : undefined
  }

  report(backlogBytesMax: number): ReadonlyArray<ConsumerStatus> {
    return Array.from(this.#all, ([name, { error, failures, position }]) => {
      const { bytes, events } = this.#history.countAfter(position)
      const status: ConsumerStatus = { name, position, backlog: events, backlogBytes: bytes, backlogBytesMax }
      return error === "" || events === 0 ? status : Object.assign(status, { failures, error })
    })
  }

  renumber(renumbering: Renumbering): void {
    for (const [name, one] of this.#all) {
      this.#all.set(name, { ...one, position: renumbered(renumbering, one.position) })
    }
    for (const [name, index] of this.#dropped) this.#dropped.set(name, renumbered(renumbering, index))
    this.#hold()
  }

  capture(): Iterable<Uint8Array> {
    return [stored.encode({ format: 1, all: [...this.#all], dropped: [...this.#dropped] })]
  }

  /** Must precede the restore of the history, which needs the positions. */
  restore([piece]: ReadonlyArray<Uint8Array>): void {
    const { all = [], dropped = [] } = piece === undefined ? {} : stored.decode(piece)
    this.#all = new Map(all)
    this.#dropped = new Map(dropped)
    this.#hold()
  }
}
