/**
 * Notices work that may have returned early because of `titan.closing`. Such a job, step or
 * scheduled run must not count as done.
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { RetryLater } from "../features/queue/client/JobErrors.ts"

/** Replaces the result of work that may have stopped early. A job then goes to another worker. */
export class CutShort extends RetryLater {
  readonly #brand = true

  constructor() {
    super({ delay: 0 })
  }

  /** Avoids `instanceof`, which the copy of a step's error would record as the handler's test. */
  static is(error: unknown): boolean {
    return typeof error === "object" && error !== null && #brand in error
  }
}

export class ClosingSignal {
  /** `isAware` is set once the work has seen the signal aborted, or has listened for that. */
  readonly #current = new AsyncLocalStorage<{ isAware: boolean }>()
  readonly #controller = new AbortController()
  #isAborted = false
  readonly signal: AbortSignal = this.#controller.signal

  constructor() {
    const listen = this.signal.addEventListener.bind(this.signal)
    const addEventListener = (...given: Parameters<typeof listen>): void => {
      this.#note()
      listen(...given)
    }
    const get = (): boolean => {
      if (this.#isAborted) this.#note()
      return this.#isAborted
    }
    Object.defineProperties(this.signal, {
      aborted: { get, configurable: true },
      addEventListener: { value: addEventListener, configurable: true, writable: true }
    })
  }

  #note(): void {
    const work = this.#current.getStore()
    if (work !== undefined) work.isAware = true
  }

  /** Unlike `signal.aborted`, this doesn't count as a test by the running work. */
  get isAborted(): boolean {
    return this.#isAborted
  }

  abort(reason: unknown): void {
    this.#isAborted = true
    // If a job closes the client, the listeners of other code must not count as part of that job.
    this.#current.exit(() => this.#controller.abort(reason))
  }

  /** Runs work, and rejects with `CutShort` if it has returned after it could see the abort. */
  readonly unlessCut = async <A>(work: () => Promise<A> | A): Promise<A> => {
    const state = { isAware: false }
    const result = await this.#current.run(state, work)
    if (state.isAware && this.#isAborted) throw new CutShort()
    return result
  }
}
