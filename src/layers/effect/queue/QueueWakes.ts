/**
 * Wakes one idle worker for each new job.
 *
 * An idle worker has a key under `idle/`, and watches only this key. It creates the key in a
 * transaction that finds no waiting job. A client that adds a job deletes one of these keys in the
 * same transaction, or puts the job there (`QueueGifts.ts`). So no job is left while all workers
 * sleep.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type * as KeyValueClient from "../../kv/Client.ts"
import type { QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import * as Txn from "../../kv/Txn.ts"

/** Runs operations without conditions. If they only read, this adds nothing to the log. */
export const run = <const Ops extends ReadonlyArray<Txn.Operation<unknown>>>(
  store: KeyValueClient.Service,
  ...operations: Ops
) =>
  Effect.map(store.txn(Txn.all(...operations)), ({ results, revision }) => ({
    // Without conditions, a transaction always succeeds.
    results: results as Txn.Results<Ops>,
    revision
  }))

/** Counts the keys below a prefix. */
export const count = (prefix: string) => Txn.range({ prefix }, { countOnly: true })

/** Converts the result of an operation. */
export const mapped = <A, B>(
  { operation, resultOf }: Txn.Operation<A>,
  convert: (result: A) => B
): Txn.Operation<B> => ({ operation, resultOf: (result) => convert(resultOf(result)) })

/**
 * The idle workers from which one is chosen. More than one, so that clients rarely choose the same.
 */
const choices = 16

export const idleWorkers = (keys: QueueKeys) => Txn.range({ prefix: keys.idle }, { limit: choices })

/**
 * Returns true if a worker has been given a job since it was idle. Only then its value has several
 * lines (`QueueGifts.ts`).
 */
export const hasGift = ({ value }: KeyValueClient.Entry): boolean => value.includes(lineBreak)

const lineBreak = 10

/** The number of workers that are tried before all idle ones are woken. */
export const tries = 3

/**
 * Returns an operation that wakes `count` idle workers of those that were found before. If others
 * have woken them in the meantime, it wakes all.
 */
export const wake = Effect.fnUntraced(function*(keys: QueueKeys, idle: Txn.Page, count = 1) {
  const found = yield* Random.shuffle(idle.items.filter((worker) => !hasGift(worker)))
  const all = Txn.delete({ prefix: keys.idle })
  if (found.length < count) return all
  const wakeOne = (candidates: typeof found): Txn.Operation<unknown> =>
    candidates.reduceRight<Txn.Operation<unknown>>(
      (others, { key, value }) => Txn.if(Txn.value(key).is(value)).then(Txn.delete(key)).else(others),
      all
    )
  const each = Math.min(tries, Math.floor(found.length / count))
  return Txn.all(...Array.from({ length: count }, (_, i) => wakeOne(found.slice(i * each, (i + 1) * each))))
})

/** True in transactions if no job waits. */
export const nothingWaits = (keys: QueueKeys): Txn.Condition => Txn.version({ prefix: keys.waiting }).is(0)

/** Wakes an idle worker if jobs wait, or all workers. */
export const wakeIfNeeded = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  { all = false }: { readonly all?: boolean } = {}
) {
  const { results: [waiting, idle] } = yield* run(
    store,
    Txn.range({ prefix: keys.waiting }, { limit: 1, keysOnly: true }),
    idleWorkers(keys)
  )
  if (waiting.count === 0 || idle.count === 0) return
  yield* run(store, all ? Txn.delete({ prefix: keys.idle }) : yield* wake(keys, idle))
})

/** True in transactions while the worker's lease lasts. */
export const isAlive = (keys: QueueKeys, worker: string): Txn.Condition => Txn.exists(keys.worker(worker))

/**
 * The idle state of one worker. Revisions order the registrations and the deletions of its key,
 * whose confirmations may arrive in any order.
 */
export class IdleState {
  #idleSince = 0
  #wokenAt = 0
  readonly worker: string
  readonly #onChange: () => void

  constructor(worker: string, onChange: () => void) {
    this.worker = worker
    this.#onChange = onChange
  }

  get isIdle(): boolean {
    return this.#idleSince > this.#wokenAt
  }

  /** The revision of the latest known change of the worker's key. */
  get latest(): number {
    return Math.max(this.#idleSince, this.#wokenAt)
  }

  registered(revision: number): void {
    this.#idleSince = Math.max(this.#idleSince, revision)
  }

  woken(revision: number): void {
    this.received(revision)
    this.#onChange()
  }

  /** The worker has been given a job, so it has none to look for. */
  received(revision: number): void {
    this.#wokenAt = Math.max(this.#wokenAt, revision)
  }

  /**
   * Returns an operation that makes the worker idle if no job waits, or if the queue is paused. Its
   * result says whether it did. `attempts` are those of a job that the worker is given, if it can
   * take one.
   */
  register(keys: QueueKeys, attempts: number | undefined): Txn.Operation<boolean> {
    const put = Txn.put(keys.idleWorker(this.worker), String(attempts ?? ""), { lease: Number(this.worker) })
    const ifNeeded = Txn.if(Txn.exists(keys.paused)).then(put).else(Txn.if(nothingWaits(keys)).then(put))
    return mapped(
      Txn.if(isAlive(keys, this.worker)).then(ifNeeded),
      (alive) => alive.succeeded && (alive.results[0].succeeded || alive.results[0].results[0].succeeded)
    )
  }
}
