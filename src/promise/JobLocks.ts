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
  readonly #held = new Set<Release>()
  #warning: Effect.Effect<void>
  #isWaiting = false

  constructor(fork: (effect: Effect.Effect<void>) => unknown, warning: Effect.Effect<void>) {
    this.#fork = fork
    this.#warning = warning
  }

  /** Runs the work of the job or of a step, which holds no lock yet. */
  enter<A>(work: () => A, within?: JobSteps): A {
    return current.run({ run: this, within, held: new Set() }, work)
  }

  add(release: Release): void {
    for (const one of this.#held) if (one.isOpen()) this.#held.delete(one)
    this.#held.add(release)
    if (this.#isWaiting) this.#watch(release)
  }

  /** Notes that the job only waits, or that a step won't return. True if it holds a lock. */
  readonly noteWait = (): boolean => {
    if (!this.#isWaiting) { for (const release of this.#held) this.#watch(release) }
    this.#isWaiting = true
    return [...this.#held].some((release) => !release.isOpen())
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

/** Counts a lock or lease for a part's job. A step ends its own, unless it `mayOutlastStep`. */
const count = ({ isLasting, run, within }: Part, mayOutlastStep: boolean): Release => {
  const release = Latch.makeUnsafe()
  if (isLasting !== true && (within === undefined || mayOutlastStep)) run?.add(release)
  return release
}

/** Counts work such as a lock from its request on, because the job must not leave meanwhile. */
export const requesting = <A>(begin: () => Promise<A>): Promise<A> => {
  const part = current.getStore()
  if (part === undefined) return begin()
  const [ended, release] = [begin(), count(part, false)]
  void Promise.allSettled([ended]).then(() => release.openUnsafe())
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
  const [part, taken] = [current.getStore(), await taking]
  if (part === undefined) return taken
  const latch = count(part, kind === "lock")
  part.held.add(latch)
  const end = (): void => {
    part.held.delete(latch)
    latch.openUnsafe()
  }
  taken.signal.addEventListener("abort", end)
  const release = (): Promise<void> => {
    end()
    return taken.release()
  }
  return { ...taken, release, [Symbol.asyncDispose]: release }
}
