/**
 * Transactions that store how attempts have ended, claim the next jobs, and look for further ones.
 * So a busy worker needs one write for each job, and many workers of a program share it.
 */
import type * as Deferred from "effect/Deferred"
import type * as KeyValueClient from "../../kv/Client.ts"
import type { QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import { encodeTicket, type Ticket } from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { type Claim, endAttempt, type Ending } from "./QueueClaims.ts"
import { type IdleState, isAlive, mapped } from "./QueueWakes.ts"

/** The end of an attempt that waits for the next transaction. */
export interface Ended {
  readonly claim: Claim
  readonly ending: Ending
  /** Becomes true when the end is stored, and false if the transaction has failed. */
  readonly isStored: Deferred.Deferred<boolean>
}

/** A waiting job that can be claimed. */
export interface Candidate {
  readonly key: string
  readonly id: string
  readonly ticket: Ticket
}

/** The ends and claims of one transaction. */
export interface Part {
  readonly ended: ReadonlyArray<Ended>
  readonly candidates: ReadonlyArray<Candidate>
}

/** The operations that a transaction has for ends and claims, of the 128 that are allowed. */
const operationsMax = 112

/** The size of elements that one transaction returns at most, unless a single one is larger. */
const elementBytesMax = 4 << 20

const operationsPerClaim = 5
const operationsPerEnd = 3

/** Splits ends and claims into transactions that are small enough. There is at least one. */
export const split = (ended: ReadonlyArray<Ended>, candidates: ReadonlyArray<Candidate>): ReadonlyArray<Part> => {
  let part: { readonly ended: Array<Ended>; readonly candidates: Array<Candidate> } = { ended: [], candidates: [] }
  const parts = [part]
  let [operations, bytes] = [0, 0]
  const partFor = (moreOperations: number, moreBytes: number) => {
    if (operations > 0 && (operations + moreOperations > operationsMax || bytes + moreBytes > elementBytesMax)) {
      part = { ended: [], candidates: [] }
      parts.push(part)
      operations = bytes = 0
    }
    operations += moreOperations
    bytes += moreBytes
    return part
  }
  for (const one of ended) partFor(operationsPerEnd + one.ending.length, 0).ended.push(one)
  for (const one of candidates) {
    // A character has up to three bytes.
    partFor(operationsPerClaim, 3 * one.ticket.elementBytes).candidates.push(one)
  }
  return parts
}

/**
 * Returns the operation that claims jobs for a worker. If it is repeated, the first attempt may
 * have claimed them: they are then found as running.
 */
export const claimAll = (
  keys: QueueKeys,
  worker: string,
  candidates: ReadonlyArray<Candidate>,
  isRepeated: boolean
) =>
  Txn.all(...candidates.map(({ id, key, ticket }) => {
    const running = keys.runningAt(worker, id)
    return Txn.if(Txn.exists(key))
      .then(Txn.delete(key), Txn.put(running, encodeTicket(ticket)), Txn.get(keys.job(id)))
      .else(...(isRepeated ? [Txn.get(running), Txn.get(keys.job(id))] : []))
  }))

/** The result of claiming jobs, in the order of the candidates. */
export type Claimed = Txn.Outcome<ReadonlyArray<ClaimResult>, readonly []>

type ClaimResult = Txn.Outcome<
  readonly [unknown, unknown, KeyValueClient.Entry | undefined],
  ReadonlyArray<KeyValueClient.Entry | undefined>
>

/** The options of a search for further jobs. */
export interface Look {
  readonly idle: IdleState
  readonly limit: number
  /** True if the worker becomes idle when no job waits. */
  readonly isFree: boolean
  /** The attempts of a job that the worker is given while it is idle, if it can take one. */
  readonly attempts: number | undefined
}

/** The result of a search for further jobs. */
export interface Found {
  readonly jobs: ReadonlyArray<KeyValueClient.Entry>
  /** True if no job waits, and the worker is idle from now on. */
  readonly isIdle: boolean
}

export const nothing: Found = { jobs: [], isIdle: false }

const lookFor = (keys: QueueKeys, look: Look | undefined): Txn.Operation<Found> => {
  if (look === undefined || look.idle.isIdle) return mapped(Txn.all(), () => nothing)
  const waiting = Txn.range({ prefix: keys.waiting }, { limit: look.limit })
  return look.isFree
    ? mapped(Txn.all(waiting, look.idle.register(keys, look.attempts)), ({ results: [page, isIdle] }) => ({
      jobs: isIdle === true ? [] : page?.items ?? [],
      isIdle: isIdle === true
    }))
    : mapped(waiting, ({ items }) => ({ jobs: items, isIdle: false }))
}

/**
 * Returns the transaction of a part. Claims need a worker that the others take for alive, and a
 * queue that is not paused.
 */
export const makeTxn = (keys: QueueKeys, worker: string, { candidates, ended }: Part, look: Look | undefined) =>
  Txn.all(
    Txn.if(isAlive(keys, worker)).then(
      Txn.if(Txn.isMissing(keys.paused)).then(claimAll(keys, worker, candidates, false)),
      lookFor(keys, look)
    ),
    ...ended.map(({ claim, ending }) => endAttempt(claim, ending))
  )
