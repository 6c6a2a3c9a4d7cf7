/**
 * Finds the job that crashes its process, from feature level 4 on, so that the jobs beside it keep
 * their attempts. Every job of a dead worker is a suspect. Most crashes have another cause, so
 * suspects first run together again. After a second crash, and for its last attempt, a suspect runs
 * apart: its process runs no other suspect meanwhile, of any queue.
 *
 * Suspects wait below their own prefix, so that other jobs can pass them. Each running one has a
 * mark, `_titan/suspects/PROCESS/REVISION/ID`, which has its worker's lease.
 */
import { prefixOf } from "../Names.ts"
import type { Keys, Stored } from "./JobMoves.ts"
import { type QueueKeys, splitKey } from "./QueueKeys.ts"
import { decodeTicket, type Terms, textOf, type Ticket } from "./QueueRecords.ts"

type Company = "apart" | "together"

/** A mark outlives a job that an operator deletes. The rules look at so many to find a live one. */
const marksMax = 16

const withTerms = (ticket: Ticket, terms: Terms): Ticket => ({ ...ticket, terms: { ...ticket.terms, ...terms } })

export const afterCrash = (ticket: Ticket): Ticket =>
  withTerms(ticket, { crashes: (Number(ticket.terms?.crashes) || 0) + 1 })

/** Returns the ticket of a job whose attempt has ended without a crash. */
export const cleared = (ticket: Ticket): Ticket =>
  ticket.terms?.crashes === undefined ? ticket : withTerms(ticket, { crashes: undefined })

const companyOf = ({ attempts, maxAttempts, terms }: Ticket): Company =>
  Number(terms?.crashes) > 1 || attempts + 1 >= maxAttempts ? "apart" : "together"

const marksOf = (store: Keys, keys: QueueKeys, worker: string): string =>
  prefixOf("suspects", textOf(store.get(keys.hostOf(worker))?.value.subarray(0, 300)) || worker)

const markOf = (store: Keys, keys: QueueKeys, worker: string, revision: number, id: string): string =>
  `${marksOf(store, keys, worker)}${revision}/${id.slice(-200).toWellFormed()}`

/** Notes that a suspect begins in this command. `ticket` is the one with which it has waited. */
export const mark = (store: Keys, keys: QueueKeys, worker: string, id: string, ticket: Ticket): void => {
  const value = `${companyOf(ticket)} ${keys.runningAt(worker, id)}`
  store.put(markOf(store, keys, worker, store.revision, id), value, store.get(keys.worker(worker))?.lease)
}

export const unmark = (store: Keys, keys: QueueKeys, worker: string, id: string, revision: number): void =>
  store.delete(markOf(store, keys, worker, revision, id))

/** Returns how the suspects in the process of a worker run, or `undefined` if none does. */
const companyAt = (store: Keys, keys: QueueKeys, worker: string): string | undefined => {
  for (const { createRevision, value } of store.first(marksOf(store, keys, worker), marksMax)) {
    const [, company, running = ""] = /^(\w+) (.*)$/s.exec(textOf(value)) ?? []
    if (store.get(running)?.createRevision === createRevision) return company
  }
  return undefined
}

/** Returns up to `count` suspects that a worker may begin now. None passes an earlier one. */
export const allowed = (store: Keys, keys: QueueKeys, worker: string, count: number): ReadonlyArray<Stored> => {
  const company = companyAt(store, keys, worker)
  if (company === "apart") return []
  const suspects = store.first(keys.suspects, count)
  const apart = suspects.findIndex(({ value }) => companyOf(decodeTicket(value)) === "apart")
  if (apart === -1) return suspects
  return suspects.slice(0, apart === 0 && company === undefined ? 1 : apart)
}

/** Returns a text that sorts suspects and other waiting jobs in one order. */
export const rankOf = (keys: QueueKeys, key: string): string => splitKey(keys.waiting, key).part.replace(/[!-]/g, "")

/** Returns the next waiting jobs for a worker, without the suspects that it may not begin now. */
export const nextJobs = (store: Keys, keys: QueueKeys, worker: string, count: number): ReadonlyArray<Stored> => {
  const first = store.first(keys.waiting, count)
  if (store.level < 4 || first[0]?.key.startsWith(keys.suspects) !== true) return first
  return [...allowed(store, keys, worker, count), ...store.first(keys.waiting, count, keys.behindSuspects)]
    .map((job) => ({ job, rank: rankOf(keys, job.key) }))
    .toSorted((a, b) => Number(a.rank > b.rank) - Number(a.rank < b.rank))
    .slice(0, count).map(({ job }) => job)
}
