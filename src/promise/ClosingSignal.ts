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

interface Work {
  /** True once the work has seen the signal aborted, has listened to it, or has derived another. */
  isAware: boolean
  /** For a step, the handler or step around it, which may pass on what it learns. */
  readonly outer: Work | undefined
}

const mayKnow = (work: Work | undefined): boolean => work !== undefined && (work.isAware || mayKnow(work.outer))

export class ClosingSignal {
  readonly #current = new AsyncLocalStorage<Work>()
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
    const throwIfAborted = (): void => {
      if (get()) throw this.signal.reason
    }
    // `AbortSignal.any` calls no method of the signal. It only reads Node's internal fields.
    for (const field of Object.getOwnPropertySymbols(this.signal)) this.#noteReads(field)
    Object.defineProperties(this.signal, {
      throwIfAborted: { value: throwIfAborted, configurable: true, writable: true },
      aborted: { get, configurable: true },
      addEventListener: { value: addEventListener, configurable: true, writable: true }
    })
  }

  #noteReads(field: symbol): void {
    let value: unknown = Reflect.get(this.signal, field)
    const get = (): unknown => {
      this.#note()
      return value
    }
    const set = (given: unknown): void => {
      value = given
    }
    Reflect.defineProperty(this.signal, field, { get, set })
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

  /**
   * Runs work, and rejects with `CutShort` if it has returned after it could see the abort. A step
   * can also see it through the code around it.
   */
  readonly unlessCut = async <A>(work: () => Promise<A> | A, kind?: "step"): Promise<A> => {
    const state: Work = { isAware: false, outer: kind === "step" ? this.#current.getStore() : undefined }
    const result = await this.#current.run(state, work)
    if (this.#isAborted && mayKnow(state)) throw new CutShort()
    return result
  }
}
