/**
 * Makes the ids of events from the term and the original index of their entry. Receivers use the
 * ids to drop repetitions.
 *
 * An index alone would not do. After `titan recover`, a new entry can get the index of a lost entry
 * whose events were already delivered, and the new events would look like repetitions. A recovery
 * also gives the last entries other indices, so a real repetition would look new. A term and an
 * index together name one entry for ever.
 */
import * as Schema from "effect/Schema"
import type { LogIndex, Term } from "../../../domain/Entry.ts"
import type { Renumbering } from "../../../domain/Numbering.ts"

/**
 * The entries from the index `from` on have this term. Recoveries have raised their indices by
 * `shift`.
 */
const Span = Schema.Struct({ from: Schema.Int, term: Schema.Int, shift: Schema.Int })
type Span = typeof Span.Type

export const Stored = Schema.Struct({ format: Schema.Literal(1), spans: Schema.Array(Span) })

/**
 * The span for events that were emitted before the cluster had the feature level for event ids.
 * Snapshots of the lower levels store no terms, so all servers use the term 0 for these events.
 */
const beforeIds: Span = { from: 0, term: 0, shift: 0 }

export class EventIds {
  #spans: ReadonlyArray<Span> = []

  #spanOf(index: LogIndex): Span {
    return this.#spans.findLast(({ from }) => from <= index) ?? beforeIds
  }

  /**
   * Records the term of an entry with events. `floor` is the index up to which the history has
   * dropped its events.
   */
  add(index: LogIndex, term: Term, floor: LogIndex): void {
    const last = this.#spans.at(-1) ?? beforeIds
    if (last.term === term && last.shift === 0) return
    const first = this.#spans.indexOf(this.#spanOf(floor))
    this.#spans = [...this.#spans.slice(Math.max(first, 0)), { from: index, term, shift: 0 }]
  }

  /** Returns the id of an event. `place` is its position among the events of its entry, from 0. */
  idOf(index: LogIndex, place: number): string {
    const { shift, term } = this.#spanOf(index)
    return `${term}-${index - shift}-${place}`
  }

  renumber({ after, by }: Renumbering): void {
    if (this.#spans.length === 0) return
    const moved = [{ ...this.#spanOf(after), from: after + 1 }, ...this.#spans.filter(({ from }) => from > after)]
    this.#spans = [
      ...this.#spans.filter(({ from }) => from <= after),
      ...moved.map(({ from, shift, term }) => ({ from: from + by, term, shift: shift + by }))
    ]
  }

  capture(): typeof Stored.Type | undefined {
    return this.#spans.length === 0 ? undefined : { format: 1, spans: this.#spans }
  }

  restore(stored: typeof Stored.Type | undefined): void {
    this.#spans = stored?.spans ?? []
  }
}
