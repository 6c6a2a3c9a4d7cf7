/**
 * Knows the locks and leases of a job's work. A step never returns once its job has left the
 * worker, so the work around it would keep them for ever. Steps refuse to begin under one. Work can
 * also reach a step in other ways, so an abandoned step fails if a lock stays held for long.
 */
import type * as Context from "effect/Context"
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
  readonly held: Set<Release>
}

const current = new AsyncLocalStorage<Part>()

export const currentPart = (): Part | undefined => current.getStore()

/** A lock beside an abandoned step has this time to end by itself. */
const patienceMs = 30_000

/** The locks and leases that one run of a job holds outside of its steps. */
export class JobLocks {
  readonly #context: Context.Context<never>
  readonly #held = new Set<Release>()
  readonly #abandoned: Array<() => void> = []

  constructor(context: Context.Context<never>) {
    this.#context = context
  }

  /** Runs the work of the job or of a step, which holds no lock yet. */
  enter<A>(work: () => A, within?: JobSteps): A {
    return current.run({ run: this, within, held: new Set() }, work)
  }

  add(release: Release): void {
    this.#held.add(release)
    for (const fail of this.#abandoned) this.#watch(release, fail)
  }

  delete(release: Release): void {
    this.#held.delete(release)
  }

  /** Calls `fail` if a lock of the job, or of the step's caller, seems to wait for the step. */
  abandon(caller: Part | undefined, fail: () => void): void {
    this.#abandoned.push(fail)
    for (const release of [...this.#held, ...caller?.held ?? []]) this.#watch(release, fail)
  }

  #watch(release: Release, fail: () => void): void {
    Effect.runForkWith(this.#context)(
      Effect.timeoutOrElse(release.await, { duration: patienceMs, orElse: () => Effect.sync(fail) })
    )
  }
}

/** Counts a lock or lease for a part. Returns the function that ends it. */
const count = ({ held, run, within }: Part): () => void => {
  const release = Latch.makeUnsafe()
  held.add(release)
  if (within === undefined) run?.add(release)
  return () => {
    held.delete(release)
    run?.delete(release)
    release.openUnsafe()
  }
}

/** Counts a lock or lease for the caller's part, until it is released or lost. */
export const counted = async <H extends { readonly signal: AbortSignal; readonly release: () => Promise<void> }>(
  taking: Promise<H>
): Promise<H> => {
  const [part, taken] = [current.getStore(), await taking]
  if (part === undefined) return taken
  const end = count(part)
  taken.signal.addEventListener("abort", end)
  const release = (): Promise<void> => {
    end()
    return taken.release()
  }
  return { ...taken, release, [Symbol.asyncDispose]: release }
}

/** Runs the work of a lock as a part of its own, because steps beside it are safe. */
export const holding = async <A>(work: () => Promise<A> | A): Promise<A> => {
  const part: Part = { ...current.getStore(), held: new Set() }
  const end = count(part)
  try {
    return await current.run(part, work)
  } finally {
    end()
  }
}
