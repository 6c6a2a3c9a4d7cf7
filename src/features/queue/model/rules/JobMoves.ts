/**
 * The writes that move a job into a state. They read nothing, so both the servers' rules and the
 * clients' transactions can use them. A *place* is the part of a waiting job's key that orders the
 * queue.
 */
import { hasFeature } from "../../../../support/Features.ts"
import type { JobHeader } from "../Job.ts"
import type { DispatchedJob } from "../JobCommands.ts"
import { delayedErrorMax, errorMax } from "../Limits.ts"
import { asSuspect, fits, longestKey, placeAfter, type QueueKeys } from "../QueueKeys.ts"
import { encodeFailure, encodeHeader, encodeOutcome } from "../QueueRecords.ts"

export interface Writer {
  /** The feature level whose rules apply. */
  readonly level: number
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

/** The view of the key-value store during one command. Reads see the command's earlier writes. */
export interface Keys extends Writer {
  /** The revision of the command. */
  readonly revision: number
  readonly get: (key: string) => Stored | undefined
  /** Returns the first `count` keys below a prefix, starting at the key `from` if given. */
  readonly first: (prefix: string, count: number, from?: string) => ReadonlyArray<Stored>
  readonly count: (prefix: string) => number
  /** Returns the key of a job that waits or is delayed. */
  readonly placeOf: (keys: QueueKeys, id: string) => Stored | undefined
  /** Updates a job's flow after the job has ended. It is present from feature level 4 on. */
  readonly follow?: (id: string) => void
  /** Tells a worker of its new jobs. `room` is the number of further ones that it can take. */
  readonly deliver?: (worker: string, jobs: ReadonlyArray<DispatchedJob>, room: number) => void
}

export class Moves {
  readonly #writer: Writer
  readonly #keys: QueueKeys
  readonly #revision: number
  /** The sequence number for the next job's place. It orders jobs that have the same revision. */
  next: number
  /**
   * The groups that these writes have changed. In each of them, another job may now be able to run.
   */
  readonly groups = new Set<string>()
  /** The number of jobs that have begun to wait for a worker. */
  waiting = 0

  /**
   * A job that this object puts into the queue goes behind the jobs that were added up to
   * `revision`. `next` is the first sequence number for the places of such jobs.
   */
  constructor(writer: Writer, keys: QueueKeys, revision: number, next: number = 0) {
    this.#writer = writer
    this.#keys = keys
    this.#revision = revision
    this.next = next
  }

  /**
   * Returns the job's group, unless its name is too long for a key. Earlier versions accepted such
   * names, and their jobs are treated as having no group.
   */
  #groupOf(id: string, { options }: JobHeader): string | undefined {
    const group = options?.group?.name
    return group !== undefined && fits(longestKey(this.#keys, id, group)) ? group : undefined
  }

  /**
   * Lets a job wait for a worker. A job in a group must already have its *turn*, which is its
   * group's permission to run (`GroupRules.ts`).
   */
  offer(id: string, header: JobHeader, revision: number = this.#revision): void {
    this.offerAt(id, header, placeAfter(revision, this.next++, header.options?.priority))
  }

  offerAt(id: string, header: JobHeader, place: string): void {
    const isSuspect = header.options?.crashes !== undefined && hasFeature(this.#writer, "suspects")
    this.#writer.put(this.#keys.waitingAt(isSuspect ? asSuspect(place) : place, id), encodeHeader(header))
    this.waiting++
  }

  /**
   * Queues a job. A job in a group goes into the group's own queue, and any other job waits for a
   * worker. `given` is the job's place. By default, the job goes to the end.
   */
  wait(id: string, header: JobHeader, given?: string): void {
    const group = this.#groupOf(id, header)
    const place = given ?? placeAfter(this.#revision, this.next++, header.options?.priority)
    if (group === undefined) return this.offerAt(id, header, place)
    this.#writer.put(`${this.#keys.waitingIn(group)}${place}/${id}`, encodeHeader(header))
    this.groups.add(group)
  }

  endTurn(id: string, header: JobHeader): void {
    const group = this.#groupOf(id, header)
    if (group === undefined) return
    this.#writer.delete(`${this.#keys.turnsOf(group)}${id}`)
    this.groups.add(group)
  }

  delay(id: string, header: JobHeader, dueMs: number, delayMs: number, error?: string): void {
    this.#writer.put(
      this.#keys.delayedUntil(dueMs, id),
      encodeHeader(header, delayMs, error?.slice(0, delayedErrorMax))
    )
    this.endTurn(id, header)
  }

  /** Marks a job as failed for good. */
  fail(id: string, header: JobHeader, error: string, atMs: number): void {
    this.#writer.put(this.#keys.failedAt(atMs, id), encodeFailure(header, error.slice(0, errorMax)))
    this.#writer.put(this.#keys.endOf(id), encodeOutcome("failed", atMs))
    this.endTurn(id, header)
  }
}
