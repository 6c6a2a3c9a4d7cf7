/**
 * The transactions that change a job. Each applies only if the job's key still has the revision
 * that this program last saw in its *view*, a local copy of the job's keys. So a transaction can be
 * retried until it is answered, and takes effect at most once. Each also reads the job's keys back
 * to refresh the view.
 */
import * as Effect from "effect/Effect"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { Lease, Service } from "../../layers/kv/KeyValueClient.ts"
import { untilAnswered } from "../../services/retries/Retry.ts"
import type { RequestError } from "../coordination/RequestError.ts"
import * as Decision from "./CronDecision.ts"
import * as Records from "./CronRecords.ts"
import type { StoredSchedule } from "./CronSchedule.ts"
import type { CronView } from "./CronView.ts"

/** A run that this program has started. */
export interface Started extends Records.Begun {
  /** The key that marks the run as in progress. It is deleted when the run or its lease ends. */
  readonly key: string
  /** The revision at which the run was started. */
  readonly token: number
  readonly record: Records.Record
}

/** The end of a run. */
export type End = Required<Pick<Records.Record, "endedAt" | "result">> & Pick<Records.Record, "error">

export class CronTransactions {
  readonly #store: Service
  readonly #view: CronView
  readonly #name: string
  readonly #key: string
  readonly #readAll: Txn.Operation<Txn.Page>
  readonly #policy: Decision.Policy
  readonly #label: string

  constructor(
    store: Service,
    view: CronView,
    options: Decision.Policy & {
      readonly name: string
      readonly label: string
    }
  ) {
    this.#store = store
    this.#view = view
    this.#name = options.name
    this.#key = Records.jobKey(options.name)
    this.#readAll = Txn.range({ prefix: this.#key })
    this.#policy = options
    this.#label = options.label
  }

  /**
   * Applies `operations` if the job is unchanged since the view was read, and returns whether it
   * did. Refreshes the view in either case.
   */
  readonly #change = (operations: ReadonlyArray<Txn.Operation<unknown>>): Effect.Effect<boolean, RequestError> => {
    const change = Txn.if(Txn.revision(this.#key).is(this.#view.jobRevision)).then(...operations)
    return Effect.map(
      untilAnswered(this.#store.txn(Txn.all(change, this.#readAll))),
      ({ results: [changed, page], revision }) => {
        this.#view.replace(page?.items ?? [], revision)
        return changed?.succeeded === true
      }
    )
  }

  #putJob(job: Records.Job) {
    const timeline = this.#view.timeline?.id
    const marked = { ...job, isListed: true, ...(timeline === undefined ? {} : { timeline }) }
    return Txn.put(this.#key, Records.job.encode(marked))
  }

  #putRecord(record: Records.Record) {
    return Txn.put(Records.recordKey(this.#name, record.number), Records.record.encode(record))
  }

  /** Gives the job a schedule. */
  register(schedule: StoredSchedule, nowMs: number): Effect.Effect<boolean, RequestError> {
    return this.#change([this.#putJob(Decision.rescheduled(this.#view.job, schedule, nowMs))])
  }

  /**
   * Resumes a job after a restore or recovery. Runs that were due before that event are skipped
   * with a warning, because they may have run already.
   */
  readonly proceed = Effect.fnUntraced({ self: this }, function*(this: CronTransactions) {
    const { job, timeline } = this.#view
    if (job === undefined || timeline === undefined) return
    const next = Decision.continued(job, timeline.timeMs)
    const isDone = yield* this.#change([this.#putJob(next.job)])
    if (!isDone || next.skipped === undefined) return
    const since = new Date(timeline.timeMs).toISOString()
    const skipped = new Date(next.skipped).toISOString()
    yield* Effect.logWarning(
      `the cluster was restored or recovered at ${since}, so the run of the job ${this.#name} for ${skipped}, and any before it, may have run already and are not made up for`
    )
  })

  /** Lets a job go on from `nowMs` after the clocks were set back, and logs a warning. */
  readonly setBack = Effect.fnUntraced(
    { self: this },
    function*(this: CronTransactions, job: Records.Job, nowMs: number) {
      if (!(yield* this.#change([this.#putJob(Decision.setBack(job, nowMs))]))) return
      const doneUntil = new Date(job.doneUntil).toISOString()
      const now = new Date(nowMs).toISOString()
      yield* Effect.logWarning(
        `the job ${this.#name} has already run for ${doneUntil}, but the clocks now show ${now}, so they were wrong; it goes on from now, and times that come again are run again`
      )
    }
  )

  /**
   * Starts a run, unless another program has changed the job first. Each call needs a new `id`,
   * which shows afterwards that the stored run is the one that this call started.
   */
  start(
    run: Records.Run,
    { id, lease, nowMs }: { readonly id: string; readonly lease: Lease; readonly nowMs: number }
  ): Effect.Effect<Started | undefined, RequestError> {
    const { situation } = this.#view
    if (situation === undefined) return Effect.undefined
    const key = Records.runKey(this.#name, run.at)
    const record = { ...run, label: this.#label, startedAt: nowMs }
    const change = this.#change([
      this.#putJob(Decision.started(situation, this.#policy, { ...run, id })),
      Txn.put(key, id, { lease }),
      this.#putRecord(record)
    ])
    return Effect.map(change, () => {
      const entry = this.#view.run(run.at)
      const isMine = entry !== undefined && entry.text() === id
      return isMine ? { ...run, id, key, token: entry.createRevision, record } : undefined
    })
  }

  /**
   * Ends a run that this program has started, even if the run's lease has ended. `change` updates
   * the job, unless another program has restarted the run or the cluster was restored. `record`
   * writes the run's record, unless a later run has reused that key: only the last 100 runs have
   * records.
   */
  readonly #close = Effect.fnUntraced(
    { self: this },
    function*(
      this: CronTransactions,
      { id, key, record: { number }, token }: Started,
      change: (job: Records.Job) => Records.Job,
      record?: Txn.Operation<unknown>
    ) {
      const unlisted = Txn.if(Txn.createRevision(key).is(token)).then(Txn.delete(key))
      const hasPlace = Txn.revision(Records.recordKey(this.#name, number)).is(token)
      const recorded = record === undefined ? [] : [Txn.if(hasPlace).then(record)]
      for (;;) {
        const { isFromEarlierTimeline, job, jobRevision } = this.#view
        if (job === undefined) return
        const isLatest = !isFromEarlierTimeline && job.begun.some((one) => one.id === id)
        const changed = isLatest ? [this.#putJob(change(job))] : []
        const isDone = yield* this.#change([...changed, unlisted, ...recorded])
        // If another transaction has changed the job first, try again with the new state.
        if (isDone || this.#view.jobRevision === jobRevision) return
      }
    }
  )

  /** Records the end of a run. */
  end(started: Started, end: End): Effect.Effect<void, RequestError> {
    return this.#close(
      started,
      (job) => Decision.ended(job, this.#policy, started.at, end.endedAt),
      this.#putRecord({ ...started.record, ...end })
    )
  }

  /**
   * Ends a run that was interrupted. Another program may start it again if the policy allows it.
   */
  interrupt(started: Started): Effect.Effect<void, RequestError> {
    return this.#close(started, (job) => job)
  }

  /** Undoes the start of a run whose work has not begun. */
  giveBack(started: Started): Effect.Effect<void, RequestError> {
    const record = Txn.delete(Records.recordKey(this.#name, started.record.number))
    return this.#close(started, (job) => Decision.givenBack(job, started), started.starts > 1 ? undefined : record)
  }
}
