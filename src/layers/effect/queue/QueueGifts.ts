/**
 * Gives new jobs to idle workers in the transaction that adds them, so that a job starts after one
 * write.
 *
 * The key of an idle worker says how many attempts its jobs have. A client that adds a job replaces
 * this value by the job, and the worker watches its key. Workers of earlier versions leave the
 * value empty: they are only woken, and then claim the job.
 */
import type { QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import { encodeTicket, parseTicket, type Terms, type Ticket } from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { isAlive, nothingWaits } from "./QueueWakes.ts"

/** An idle worker that can be given a job. */
export interface Receiver {
  readonly key: string
  /** The attempts that its jobs have by default. */
  readonly attempts: number
}

/** A job as it is given to a worker. */
export interface Gift {
  readonly id: string
  readonly ticket: Ticket
  /** The place at which the job waits if the worker returns it. */
  readonly place: string
  /** The element as JSON. */
  readonly value: string
}

/** The longest element that is given, in characters. Longer ones would be stored twice. */
const valueMax = 1024

/** The lines of a gift. JSON contains no line breaks. */
const encode = (attempts: number, { id, place, ticket, value }: Gift): string =>
  [attempts, JSON.stringify(id), place, encodeTicket(ticket), value].join("\n")

const decoder = new TextDecoder()

/** Returns the job in the key of a worker, or `undefined` if the worker is idle. */
export const decode = (value: Uint8Array): Gift | undefined => {
  const [, id, place, ticket, element] = decoder.decode(value).split("\n")
  return id === undefined || place === undefined || ticket === undefined || element === undefined
    ? undefined
    : { id: JSON.parse(id), place, ticket: parseTicket(ticket), value: element }
}

/**
 * Returns a worker that was idle, or else one that has been given a job since. By now, that one can
 * be idle again.
 */
export const chooseReceiver = ({ items }: Txn.Page): Receiver | undefined => {
  let busy: Receiver | undefined
  for (const { key, value } of items) {
    const [attempts = "", ...gift] = decoder.decode(value).split("\n")
    if (attempts === "") continue
    const receiver = { key, attempts: Number(attempts) }
    if (gift.length === 0) return receiver
    busy ??= receiver
  }
  return busy
}

/**
 * Returns true if a job can be given to a worker. If that one is dead, the job loses an attempt, so
 * it needs another one.
 */
export const canBeGiven = (
  { terms, value }: { readonly terms?: Terms | undefined; readonly value: string },
  { attempts }: Receiver
): boolean => value.length <= valueMax && (terms?.attempts ?? attempts) > 1

/** Returns the operation that gives a job to a worker if it is idle and no other job waits. */
export const give = (
  keys: QueueKeys,
  { attempts, key }: Receiver,
  gift: Gift,
  otherwise: ReadonlyArray<Txn.Operation<unknown>>
) => {
  const worker = key.slice(keys.idle.length)
  const ticket = { ...gift.ticket, attempts: 1, maxAttempts: gift.ticket.terms?.attempts ?? attempts }
  return Txn.if(
    Txn.value(key).is(String(attempts)),
    isAlive(keys, worker),
    Txn.isMissing(keys.paused),
    nothingWaits(keys)
  ).then(
    Txn.put(keys.runningAt(worker, gift.id), encodeTicket(ticket)),
    Txn.put(key, encode(attempts, { ...gift, ticket }), { lease: Number(worker) })
  ).else(...otherwise)
}
