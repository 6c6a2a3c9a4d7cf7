/**
 * The changes that move a job into a state. They read nothing, so both the rules of the servers and
 * the transactions of clients consist of them.
 */
import type { Given } from "./JobCommands.ts"
import { asSuspect, fits, longestKey, placeAfter, type QueueKeys } from "./QueueKeys.ts"
import { encodeTicket, type Ticket } from "./QueueRecords.ts"

export interface Writer {
  /** The feature level whose rules apply. The transactions of clients have none. */
  readonly level?: number
  readonly put: (key: string, value: string | Uint8Array, lease?: number) => void
  readonly delete: (key: string) => void
}

export interface Stored {
  readonly key: string
  readonly value: Uint8Array
  readonly revision: number
  readonly createRevision: number
  readonly lease: number
}

/** The store during one command. Reads see its earlier changes. */
export interface Keys extends Writer {
  /** The revision of the command. */
  readonly revision: number
  readonly level: number
  readonly get: (key: string) => Stored | undefined
  /** Only the rules of level 4 begin `from` a later key. */
  readonly first: (prefix: string, count: number, from?: string) => ReadonlyArray<Stored>
  readonly count: (prefix: string) => number
  /** Returns the key of a job that waits or is delayed. */
  readonly placeOf?: (keys: QueueKeys, id: string) => Stored | undefined
  /** Brings the flow of a job up to date with its end, from level 4 on. */
  readonly follow?: (id: string) => void
  /** Tells a worker of its new jobs. `room` is the number of further ones that it can take. */
  readonly deliver?: (worker: string, jobs: ReadonlyArray<Given>, room: number) => void
}

/** The longest errors that are kept, in characters. A job can be delayed many times. */
export const errorMax = 16_384
const delayedErrorMax = 2048

export class Moves {
  readonly #writer: Writer
  readonly #keys: QueueKeys
  readonly #revision: number
  /** Orders the jobs that wait behind the same revision. */
  next: number
  /** The groups in which a job may get a turn now. */
  readonly groups = new Set<string>()
  /** The number of jobs that have begun to wait for a worker. */
  waiting = 0

  /** Jobs wait behind those that were added up to `revision`. `next` orders them. */
  constructor(writer: Writer, keys: QueueKeys, revision: number, next: number = 0) {
    this.#writer = writer
    this.#keys = keys
    this.#revision = revision
    this.next = next
  }

  /** Earlier versions accepted groups that are too long for a key. Such jobs need no turn. */
  #groupOf(id: string, { terms }: Ticket): string | undefined {
    const group = terms?.group?.name
    return group !== undefined && fits(longestKey(this.#keys, id, group)) ? group : undefined
  }

  /** Lets a job wait for a worker. If it belongs to a group, it must have its turn. */
  offer(id: string, ticket: Ticket, revision: number = this.#revision): void {
    this.#offerAt(id, ticket, placeAfter(revision, this.next++, ticket.terms?.priority))
  }

  #offerAt(id: string, ticket: Ticket, place: string): void {
    const isSuspect = ticket.terms?.crashes !== undefined && (this.#writer.level ?? 0) >= 4
    this.#writer.put(this.#keys.waitingAt(isSuspect ? asSuspect(place) : place, id), encodeTicket(ticket))
    this.waiting++
  }

  /** Lets a job wait for a worker, or first for its turn. Without a place, it goes to the end. */
  wait(id: string, ticket: Ticket, given?: string): void {
    const group = this.#groupOf(id, ticket)
    const place = given ?? placeAfter(this.#revision, this.next++, ticket.terms?.priority)
    if (group === undefined) return this.#offerAt(id, ticket, place)
    this.#writer.put(`${this.#keys.waitingIn(group)}${place}/${id}`, encodeTicket(ticket))
    this.groups.add(group)
  }

  endTurn(id: string, ticket: Ticket): void {
    const group = this.#groupOf(id, ticket)
    if (group === undefined) return
    this.#writer.delete(`${this.#keys.turnsOf(group)}${id}`)
    this.groups.add(group)
  }

  delay(id: string, ticket: Ticket, dueMs: number, delayMs: number, error?: string): void {
    this.#writer.put(
      this.#keys.delayedUntil(dueMs, id),
      encodeTicket(ticket, delayMs, error?.slice(0, delayedErrorMax))
    )
    this.endTurn(id, ticket)
  }

  /** Turns a job into a dead letter. */
  bury(id: string, ticket: Ticket, error: string, atMs: number): void {
    this.#writer.put(this.#keys.failedAt(atMs, id), JSON.stringify({ ...ticket, error: error.slice(0, errorMax) }))
    this.#writer.put(this.#keys.endOf(id), `failed ${atMs}`)
    this.endTurn(id, ticket)
  }
}
