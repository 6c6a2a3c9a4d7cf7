/**
 * Keeps a worker in its queue: renews its lease, and receives its jobs.
 *
 * Only the cluster decides that the lease has expired. In contrast, a client that holds a
 * distributed lock gives it up once its own clock says that the lease has run out. A worker that
 * did the same would lose all its jobs in every long outage. If the lease does expire, the worker
 * takes a new one, keeps its name, and keeps the jobs that no other worker has taken over.
 */
import * as Array from "effect/Array"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as Txn from "../../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import * as FailureLog from "../../../services/observation/FailureLog.ts"
import * as Backoff from "../../../services/time/Backoff.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import { hostOf, programLabel } from "../../coordination/ProgramLabel.ts"
import type { DispatchedJob } from "../model/JobCommands.ts"
import type { Limit, WorkOptions } from "../model/JobOptions.ts"
import { ttlMsDefault } from "../model/Limits.ts"
import { readsHistories, splitKey } from "../model/QueueKeys.ts"
import { encodeHost } from "../model/QueueRecords.ts"
import { toMs } from "./OptionChecks.ts"
import { isRefused, type QueueClient, revisionNow, run } from "./QueueClient.ts"

/** The part of a worker that holds its jobs. */
export interface Holder {
  readonly held: ReadonlyMap<string, unknown>
  readonly receive: (worker: string, jobs: ReadonlyArray<DispatchedJob>) => void
  /**
   * Called with the jobs that the store listed for this worker at `revision`. The worker has lost
   * any other job that it got up to that revision, and must drop it.
   */
  readonly keepOnly: (names: ReadonlySet<string>, revision: number) => void
  readonly ask: () => void
}

export const nameOf = ({ id, revision }: Pick<DispatchedJob, "id" | "revision">): string => `${revision}/${id}`

const rateName = ({ jobs, per }: Limit): string => `${jobs}-${Math.ceil(toMs(per))}`

/** The fraction of a lease's `ttl` for which the worker relies on it, even if clocks differ. */
const certainPart = 0.8

/**
 * Sorts a worker's jobs into the order in which they waited. For jobs that it got in the same
 * revision, it reads that order from the store's history.
 */
const inOrder = ({ keys: { waiting }, store }: QueueClient, jobs: ReadonlyArray<DispatchedJob>) => {
  const sort = Effect.fnUntraced(
    function*(some: Array.NonEmptyArray<DispatchedJob>): Effect.fn.Return<ReadonlyArray<DispatchedJob>> {
      if (some.length === 1) return some
      const before = store.range({ prefix: waiting }, { revision: some[0].revision - 1, keysOnly: true, limit: 128 })
      const { items } = yield* Effect.orElseSucceed(before, () => ({ items: [] }))
      const ids = items.map(({ key }) => splitKey(waiting, key).id)
      return some.toSorted((a, b) => ids.indexOf(a.id) - ids.indexOf(b.id))
    }
  )
  const groups = Object.values(Array.groupBy(jobs, ({ revision }) => String(revision)))
  const sorted = Effect.forEach(groups.toSorted(([a], [b]) => a.revision - b.revision), sort, { concurrency: 16 })
  return Effect.map(sorted, (lists): ReadonlyArray<DispatchedJob> => lists.flat())
}

/** Repeats an effect for ever. Its pauses grow while it fails. */
const forever = Effect.fnUntraced(function*<E>(effect: Effect.Effect<unknown, E>): Effect.fn.Return<never> {
  for (let failures = 0;;) {
    const exit = yield* Effect.exit(effect)
    failures = exit._tag === "Success" ? 0 : failures + 1
    // A closed client interrupts its requests, which is no failure to report.
    if (exit._tag === "Failure" && !Cause.hasInterruptsOnly(exit.cause)) {
      yield* Effect.logWarning(
        ...FailureLog.formatFailure("A worker of a job queue has failed, and starts again", exit.cause)
      )
    }
    yield* Effect.sleep(Backoff.pauseMs({ firstMs: 50, longestMs: 5000 }, failures))
  }
})

