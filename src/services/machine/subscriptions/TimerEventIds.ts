/**
 * Makes and keeps the ids of the events that timers emit.
 *
 * After a restore, a timer that has already fired in the lost history fires again, in another log
 * entry. Its events must then get their former ids, so these can't come from that entry, as other
 * ids do (`EventIds.ts`). They come from the *firing* instead: the timer's name, its time, and its
 * origin, which is the entry or the earlier firing that has set it.
 *
 * An id also covers the event's content. The restored state may differ from the lost one, and a
 * receiver must not drop the event for one order because it has got the event for another.
 */
import * as Schema from "effect/Schema"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import { renumbered, type Renumbering } from "../../../domain/Numbering.ts"
import type { Steps } from "../../scheduling/SlicedWork.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import { inGroups, type Part } from "../encoding/ReducerContent.ts"

/** A timer that fires (`typed/Timers.ts`). */
interface Fired {
  readonly name: string
  readonly atMs: number
  readonly origin?: string
  readonly askedMs?: number
}

const Entry = Schema.Tuple([Schema.Int, Schema.Array(Schema.String)])
type Entry = typeof Entry.Type

const pieces = jsonBytes(Schema.Struct({ format: Schema.Literal(1), entries: Schema.Array(Entry) }))

/** An id is a hash of 128 bits, in hexadecimal digits. */
const idLength = 32

const hashOf = (label: string, content: Uint8Array | string): string =>
  process.getBuiltinModule("node:crypto").createHash("sha256").update(label).update(content).digest()
    .toString("hex", 0, idLength / 2)

/**
 * Uses the time that the handler gave. A schedule that catches up after a restore sets its timers
 * in the past, so their `atMs` is moved to the present, and differs from the lost one.
 */
const firingOf = ({ askedMs, atMs, name, origin = "" }: Fired): string => hashOf(`${origin} ${askedMs ?? atMs} `, name)

/** Returns the origin for the timers that a handler sets: its firing, or else its entry. */
export const originOf = ({ index, term }: EntryId, fired: Fired | undefined): string =>
  fired === undefined ? `${term}-${index}` : firingOf(fired)

/** Returns the ids for the events of one firing. Equal events must have equal `contents`. */
export const idsOf = (fired: Fired, contents: ReadonlyArray<Uint8Array>): ReadonlyArray<string> => {
  const firing = firingOf(fired)
  const counts = new Map<string, number>()
  return contents.map((content) => {
    // Count only equal events, so that an id doesn't depend on the other events of the firing.
    const first = hashOf(`${firing} 0 `, content)
    const count = counts.get(first) ?? 0
    counts.set(first, count + 1)
    return count === 0 ? first : hashOf(`${firing} ${count} `, content)
  })
}

function* encoded(all: ReadonlyArray<Entry>): Generator<Uint8Array> {
  for (const entries of inGroups(all, ([, ids]) => ids.length * idLength)) yield pieces.encode({ format: 1, entries })
}

/**
 * The ids of the timers' events that the history still has. They are stored, because a switch of
 * versions converts the events, and must not change their ids.
 */
export class TimerEventIds implements Part {
  readonly name = "ids of timers' events"
  /** An entry that fires timers has no other events. The map is in the order of the indices. */
  #byIndex = new Map<LogIndex, Array<string>>()

  get size(): number {
    return this.#byIndex.size
  }

  /** Records the ids of further events of the entry at `index`. */
  add(index: LogIndex, ids: ReadonlyArray<string>): void {
    const known = this.#byIndex.get(index)
    if (known === undefined) this.#byIndex.set(index, [...ids])
    else for (const id of ids) known.push(id)
  }

  find(index: LogIndex, place: number): string | undefined {
    return this.#byIndex.get(index)?.[place]
  }

  dropUpTo(floor: LogIndex): void {
    for (const index of this.#byIndex.keys()) {
      if (index > floor) return
      this.#byIndex.delete(index)
    }
  }

  renumber(renumbering: Renumbering): void {
    this.#byIndex = new Map(Array.from(this.#byIndex, ([index, ids]) => [renumbered(renumbering, index), ids]))
  }

  capture(): Iterable<Uint8Array> {
    return encoded([...this.#byIndex])
  }

  *restore(stored: ReadonlyArray<Uint8Array>): Steps<void> {
    const byIndex = new Map<LogIndex, Array<string>>()
    for (const piece of stored) {
      for (const [index, ids] of pieces.decode(piece).entries) byIndex.set(index, [...ids])
      yield
    }
    this.#byIndex = byIndex
  }
}
