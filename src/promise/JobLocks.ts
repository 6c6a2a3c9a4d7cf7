/**
 * Knows the locks and leases of a job's work. A step never returns once its job has left the
 * worker, so the work around it would keep them for ever. Steps refuse to begin under one. Work can
 * also await a step that has begun elsewhere, so a job stays in its worker while it holds one.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { AsyncLocalStorage } from "node:async_hooks"
import type { JobSteps } from "../layers/queue/client/JobSteps.ts"

/** Opens at the end of a lock or lease. */
type Release = Latch.Latch

/** The work of a job, of one of its steps, or of a lock. */
export interface Part {
  /** A library can call one job's code in the context of another job, or of none. */
  readonly run?: JobLocks
  /** The steps of the job, if this part runs in one of them. */
  readonly within?: JobSteps | undefined
  /** True in work that outlasts the job, such as an election. */
  readonly isLasting?: boolean
  readonly held: Set<Release>
}

const current = new AsyncLocalStorage<Part>()

export const currentPart = (): Part | undefined => current.getStore()

/** A lock beside a wait causes a warning after this time. */
const quietMs = 30_000

/** The locks and leases that one run of a job holds. */
export class JobLocks {
  readonly #fork: (effect: Effect.Effect<void>) => unknown
  /** Maps a lock to true if it keeps the job in its worker, and to false if it only warns. */
  readonly #held = new Map<Release, boolean>()
  /**
   * The locks that the job held when it began to wait. Later locks may belong to other jobs, which
   * a shared limiter runs in this job's context.
   */
  #keeping: ReadonlyArray<Release> | undefined
  #warning: Effect.Effect<void>
  #isOver = false

  constructor(fork: (effect: Effect.Effect<void>) => unknown, warning: Effect.Effect<void>) {
    this.#fork = fork
    this.#warning = warning
  }

  /** Runs the work of the job or of a step, which holds no lock yet. */
  enter<A>(work: () => A, within?: JobSteps): A {
    return current.run({ run: this, within, held: new Set() }, work)
  }

  add(release: Release, keepsJob: boolean): void {
    this.#held.set(release, keepsJob)
    if (this.#isOver) this.#watch(release)
  }

  delete(release: Release): void {
    this.#held.delete(release)
  }

  /** The lock of a step's caller may be this job's, but taken in the context of another one. */
  beginStep(caller: Part | undefined): void {
    for (const release of caller?.held ?? []) this.add(release, true)
    this.#keeping = undefined
  }

  /** Called while the job only waits. Returns true if it must stay in its worker. */
  readonly mustStay = (): boolean => {
    if (this.#keeping === undefined) {
      this.#watchAll()
      this.#keeping = [...this.#held].flatMap(([release, keepsJob]) => keepsJob ? [release] : [])
    }
    return this.#keeping.some((release) => !release.isOpen())
  }

  /** Notes that a step will never return. */
  abandonStep(): void {
    if (!this.#isOver) this.#watchAll()
    this.#isOver = true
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

/** Counts a lock or lease for a part's job. In a step, only one that `mayOutlastStep` counts. */
const count = ({ held, isLasting, run, within }: Part, mayOutlastStep: boolean): Counted => {
  const release = Latch.makeUnsafe()
  if (isLasting !== true && (within === undefined || mayOutlastStep)) run?.add(release, within === undefined)
  const end = (): void => {
    held.delete(release)
    run?.delete(release)
    release.openUnsafe()
  }
  return { end, release }
}

/** Counts a lock from its request on, because the job must not leave meanwhile. */
export const requesting = <A>(begin: () => Promise<A>): Promise<A> => {
  const part = current.getStore()
  const ended = begin()
  if (part !== undefined) void Promise.allSettled([ended]).then(count(part, false).end)
  return ended
}

/** Begins work without an end of its own, which keeps no job in its worker. */
export const lasting = <A>(begin: () => A): A =>
  current.run({ ...current.getStore(), isLasting: true, held: new Set() }, begin)

/** Runs the work of a lock as a part of its own, because steps beside it are safe. */
export const holding = async <A>(work: () => Promise<A> | A): Promise<A> => {
  const release = Latch.makeUnsafe()
  const held = new Set([release])
  try {
    return await current.run({ ...current.getStore(), held }, work)
  } finally {
    held.delete(release)
    release.openUnsafe()
  }
}

/**
 * Counts a lock or lease for the caller's part, until it is released or lost. A step may leave a
 * lease to the program, but a lock that it keeps would block the next run of its job.
 */
export const counted = async <H extends { readonly signal: AbortSignal; readonly release: () => Promise<void> }>(
  kind: "lock" | "lease",
  taking: Promise<H>
): Promise<H> => {
  const part = current.getStore()
  const taken = await taking
  if (part === undefined) return taken
  const { end, release: latch } = count(part, kind === "lock")
  part.held.add(latch)
  taken.signal.addEventListener("abort", end)
  const release = (): Promise<void> => {
    end()
    return taken.release()
  }
  return { ...taken, release, [Symbol.asyncDispose]: release }
}