export class WorkerLease {
  readonly #queue: QueueClient
  readonly #holder: Holder
  readonly #options: WorkOptions
  readonly #hooks: TestHooks.TestHooks
  readonly #isUnknown = Latch.makeUnsafe()
  readonly #reading = Semaphore.makeUnsafe(1)
  #leaseId = 0
  /** True while the keys that register this worker in the queue exist, as far as it knows. */
  #hasJoined = false
  #aliveUntilMs = 0
  /** The revision of the last `readJobs`. Deliveries up to it are ignored as duplicates. */
  #readAt = 0
  /**
   * Set while `readJobs` runs. Holds the `nameOf` of each job that the worker has held since the
   * read began, even if the job has ended, so that the read doesn't hand that job to the worker a
   * second time.
   */
  #known: Set<string> | undefined
  #hasBegun = false
  /** The name of the worker, once it has joined. */
  id: string | undefined
  canReceive = false

  constructor(queue: QueueClient, holder: Holder, options: WorkOptions) {
    this.#queue = queue
    this.#holder = holder
    this.#options = options
    this.#hooks = TestHooks.of(queue.store)
  }

  readonly run: Effect.Effect<never> = forever(Effect.gen({ self: this }, function*() {
    const sentMs = this.#queue.clock.elapsedMs
    const lease = yield* this.#queue.store.leases.grant({ ttl: this.#options.ttl ?? ttlMsDefault })
    this.#leaseId = lease.id
    this.#hasJoined = false
    this.#aliveUntilMs = sentMs - this.#hooks.suspendedMs(lease.id) + certainPart * lease.ttlMs
    // Add a random part to the name, because another cluster can grant the same lease id.
    const id = this.id ??
      `${lease.id}-${(0x1000 + Math.floor(0xf000 * (yield* this.#hooks.random))).toString(16)}${readsHistories}`
    // This latch opens if joining the queue finds that the lease is gone, as after a restore or
    // recovery. Without it, the worker would notice only at the next renewal, much later.
    const isOver = Latch.makeUnsafe()
    const connect = Effect.catchTag(this.#connect(id), "LeaseNotFound", () => isOver.open)
    yield* Effect.raceAllFirst([this.#renew(lease), isOver.await, forever(connect)])
  }))

  /** Renews a lease until the cluster has ended it. */
  #renew({ id, ttlMs }: KeyValueClient.LeaseStatus): Effect.Effect<void> {
    const hooks = this.#hooks
    const renew = Effect.suspend(() => {
      const untilMs = this.#leaseMs + certainPart * ttlMs
      return Effect.map(this.#queue.store.leases.keepAlive(id), () => this.#aliveUntilMs = untilMs)
    }).pipe(
      Effect.retry({
        while: ({ _tag }) => _tag !== "LeaseNotFound",
        schedule: Schedule.spaced(Math.min(1000, ttlMs / 10))
      })
    )
    return Effect.acquireUseRelease(
      Effect.clockWith((clock) => Effect.sync(() => hooks.setRenewed(id, clock))),
      () => Effect.ignore(Effect.forever(Effect.andThen(hooks.pause(ttlMs / 3), renew))),
      () => Effect.sync(() => hooks.setRenewed(id, undefined))
    )
  }

  /**
   * The present time for measuring the lease. It leaves out time that a test cluster has skipped
   * without aging the lease.
   */
  get #leaseMs(): number {
    return this.#queue.clock.elapsedMs - this.#hooks.suspendedMs(this.#leaseId)
  }

  /**
   * True if the lease certainly still lasts. If this process was suspended beyond the end of the
   * lease, the deliveries that arrive now may be stale, and other workers may already have done
   * those jobs.
   */
  get #isAlive(): boolean {
    return this.#leaseMs < this.#aliveUntilMs
  }

  /** Returns the writes that publish this worker's rate and concurrency limits to the servers. */
  #limiting(id: string): ReadonlyArray<Txn.Operation<unknown>> {
    const { keys } = this.#queue
    const { groupLimit, groupRate, limit, totalConcurrency } = this.#options
    const rate = limit && keys.limits + rateName(limit)
    const own = [
      rate && keys.limitedBy(rate) + id,
      groupLimit && keys.groupLimitOf(id, groupLimit),
      groupRate && `${keys.groupRates}${rateName(groupRate)}/${id}`,
      totalConcurrency && keys.runningLimitOf(id, totalConcurrency)
    ].flatMap((key) => key ? [Txn.put(key, "", { lease: this.#leaseId })] : [])
    return rate === undefined ? own : [Txn.if(Txn.isMissing(rate)).then(Txn.put(rate, "")), ...own]
  }

  /** Joins the queue, and receives jobs until the connection ends. */
  readonly #connect = Effect.fnUntraced({ self: this }, function*(this: WorkerLease, id: string) {
    const { keys, store } = this.#queue
    const label = this.#options.label ?? (yield* programLabel)
    const options = { lease: this.#leaseId }
    this.#isUnknown.closeUnsafe()
    this.canReceive = this.#hasBegun = false
    const { name, pid } = hostOf(store)
    const host = Txn.put(keys.hostOf(id), encodeHost(pid, name), options)
    const join = run(store, Txn.put(keys.worker(id), label, options), host, ...this.#limiting(id))
    // A full store or quota can refuse these puts. A worker that has already joined ignores that,
    // because finishing jobs is what makes room.
    yield* Effect.catchIf(join, (error) => this.#hasJoined && isRefused(error), () => Effect.void)
    this.#hasJoined = true
    this.id = id
    const receive = Stream.runForEachWhile(this.#queue.deliveries(id), ({ isLeading, isWoken, jobs }) => {
      this.canReceive = isLeading
      if (!this.#isAlive) return Effect.succeed(false)
      if (!this.#hasBegun) {
        return Effect.map(this.readJobs, () => {
          this.#holder.ask()
          return this.#hasBegun = this.#isAlive
        })
      }
      const fresh = jobs.filter(({ revision }) => revision > this.#readAt)
      for (const job of fresh) this.#known?.add(nameOf(job))
      this.#holder.receive(id, fresh)
      if (isWoken) this.#holder.ask()
      return Effect.succeed(true)
    }).pipe(Effect.catchTag("SubscriptionFailed", (error) => this.#hasBegun ? Effect.void : error))
    yield* Effect.raceFirst(receive, this.#isUnknown.await)
  })

  /**
   * Handles the answer to a command that may have given jobs to this worker. `isRegistered` is
   * false if the servers don't know the worker, which then connects again.
   */
  answered(isRegistered: boolean): void {
    if (isRegistered) return
    this.#hasJoined = false
    this.#isUnknown.openUnsafe()
  }

  /**
   * Reads from the store which jobs this worker holds, and updates the `Holder`. The worker then
   * drops the jobs that it has lost, and receives those whose delivery it has missed.
   */
  readonly readJobs = this.#reading.withPermit(
    Effect.gen({ self: this }, function*() {
      const { id: worker } = this
      if (worker === undefined) return
      const { keys, store } = this.#queue
      const prefix = keys.runningAt(worker, "")
      const known = this.#known = new Set(this.#holder.held.keys())
      const revision = yield* revisionNow(store, keys)
      const running = (yield* Stream.runCollect(store.scan({ prefix }, { revision }))).map((entry) => (
        { id: entry.key.slice(prefix.length), revision: entry.createRevision, header: entry.value }
      ))
      const withPayload = (job: Omit<DispatchedJob, "payload">) =>
        Effect.map(
          store.get(keys.job(job.id)),
          (found) => Option.isNone(found) ? [] : [{ ...job, payload: found.value.value }]
        )
      const jobs = yield* Effect.forEach(running.filter((job) => !known.has(nameOf(job))), withPayload, {
        concurrency: 16
      })
      const ordered = yield* inOrder(this.#queue, jobs.flat())
      if (!this.#isAlive) return
      this.#readAt = revision
      this.#holder.keepOnly(new Set(running.map(nameOf)), revision)
      const unknown = ordered.filter((job) => !known.has(nameOf(job)))
      this.#holder.receive(worker, unknown)
    }).pipe(Effect.ensuring(Effect.sync(() => this.#known = undefined)))
  )

  readonly leave = Effect.suspend(() =>
    this.#leaseId === 0 ? Effect.void : this.#queue.store.leases.revoke(this.#leaseId)
  )
}
