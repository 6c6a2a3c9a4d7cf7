/** The positions of a machine's consumers. The history keeps every event after the lowest one. */
import * as Schema from "effect/Schema"
import { renumbered, type Renumbering } from "../../../domain/Numbering.ts"
import type { ConsumerStatus } from "../../status/OwnMachine.ts"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import { jsonBytes } from "../encoding/SchemaNotes.ts"
import type { EventHistory } from "./EventHistory.ts"

const stored = jsonBytes(Schema.Struct({
  format: Schema.Literal(1),
  all: Schema.Array(Schema.Tuple([Schema.String, ConsumerEntries.Progress]))
}))

export class Consumers {
  readonly name = "consumers"
  readonly #history: EventHistory
  #all = new Map<string, ConsumerEntries.Progress>()

  constructor(history: EventHistory) {
    this.#history = history
  }

  get size(): number {
    return this.#all.size
  }

  #hold(): void {
    this.#history.holdAfter(Math.min(...Array.from(this.#all.values(), ({ position }) => position)))
  }

  /** The reply depends on no event, because servers may keep different ones. */
  apply(entry: ConsumerEntries.ConsumerEntry): Uint8Array {
    const { name } = entry
    const { index } = this.#history
    const known = this.#all.get(name)
    if (entry._tag === "Drop") this.#all.delete(name)
    else if (entry._tag === "Open") {
      this.#all.set(name, known ?? { position: entry.start === "now" ? index : 0, failures: 0, error: "" })
    } else if (known !== undefined && known.position <= entry.progress.position && entry.progress.position < index) {
      this.#all.set(name, entry.progress)
    }
    this.#hold()
    this.#history.trim()
    return ConsumerEntries.reply((this.#all.get(name) ?? known)?.position)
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
      return failures === 0 || events === 0 ? status : Object.assign(status, { failures, error })
    })
  }

  renumber(renumbering: Renumbering): void {
    for (const [name, one] of this.#all) {
      this.#all.set(name, { ...one, position: renumbered(renumbering, one.position) })
    }
    this.#hold()
  }

  capture(): Iterable<Uint8Array> {
    return [stored.encode({ format: 1, all: [...this.#all] })]
  }

  /** Must precede the restore of the history, which needs the positions. */
  restore([piece]: ReadonlyArray<Uint8Array>): void {
    this.#all = new Map(piece === undefined ? [] : stored.decode(piece).all)
    this.#hold()
  }
}
