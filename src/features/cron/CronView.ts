/**
 * Keeps a local view of one job's state by watching the store, so that waiting for the next run
 * needs no requests. A stale view can't start a run twice, because each change of the job is
 * conditional on the revision seen here.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import type { Change, Entry, Service, Timeline } from "../../layers/kv/KeyValueClient.ts"
import { nameIn } from "../../layers/kv/ReservedPrefixes.ts"
import type { Patience } from "../coordination/WaitLimit.ts"
import type { Situation } from "./CronDecision.ts"
import * as Records from "./CronRecords.ts"

/** The pause before a job that could not be read is read again, in milliseconds. */
const retryMs = 1000

/** After this many failed reads in a row, a warning says that the job does not run. */
const failuresMax = 2

export class CronView {
  readonly #key: string
  readonly #pausedKey: string
  #isPaused = false
  readonly #patience: Patience
  readonly #running = new Map<number, Entry>()
  /** The revision of the store up to which this state is complete. */
  #revision = -1
  /** `undefined` if the job is not in the store, or can't be read. */
  job: Records.Job | undefined
  /** The revision of the job's key, or 0. */
  jobRevision = 0
  /**
   * The time up to which the job had run (`doneUntil`) when it was last seen. It is kept if the job
   * is deleted.
   */
  lastDoneUntil = -Infinity
  /**
   * The cluster's timeline when this state was read. A timeline is the store's history from one
   * restore or recovery to the next. `undefined` in a cluster with servers of version 0.1.0.
   */
  timeline: Timeline | undefined
  readonly #isStale = Latch.makeUnsafe()
  /**
   * The ids of runs that this program asked to start, but whose work never began because the
   * cluster didn't answer in time. The worker adds them. See `Situation.unstarted`.
   */
  readonly unstarted = new Set<string>()
  /**
   * The scheduled times of the runs that this program executes. Such a run counts as in progress
   * until its end is recorded, even if its lease is lost before. Otherwise this program could take
   * its own finished run for an interrupted one, and start it again.
   */
  readonly #performed = new Set<number>()
  /** Opens whenever the view changes, which wakes the worker. */
  readonly changed = Latch.makeUnsafe()

  constructor(name: string, patience: Patience) {
    this.#key = Records.jobKey(name)
    this.#pausedKey = Records.pausedKey(name)
    this.#patience = patience
  }

  /**
   * True once the job's keys have been read from the store. It is false again after `expect` has
   * discarded the view.
   */
  get isKnown(): boolean {
    return this.#revision >= 0
  }

  /**
   * True if the job was last written before a restore or recovery. Runs that the stored job shows
   * as not done may then have run already.
   */
  get isFromEarlierTimeline(): boolean {
    const { job, jobRevision, timeline } = this
    if (job === undefined || timeline === undefined) return false
    return job.timeline === undefined ? jobRevision < timeline.revision : job.timeline !== timeline.id
  }

  /**
   * Returns true if the view was read in `timeline`. Otherwise, discards the view and makes
   * `follow` read the state again.
   */
  expect(timeline: Timeline | undefined): boolean {
    if (timeline?.id === this.timeline?.id) return true
    this.#revision = -1
    this.#isStale.openUnsafe()
    return false
  }

  get situation(): Situation | undefined {
    const { job, unstarted } = this
    return job === undefined
      ? undefined
      : { job, isPaused: this.#isPaused, running: new Set([...this.#running.keys(), ...this.#performed]), unstarted }
  }

  /** Counts the run for the time `at` as in progress while `performance` executes that run. */
  whilePerforming<A, E, R>(at: number, performance: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      this.#performed.add(at)
      return Effect.ensuring(
        performance,
        Effect.sync(() => {
          this.#performed.delete(at)
          this.changed.openUnsafe()
        })
      )
    })
  }

  /** Returns the store entry that marks the run for the time `at` as in progress, if any. */
  run(at: number): Entry | undefined {
    return this.#running.get(at)
  }

  /**
   * Replaces the view with the job's keys as they were at `revision`. Does nothing if the view is
   * newer, or if `follow` has yet to fill it.
   */
  replace(entries: ReadonlyArray<Entry>, revision: number): void {
    if (this.isKnown && revision >= this.#revision) this.#take(entries, revision)
  }

  #take(entries: ReadonlyArray<Entry>, revision: number): void {
    this.#revision = revision
    this.#running.clear()
    this.#isPaused = false
    this.#setJob(undefined)
    for (const entry of entries) this.#put(entry)
    this.changed.openUnsafe()
  }

  #apply(revision: number, changes: ReadonlyArray<Change>): void {
    if (!this.isKnown || revision <= this.#revision) return
    this.#revision = revision
    for (const change of changes) {
      if (change.type === "put") this.#put(change)
      else if (change.key === this.#key) this.#setJob(undefined)
      else if (change.key === this.#pausedKey) this.#isPaused = false
      else this.#running.delete(this.#timeOf(change.key))
    }
    if (changes.length > 0) this.changed.openUnsafe()
  }

  #put(entry: Entry): void {
    if (entry.key === this.#key) this.#setJob(entry)
    else if (entry.key === this.#pausedKey) this.#isPaused = true
    else this.#running.set(this.#timeOf(entry.key), entry)
  }

  #setJob(entry: Entry | undefined): void {
    this.job = entry === undefined ? undefined : Records.job.decode(entry)
    this.jobRevision = entry?.revision ?? 0
    this.lastDoneUntil = this.job?.doneUntil ?? this.lastDoneUntil
  }

  #timeOf(key: string): number {
    return Number(nameIn(this.#key, key))
  }

  /** Reads the job, and then follows its changes. Never ends. */
  follow(store: Service): Effect.Effect<never> {
    const keys = { prefix: this.#key }
    let failures = 0
    return Effect.gen({ self: this }, function*() {
      this.#isStale.closeUnsafe()
      const { items, revision } = yield* this.#patience.untilAnswered(store.range(keys))
      // Read the timeline after the keys, so that a restore in between ends the watch at once.
      this.timeline = yield* this.#patience.untilAnswered(store.timeline)
      failures = 0
      // Unlike `replace`, this accepts a lower revision, which a restored cluster can have.
      this.#take(items, revision)
      const watching = Stream.runForEach(
        store.watchRevisions(keys, { from: revision + 1 }),
        ({ changes, revision }) => Effect.sync(() => this.#apply(revision, changes))
      )
      yield* Effect.raceFirst(watching, this.#isStale.await)
    }).pipe(
      Effect.catch((error) =>
        ++failures === failuresMax
          ? Effect.logWarning(
            `the job ${nameIn(Records.allJobs, this.#key)} can't be read, so it does not run: ${error.message}`
          )
          : Effect.logDebug("the watch of a scheduled job has ended, and begins again", error)
      ),
      Effect.andThen(Effect.sleep(retryMs)),
      Effect.forever
    )
  }
}
