/**
 * Sends the transactions of a worker, and finds out which jobs they have claimed.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as KeyValueClient from "../../kv/Client.ts"
import type { QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import * as Txn from "../../kv/Txn.ts"
import { stillHeld, type Taken } from "./QueueClaims.ts"
import { pauses, type Worker } from "./QueueLease.ts"
import {
  type Candidate,
  claimAll,
  type Claimed,
  type Ended,
  type Found,
  type Look,
  makeTxn,
  nothing,
  type Part
} from "./QueueRounds.ts"
import { isAlive } from "./QueueWakes.ts"

type RequestError = KeyValueClient.WriteError | KeyValueClient.RangeError

interface Hooks {
  /** Tells the others again that the worker takes part. */
  readonly register: (worker: Worker) => Effect.Effect<void, RequestError>
  /** Called as soon as it is known whether a transaction has stored the ends of attempts. */
  readonly confirmEnds: (ended: ReadonlyArray<Ended>, isStored: boolean) => void
}

/** The result of a transaction. */
interface Sent {
  readonly jobs: ReadonlyArray<Taken>
  readonly found: Found
  readonly isPaused: boolean
  readonly revision: number
}

const sentNothing: Sent = { jobs: [], found: nothing, isPaused: false, revision: 0 }

export class Claimer {
  readonly #store: KeyValueClient.Service
  readonly #keys: QueueKeys
  readonly #hooks: Hooks

  constructor(store: KeyValueClient.Service, keys: QueueKeys, hooks: Hooks) {
    this.#store = store
    this.#keys = keys
    this.#hooks = hooks
  }

  readonly send = Effect.fnUntraced({ self: this }, function*(
    this: Claimer,
    worker: Worker,
    part: Part,
    look: Look | undefined
  ): Effect.fn.Return<Sent, RequestError> {
    const { candidates, ended } = part
    const sent = yield* Effect.result(this.#store.txn(makeTxn(this.#keys, worker.id, part, look)))
    this.#hooks.confirmEnds(ended, Result.isSuccess(sent))
    if (Result.isFailure(sent)) {
      if (candidates.length > 0) return yield* this.#claimAgain(worker, candidates)
      return ended.length === 0 ? yield* sent.failure : sentNothing
    }
    const { results: [claimed], revision } = sent.success
    // Somebody has deleted the worker's key, so that the others count it as dead.
    if (claimed?.succeeded !== true) return yield* Effect.as(this.#hooks.register(worker), sentNothing)
    const [claims, found] = claimed.results
    if (found.isIdle) look?.idle.registered(revision)
    if (!claims.succeeded) return { jobs: [], found, isPaused: true, revision }
    const jobs = yield* this.#received(worker, candidates, claims.results[0], revision)
    return { jobs, found, isPaused: false, revision }
  })

  /** An attempt without an answer may have claimed the jobs. They are then found as running. */
  readonly #claimAgain = Effect.fnUntraced({ self: this }, function*(
    this: Claimer,
    worker: Worker,
    candidates: ReadonlyArray<Candidate>
  ) {
    const attempt = this.#store.txn(
      Txn.if(isAlive(this.#keys, worker.id)).then(claimAll(this.#keys, worker.id, candidates, true))
    )
    const done = yield* Effect.retry(attempt, pauses)
    if (!done.succeeded) return yield* Effect.as(this.#hooks.register(worker), sentNothing)
    const jobs = yield* this.#received(worker, candidates, done.results[0], done.revision)
    return { ...sentNothing, jobs }
  })

  /** Returns the jobs that a transaction has claimed. */
  #received(
    worker: Worker,
    candidates: ReadonlyArray<Candidate>,
    { results }: Claimed,
    claimedAt: number
  ): Effect.Effect<ReadonlyArray<Taken>> {
    const jobs = candidates.flatMap(({ id, key, ticket }, index): ReadonlyArray<Taken> => {
      const result = results[index]
      if (result === undefined) return []
      const [revision, job] = result.succeeded
        ? [claimedAt, result.results[2]]
        : [result.results[0]?.createRevision, result.results[1]]
      if (revision === undefined || job === undefined) return []
      const claim = { keys: this.#keys, id, worker: worker.id, ticket, revision, index }
      return [{ ...claim, by: worker, element: job.value, waitedAt: key }]
    })
    return this.confirm(worker, jobs)
  }

  /**
   * Leaves out jobs that others have taken over. That is possible if the answer took so long that
   * the worker's lease may have ended.
   */
  confirm(worker: Worker, jobs: ReadonlyArray<Taken>): Effect.Effect<ReadonlyArray<Taken>> {
    return Effect.suspend(() =>
      jobs.length === 0 || worker.isAlive()
        ? Effect.succeed(jobs)
        : Effect.orDie(Effect.retry(stillHeld(this.#store, jobs), pauses))
    )
  }
}
