/**
 * Turns the messages of a subscription to the store into the updates that an etcd client's watch
 * receives.
 */
import * as WatchFrames from "../../../layers/kv/full-path/WatchFrames.ts"
import { fragmentBytes } from "../Limits.ts"
import type { Event } from "../Messages.ts"
import type { Given, TypeOf } from "../Protobuf.ts"
import { toKeyValue } from "./Operations.ts"

export type EtcdEvent = Given<TypeOf<typeof Event>>

export type Update =
  /** The watch delivers all changes after `revision`. */
  | { readonly _tag: "Started"; readonly revision: number }
  /** `isFragment` is true if more events of the same revision follow. */
  | {
    readonly _tag: "Events"
    readonly revision: number
    readonly events: ReadonlyArray<EtcdEvent>
    readonly isFragment: boolean
  }
  | { readonly _tag: "Progress"; readonly revision: number }
  | { readonly _tag: "Compacted"; readonly revision: number }

const put = 0
const deletion = 1

export const toEvent = (change: WatchFrames.Change, revision: number): EtcdEvent => {
  const previous = change.previous === undefined ? {} : { prevKv: toKeyValue(change.previous) }
  return change._tag === "Put"
    ? { type: put, kv: toKeyValue(change.item), ...previous }
    : { type: deletion, kv: { key: change.key, modRevision: BigInt(revision) }, ...previous }
}

/** An upper bound on the encoded size of an event without its keys and values, in bytes. */
const numberBytes = 128

const sizeOf = ({ kv, prevKv }: EtcdEvent): number =>
  [kv?.key, kv?.value, prevKv?.key, prevKv?.value].reduce((sum, bytes) => sum + (bytes?.length ?? 0), numberBytes)

/**
 * Splits events into fragments of at most `fragmentBytes`. An event that is larger than that gets a
 * fragment of its own.
 */
export const inFragments = (events: ReadonlyArray<EtcdEvent>): ReadonlyArray<ReadonlyArray<EtcdEvent>> => {
  const parts: Array<Array<EtcdEvent>> = []
  let bytes = Infinity
  for (const event of events) {
    bytes += sizeOf(event)
    if (bytes > fragmentBytes) {
      parts.push([])
      bytes = sizeOf(event)
    }
    parts.at(-1)?.push(event)
  }
  return parts
}

export class WatchUpdates {
  readonly #hasFragments: boolean
  /** Events that are not returned yet. */
  #events: Array<EtcdEvent> = []
  /** The number of events at the start of `#events` whose revisions have arrived completely. */
  #complete = 0
  /** The revision of the latest event. */
  #revision = 0
  /** Everything up to and including this revision has been returned. -1 before the start. */
  reached = -1

  constructor(hasFragments: boolean) {
    this.#hasFragments = hasFragments
  }

  /**
   * Decodes one message of the subscription, and returns the updates to send. A message holds
   * either changes, or a single notice such as `Progress`, and never both. So putting the changes
   * first in the result doesn't reorder anything.
   */
  take(message: Uint8Array): ReadonlyArray<Update> {
    const updates: Array<Update> = []
    for (const event of WatchFrames.decode(message)) {
      if (event._tag === "Changed") {
        this.#add(event)
        continue
      }
      // The store sends `Started` again when the cluster assigns an id to its timeline (its history
      // since the last restore). Pass on only the first `Started`, because the etcd client expects
      // one.
      if (event._tag === "Started" && this.reached >= 0) continue
      if (event._tag !== "Compacted") this.reached = event.revision
      updates.push(event)
    }
    return [...this.#takeEvents(), ...updates]
  }

  #add({ changes, isLast, revision }: Extract<WatchFrames.WatchEvent, { readonly _tag: "Changed" }>): void {
    for (const change of changes) this.#events.push(toEvent(change, revision))
    this.#revision = revision
    if (!isLast) return
    this.#complete = this.#events.length
    this.reached = revision
  }

  /**
   * Removes and returns the events that can be sent. A client that accepts no fragments gets a
   * revision's events only when all of them have arrived.
   */
  #takeEvents(): ReadonlyArray<Update> {
    const isComplete = this.#complete === this.#events.length
    const events = this.#hasFragments ? this.#events : this.#events.slice(0, this.#complete)
    if (events.length === 0) return []
    this.#events = this.#events.slice(events.length)
    this.#complete = 0
    const parts = this.#hasFragments ? inFragments(events) : [events]
    return parts.map((part, i) => ({
      _tag: "Events",
      revision: this.#hasFragments ? this.#revision : this.reached,
      events: part,
      isFragment: i < parts.length - 1 || (this.#hasFragments && !isComplete)
    }))
  }
}
