/**
 * Tracks the locks and leases that a job's handler holds. A *run* is one call of the handler. When
 * a job has to wait, as in `job.sleep`, it *leaves* its worker: the current run is abandoned, and a
 * new run starts later. The pending steps of the abandoned run never return, so a lock around them
 * would never be released.
 *
 * To prevent that, a step refuses to begin under a lock. Code under a lock can still await a step
 * that began elsewhere, so a job also stays in its worker while it holds a lock. `StrandedLocks.ts`
 * releases the locks that a run leaves behind despite these rules.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { AsyncLocalStorage } from "node:async_hooks"
import type { StepWork } from "../features/queue/client/steps/calls/CallScope.ts"
import { type Activity, type Call, type Hold, Stranded, StrandedLocks } from "./StrandedLocks.ts"

/** A latch that opens when a lock or lease is released or lost. */
type Release = Latch.Latch

/**
 * One part of a job's code, with the locks that it holds: the handler, one of its steps, or the
 * work under a lock. Running code finds its part through `AsyncLocalStorage`.
 */
export interface Part {
  /**
   * The run of the job that this part belongs to. It can be wrong or missing, because a library can
   * call one job's code in the context of another job, or of none.
   */
  readonly run?: JobLocks
  /** The step, or the clean-up function from `job.defer`, in which this part runs. */
  readonly within?: StepWork | undefined
  /** True in work that outlasts the job, such as an election. */
  readonly isLasting?: boolean
  readonly held: Set<Hold>
  /** The locks in `held` that were taken with `titan.acquire`, and so need an explicit release. */
  readonly acquired?: Set<Hold>
  /** For the work under a lock: the part that has requested the lock. */
  readonly outer?: Part | undefined
  readonly step?: Activity
}

const current = new AsyncLocalStorage<Part>()

export const currentPart = (): Part | undefined => current.getStore()

/** If a job waits while it holds a lock, Titan warns after this time. */
const quietMs = 30_000

/** The locks and leases that one run of a job holds. */
export class JobLocks {
  readonly #fork: (effect: Effect.Effect<void>) => unknown
  /**
   * The locks that this run holds. The value is true if the lock keeps a waiting job in its worker.
   * It is false for a lock taken inside a step. If the job waits while it holds such a lock, Titan
   * only warns after `quietMs`.
   */
  readonly #held = new Map<Release, boolean>()
  /**
   * The locks that keep the job in its worker, recorded when it began to wait. Locks that are
   * registered later are ignored. They may belong to other jobs, because a shared concurrency
   * limiter can run their code in this job's context.
   */
  #keeping: ReadonlyArray<Release> | undefined
  #warning: Effect.Effect<void>
  #isOver = false
  readonly #untilJobEnded: () => Effect.Effect<void>
  #strandedLocks: StrandedLocks | undefined
  #work: Promise<unknown> | undefined

  constructor(
    fork: (effect: Effect.Effect<void>) => unknown,
    warning: Effect.Effect<void>,
    untilJobEnded: () => Effect.Effect<void>
  ) {
    this.#fork = fork
    this.#warning = warning
    this.#untilJobEnded = untilJobEnded
  }

  get #stranded(): StrandedLocks {
    return this.#strandedLocks ??= new StrandedLocks(this.#fork, this.#untilJobEnded)
  }

  /** Runs the work of the job. */
  enter<A>(work: () => Promise<A>): Promise<A> {
    const result = current.run({ run: this, held: new Set() }, work)
    this.#work = result
    return result
  }

  /** Runs the work of a step, which holds no lock yet. */
  async enterStep<A>(within: StepWork | undefined, work: () => Promise<A> | A): Promise<A> {
    const step: Activity = { awaited: new Set() }
    const part: Part = { run: this, within, step, held: new Set(), acquired: new Set() }
    this.#stranded.steps.add(step)
    try {
      return await current.run(part, work)
    } finally {
      this.#stranded.steps.delete(step)
      this.keepLocksOf(part)
    }
  }

  /**
   * Called when a step, or the work under a lock, ends. Watches the locks that it took with
   * `acquire` and still holds, so that they can be released if the run leaves them behind.
   */
  keepLocksOf({ acquired }: Part): void {
    for (const hold of acquired ?? []) {
      hold.isKept = true
      this.#stranded.watch(hold)
      // If the handler fails, mark the lock as left behind. The next attempt can't release the
      // lock: it skips the finished step that took the lock, and so never gets the `release`
      // function.
      this.#work?.catch(() => this.#stranded.isLeft.openUnsafe())
    }
    this.#strandedLocks?.noteChange()
  }

  /**
   * Records that the calling code awaits `call`, a step or wait of this run. If that call never
   * returns, the locks which this code holds are known to be left behind.
   */
  noteAwait(call: Call): void {
    if (call.isSettled) return
    for (let part = current.getStore(); part?.run === this; part = part.outer) {
      part.step?.awaited.add(call)
      for (const hold of part.held) {
        hold.awaited.add(call)
        this.#stranded.watch(hold)
      }
    }
    this.#strandedLocks?.noteChange()
  }

  add(release: Release, keepsJob: boolean): void {
    this.#held.set(release, keepsJob)
    if (this.#isOver) this.#watch(release)
  }

  delete(release: Release): void {
    this.#held.delete(release)
  }

  /**
   * Called when a step begins. Adds the calling code's locks to the locks of this run. They may be
   * missing if a library ran that code in another job's asynchronous context.
   */
  beginStep(caller: Part | undefined): void {
    for (const { ended } of caller?.held ?? []) this.add(ended, true)
    this.#keeping = undefined
  }

  /**
   * Called when all of the job's unfinished calls are waiting. Returns true if the job must stay in
   * its worker because it still holds a lock.
   */
  readonly mustStay = (): boolean => {
    if (this.#keeping === undefined) {
      this.#watchAll()
      this.#keeping = [...this.#held].flatMap(([release, keepsJob]) => keepsJob ? [release] : [])
    }
    return this.#keeping.some((release) => !release.isOpen())
  }

  /**
   * Records that a step will never return. Code that awaits this step can then never release its
   * locks, so this starts the checks of `StrandedLocks.ts`.
   */
  abandonStep(): void {
    if (!this.#isOver) this.#watchAll()
    this.#isOver = true
    this.#stranded.isLeft.openUnsafe()
  }

  #watchAll(): void {
    for (const release of this.#held.keys()) this.#watch(release)
  }

  #watch(release: Release): void {
    const warnOnce = (): Effect.Effect<void> => {
      const warning = this.#warning
      this.#warning = Effect.void
      return warning
    }
    this.#fork(Effect.timeoutOrElse(release.await, { duration: quietMs, orElse: warnOnce }))
  }
}

