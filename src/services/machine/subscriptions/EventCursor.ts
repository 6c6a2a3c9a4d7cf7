/** Tracks how far one subscriber has read in a machine's history of recent events. */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Emitted, Message } from "../encoding/SubscriptionMessages.ts"
import { unreadBytesMax } from "../Limits.ts"
import { type EventHistory, firstMessage, sizeOf } from "./EventHistory.ts"

export class EventCursor {
  readonly #history: EventHistory
  /**
   * Events that the history has dropped before this subscriber read them. Even a fast subscriber
   * needs these, because one batch of commands can emit more than the history holds.
   */
  #unread: Array<Emitted> = []
  #unreadBytes = 0
  #generation = 0
  /** The subscriber has got all events up to this index. */
  position: LogIndex

  constructor(history: EventHistory, after: LogIndex) {
    this.#history = history
    this.position = after
  }

  /**
   * Drops `#unread` if the history has been replaced, by a switch to another version of the machine
   * or by a snapshot. The kept events may then have an outdated encoding.
   */
  #dropOutdated(): void {
    if (this.#generation === this.#history.generation) return
    this.#generation = this.#history.generation
    this.#unread = []
    this.#unreadBytes = 0
  }

  /**
   * Keeps an entry that the history is about to drop, unless this subscriber has already read it.
   * The entry isn't copied, so all cursors that keep it share its memory.
   */
  readonly keep = (oldest: Emitted): void => {
    this.#dropOutdated()
    const kept = this.#unread.at(-1)?.index ?? this.position
    if (oldest.index <= kept || this.#history.lostUpTo(kept) !== undefined) return
    this.#unread.push(oldest)
    this.#unreadBytes += sizeOf(oldest)
    if (this.#unreadBytes <= unreadBytesMax) return
    this.#unread = []
    this.#unreadBytes = 0
  }

  /** Returns the subscriber's next message, or `undefined` if it has already got all events. */
  readonly next = (): Message | undefined => {
    this.#dropOutdated()
    const unread = this.#unread.splice(0, firstMessage(this.#unread, 0).length)
    for (const one of unread) this.#unreadBytes -= sizeOf(one)
    const lost = unread.length > 0 ? undefined : this.#history.lostUpTo(this.position)
    if (lost !== undefined) return { _tag: "Compacted", index: lost }
    const all = unread.length > 0 ? unread : this.#history.after(this.position)
    this.position = all.at(-1)?.index ?? Math.max(this.position, this.#history.index)
    return all.length === 0 ? undefined : { _tag: "Events", all }
  }
}
