/**
 * The jobs that a worker holds, until their end is stored. While the worker claims jobs, its
 * transactions also store the ends of earlier ones.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as KeyValueClient from "../../kv/Client.ts"
import { type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeTicket } from "../../kv/jobs/QueueRecords.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import { endAttempt, type Ending, type InBackground, release, settle, type Taken, unclaim } from "./QueueClaims.ts"
import { pauses } from "./QueueLease.ts"
import type { Ended } from "./QueueRounds.ts"

/** Jobs that take less time are quick. Other jobs can keep the program busy meanwhile. */
const quickMs = 20

export class HeldJobs {
  readonly #store: KeyValueClient.Service
  readonly #clock: LeaderClock
  readonly #inBackground: InBackground
  readonly #onEnded: () => void
  readonly #all = new Set<Taken>()
  /** The ends of attempts that the next transaction stores. */
  readonly #ended = new Set<Ended>()
  /** The revision at which a job was last returned to its place. */
  returnedAt = 0
  #quickEnds = 0
  /** True while there is a next transaction. */
  #isClaiming = false

  constructor(
    store: KeyValueClient.Service,
    clock: LeaderClock,
    inBackground: InBackground,
    onEnded: () => void
  ) {
    this.#store = store
    this.#clock = clock
    this.#inBackground = inBackground
    this.#onEnded = onEnded
  }

  get all(): ReadonlySet<Taken> {
    return this.#all
  }

  /** True if ends wait for the next transaction. */
  get hasEnds(): boolean {
    return this.#ended.size > 0
  }

  add(job: Taken): void {
    this.#all.add(job)
  }

  /** Called before the worker claims jobs. */
  begin(): void {
    this.#isClaiming = true
  }

  /** Called when the worker claims no more jobs for now. */
  stop(): void {
    this.#isClaiming = false
    this.confirmEnds([...this.#ended], false)
  }

  /** Returns the ends that the next transaction stores. */
  takeEnds(): ReadonlyArray<Ended> {
    const ended = [...this.#ended]
    this.#ended.clear()
    return ended
  }

  /** Returns the number of quick jobs that have ended since the latest call. */
  takeQuickEnds(): number {
    const count = this.#quickEnds
    this.#quickEnds = 0
    return count
  }

  confirmEnds(ended: ReadonlyArray<Ended>, isStored: boolean): void {
    for (const one of ended) {
      this.#ended.delete(one)
      Deferred.doneUnsafe(one.isStored, Effect.succeed(isStored))
    }
  }

  /** Changes a claimed job in a transaction of its own, and repeats that until it is stored. */
  #settle(
    job: Taken,
    change: Effect.Effect<unknown, KeyValueClient.WriteError>,
    waitMs: number = job.by.ttlMs
  ): Effect.Effect<void> {
    const settled = Effect.tap(change, () => Effect.sync(() => this.#all.delete(job)))
    return settle(settled, job, waitMs, this.#inBackground)
  }

  /** Returns a job that was not started to its place. */
  unclaim(job: Taken): Effect.Effect<void> {
    const change = Effect.tap(
      unclaim(this.#store, job),
      ({ revision }) => Effect.sync(() => void (this.returnedAt = Math.max(this.returnedAt, revision)))
    )
    return this.#settle(job, change)
  }

  /**
   * Returns jobs that this worker was given while it did not watch its key. They are among those
   * that are `running`.
   */
  returnMissed(keys: QueueKeys, worker: string, running: ReadonlyArray<KeyValueClient.Entry>): Effect.Effect<void> {
    const known = new Set([...this.#all].map(({ revision }) => revision))
    const missed = running.filter(({ createRevision }) => !known.has(createRevision))
    return Effect.forEach(missed, ({ createRevision, key, value }, index) => {
      const { id } = splitKey(keys.running, key)
      const ticket = decodeTicket(value)
      const claim = { keys, id, worker, ticket, revision: createRevision, index }
      return Effect.orDie(Effect.retry(release(this.#store, claim, ticket.attempts - 1), pauses))
    }, { discard: true })
  }

  /** Makes a job available again at once. */
  release(job: Taken, attempts: number): Effect.Effect<void> {
    return this.#settle(job, release(this.#store, job, attempts))
  }

  /**
   * Stores how an attempt has ended. `otherwise` returns what to store instead after an error that
   * would come again.
   */
  readonly end = Effect.fnUntraced({ self: this }, function*(
    this: HeldJobs,
    job: Taken,
    ending: Effect.Effect<Ending, KeyValueClient.WriteError>,
    otherwise: (error: KeyValueClient.WriteError) => typeof ending | undefined = () => undefined
  ) {
    job.hasEnded = true
    const first = this.#isClaiming ? yield* Effect.option(ending) : Option.none()
    if (Option.isSome(first) && (yield* this.#endWithOthers(job, first.value))) return
    const store = (some: typeof ending) => Effect.flatMap(some, (ending) => this.#store.txn(endAttempt(job, ending)))
    const alone = Effect.catch(store(ending), (error) => store(otherwise(error) ?? Effect.fail(error)))
    yield* this.#settle(job, alone, job.by.ttlMs / 2)
  })

  /** Lets the next transaction store the end of an attempt. Returns false if that has failed. */
  #endWithOthers(job: Taken, ending: Ending): Effect.Effect<boolean> {
    return Effect.suspend(() => {
      if (this.#clock.elapsedMs - (job.startedMs ?? 0) < quickMs) this.#quickEnds++
      const ended: Ended = { claim: job, ending, isStored: Deferred.makeUnsafe() }
      this.#ended.add(ended)
      this.#onEnded()
      return Deferred.await(ended.isStored).pipe(
        Effect.interruptible,
        Effect.timeoutOrElse({
          duration: job.by.ttlMs / 2,
          orElse: () => Effect.sync(() => this.#ended.delete(ended) && false)
        }),
        Effect.tap((isStored) => Effect.sync(() => isStored && this.#all.delete(job)))
      )
    })
  }
}