interface Counted {
  readonly release: Release
  readonly end: () => void
}

/**
 * Adds a lock or lease to the locks of the part's run, until `end` is called. A lock or lease that
 * is taken inside a step is added only if `mayOutlastStep` is true. One that is taken in work which
 * outlasts the job is not added.
 */
const count = ({ isLasting, run, within }: Part, mayOutlastStep: boolean): Counted => {
  const release = Latch.makeUnsafe()
  if (isLasting !== true && (within === undefined || mayOutlastStep)) run?.add(release, within === undefined)
  const end = (): void => {
    run?.delete(release)
    release.openUnsafe()
  }
  return { end, release }
}

/**
 * Registers a lock as soon as it is requested, because the job must not leave its worker while it
 * waits for the lock.
 */
export const requesting = <A>(begin: () => Promise<A>): Promise<A> => {
  const part = current.getStore()
  const ended = begin()
  if (part !== undefined) void Promise.allSettled([ended]).then(count(part, false).end)
  return ended
}

/**
 * Calls `begin` to start work that may outlast the job, such as an election. The locks of that work
 * don't keep the job in its worker.
 */
export const lasting = <A>(begin: () => A): A => {
  const { run, within } = current.getStore() ?? {}
  return current.run({ ...run && { run }, within, isLasting: true, held: new Set() }, begin)
}

/**
 * Runs the callback of a lock in a `Part` of its own. Steps that the callback begins are then
 * refused, while other code of the handler may still begin steps.
 */
export const holding = async <A>(work: () => Promise<A> | A, controller: AbortController): Promise<A> => {
  const outer = current.getStore()
  const activity = { ended: Latch.makeUnsafe(), awaited: new Set<Call>() }
  const part: Part = { ...outer, outer, held: new Set(), acquired: new Set() }
  let hold: Hold | undefined
  try {
    return await new Promise<A>((resolve, reject) => {
      const outcome = (): Promise<never> => working.then(() => Promise.reject(controller.signal.reason))
      hold = { ...activity, abort: (reason) => controller.abort(reason), release: () => reject(new Stranded(outcome)) }
      part.held.add(hold)
      const working = current.run(part, async () => await work())
      working.then(resolve, reject)
    })
  } finally {
    if (hold !== undefined) part.held.delete(hold)
    if (part.isLasting !== true) part.run?.keepLocksOf(part)
    activity.ended.openUnsafe()
  }
}

/**
 * Passes on the result of work under a lock. If Titan has released that lock because the run left
 * it behind (`StrandedLocks.ts`), the promise stays pending until the work itself ends. Rejecting
 * it earlier would run the `catch` and `finally` blocks of a handler that was abandoned.
 */
export const unlessStranded = <A>(ended: Promise<A>): Promise<A> =>
  current.getStore()?.run === undefined
    ? ended
    : ended.catch((error: unknown) => error instanceof Stranded ? error.outcome() : Promise.reject(error))

/**
 * Registers a lock or lease with the calling code and its job, until it is released or lost. A
 * lease that is taken inside a step is not registered with the job, because the program may keep it
 * on purpose. A lock is registered even inside a step, because a lock that outlasts its step would
 * block the job's next run.
 */
export const counted = async <H extends { readonly signal: AbortSignal; readonly release: () => Promise<void> }>(
  kind: "lock" | "lease",
  taking: Promise<H>
): Promise<H> => {
  const part = current.getStore()
  const taken = await taking
  if (part === undefined) return taken
  const counting = count(part, kind === "lock")
  const controller = new AbortController()
  const end = (): void => {
    part.held.delete(hold)
    part.acquired?.delete(hold)
    counting.end()
  }
  const release = (): Promise<void> => {
    end()
    return taken.release()
  }
  const hold: Hold = {
    ended: counting.release,
    awaited: new Set(),
    abort: (reason) => controller.abort(reason),
    release
  }
  part.held.add(hold)
  if (kind === "lock") part.acquired?.add(hold)
  taken.signal.addEventListener("abort", end)
  const signal = AbortSignal.any([taken.signal, controller.signal])
  return { ...taken, signal, release, [Symbol.asyncDispose]: release }
}
