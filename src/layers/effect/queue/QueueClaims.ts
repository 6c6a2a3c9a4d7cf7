/**
 * Claims of jobs, and how they end.
 *
 * The revision of a claim is its fencing token: every change of a claimed job compares it, so that
 * a worker whose job was taken over changes nothing.
 */
import * as Effect from "effect/Effect"
import type * as KeyValueClient from "../../kv/Client.ts"
import { placeAfter, type QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import {
  encodeDelayed,
  encodeEnd,
  encodeFailure,
  encodeTicket,
  type End,
  type Ticket
} from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { pauses, type Worker } from "./QueueLease.ts"
import { idleWorkers, run, wake } from "./QueueWakes.ts"

/** A job that a worker has claimed. */
export interface Claim {
  readonly keys: QueueKeys
  readonly id: string
  readonly worker: string
  readonly ticket: Ticket
  /** The revision of the claim. */
  readonly revision: number
  /** Orders the claims of one revision. */
  readonly index: number
}

/** A claimed job, as its taker gets it. */
export interface Taken extends Claim {
  readonly by: Worker
  readonly element: Uint8Array
  /** The key at which the job waited. */
  readonly waitedAt: string
  /** When its taker got it. */
  startedMs?: number
  /** True once the attempt has ended, before that is stored. */
  hasEnded?: boolean
}

export const isMine = ({ id, keys, revision, worker }: Claim): Txn.Condition =>
  Txn.createRevision(keys.runningAt(worker, id)).is(revision)

/**
 * Returns the claims that still hold. Others take over the jobs of a worker whose lease has ended.
 */
export const stillHeld = <C extends Claim>(store: KeyValueClient.Service, claims: ReadonlyArray<C>) =>
  Effect.map(
    run(store, ...claims.map(({ id, keys, worker }) => Txn.get(keys.runningAt(worker, id)))),
    ({ results }): ReadonlyArray<C> => claims.filter(({ revision }, i) => results[i]?.createRevision === revision)
  )

/** The operations that end an attempt, besides the deletion of its claim. */
export type Ending = ReadonlyArray<Txn.Operation<unknown>>

/** Returns the transaction that ends an attempt, unless others have taken over the job. */
export const endAttempt = (claim: Claim, ending: Ending) =>
  Txn.if(isMine(claim)).then(Txn.delete(claim.keys.runningAt(claim.worker, claim.id)), ...ending)

/** Lets the next job of the group run. */
export const endTurn = (keys: QueueKeys, id: string, { terms }: Ticket): Ending =>
  terms?.group === undefined ? [] : [Txn.delete(`${keys.turnsOf(terms.group.name)}${id}`)]

/** Returns the operations that turn a job into a dead letter. */
export const bury = (keys: QueueKeys, id: string, ticket: Ticket, error: string, at: number): Ending => [
  Txn.put(keys.failedAt(at, id), encodeFailure({ ...ticket, error })),
  Txn.put(keys.endOf(id), encodeEnd({ type: "failed", at })),
  ...endTurn(keys, id, ticket)
]

/** Completes a job, and stores its end if there is one. */
export const complete = ({ id, keys, ticket }: Claim, end?: End, options?: Txn.PutOptions): Ending => [
  Txn.delete(keys.job(id)),
  ...(end === undefined ? [] : [Txn.put(keys.endOf(id), encodeEnd(end), options)]),
  ...endTurn(keys, id, ticket)
]

export const retryAt = ({ id, keys, ticket }: Claim, atMs: number, delayMs: number, error: string): Ending => [
  Txn.put(keys.delayedUntil(atMs, id), encodeDelayed(ticket, delayMs, error)),
  ...endTurn(keys, id, ticket)
]

/**
 * Returns the operation that lets a job wait for a worker again. If it belongs to a group, it keeps
 * its turn.
 */
export const waitAgain = (keys: QueueKeys, id: string, ticket: Ticket, revision: number, next: number) =>
  Txn.put(keys.waitingAt(placeAfter(revision, next, ticket.terms?.priority), id), encodeTicket(ticket))

/** Returns the operation that lets a job wait for a worker, or first for its turn in its group. */
export const wait = (keys: QueueKeys, id: string, ticket: Ticket, revision: number, next: number) => {
  const group = ticket.terms?.group
  if (group === undefined) return waitAgain(keys, id, ticket, revision, next)
  const place = placeAfter(revision, next, ticket.terms?.priority)
  return Txn.put(`${keys.waitingIn(group.name)}${place}/${id}`, encodeTicket(ticket))
}

/**
 * Makes a job available again, behind the jobs that waited when it was claimed, so that a job which
 * is interrupted again and again does not block the others.
 */
export const release = Effect.fnUntraced(function*(store: KeyValueClient.Service, claim: Claim, attempts: number) {
  const { id, index, keys, revision, ticket } = claim
  const { results: [idle] } = yield* run(store, idleWorkers(keys))
  const again = waitAgain(keys, id, { ...ticket, attempts }, revision, index)
  return yield* store.txn(endAttempt(claim, [again, yield* wake(keys, idle)]))
})

/** Gives a job that was not started its place back, as if it had not been claimed. */
export const unclaim = Effect.fnUntraced(function*(store: KeyValueClient.Service, claim: Taken) {
  const { keys, ticket, waitedAt } = claim
  const { results: [idle] } = yield* run(store, idleWorkers(keys))
  const again = Txn.put(waitedAt, encodeTicket({ ...ticket, attempts: ticket.attempts - 1 }))
  return yield* store.txn(endAttempt(claim, [again, yield* wake(keys, idle)]))
})

/** Runs an effect while the queue is in use, and returns at once. */
export type InBackground = (effect: Effect.Effect<void>) => Effect.Effect<void>

/** Returns whether the store has no room for a record. It still accepts deletions. */
export const isStoreFull = (error: KeyValueClient.WriteError): boolean =>
  error._tag === "TooLarge" || (error._tag === "DiskFull" && error.isStoreFull === true)

/**
 * Repeats a change of a claim until its result is known. If the store is full, or if that takes
 * longer than `ttlMs`, the worker goes on with other jobs, and repeats the change in the
 * background. The job stays claimed meanwhile, unless others take it over.
 */
export const settle = (
  change: Effect.Effect<unknown, KeyValueClient.WriteError>,
  { id }: Claim,
  ttlMs: number,
  inBackground: InBackground
): Effect.Effect<void> => {
  const later = (reason: string) =>
    Effect.andThen(
      Effect.logWarning(`the end of job ${JSON.stringify(id)} can't be stored yet, because ${reason}; trying again`),
      inBackground(Effect.asVoid(Effect.orDie(Effect.retry(change, pauses))))
    )
  return change.pipe(
    Effect.retry({ schedule: pauses, while: (error) => !isStoreFull(error) }),
    Effect.asVoid,
    Effect.interruptible,
    Effect.timeoutOrElse({
      duration: ttlMs,
      orElse: () => later(`the cluster has not confirmed it for ${ttlMs} ms`)
    }),
    Effect.catch(() => later("the store is full"))
  )
}
