/**
 * Async iterators whose `return` ends them at once, even while a `next` is pending, like those of
 * Node's `events.on`. An async generator can't do that, because its `return` waits for that `next`.
 */
import { constVoid } from "effect/Function"
import { type CallSite, forCaller } from "./Errors.ts"

/** Supplies the values of one iteration, and the signal that ends it. */
export interface Source<A> {
  /** Delivers the values. A call of its `return` must also settle a `next` that is pending. */
  readonly iterator: Promise<AsyncIterator<A>>
  /** Ends the iteration when it aborts. */
  readonly signal: AbortSignal
  /** Returns the error that `next` throws after `signal` has aborted. */
  readonly reason: () => unknown
}

const done: IteratorReturnResult<undefined> = { done: true, value: undefined }

class Iteration<A> implements AsyncIterableIterator<A>, AsyncDisposable {
  readonly #open: () => Source<A>
  readonly #site: CallSite
  #source: Source<A> | undefined
  /** Resolves when the source has released everything. */
  #ended: Promise<unknown> | undefined
  /**
   * Set if the iteration ended with an error. One call of `next` throws that error, and all later
   * calls return `done`.
   */
  #failure: (() => unknown) | undefined
  #pending = 0

  constructor(open: () => Source<A>, site: CallSite) {
    this.#open = open
    this.#site = site
  }

  async next(): Promise<IteratorResult<A>> {
    this.#pending++
    try {
      if (this.#ended === undefined) {
        const result = await (await this.#begin()).next()
        if (result.done !== true && this.#ended === undefined) return result
      }
    } catch (error) {
      this.#end(() => forCaller(error, this.#site))
    } finally {
      this.#pending--
    }
    this.#end()
    const failure = this.#failure
    this.#failure = undefined
    await this.#ended
    if (failure !== undefined) throw failure()
    return done
  }

  async return(value?: unknown): Promise<IteratorResult<A>> {
    this.#end()
    await this.#ended
    return { done: true, value }
  }

  async throw(error?: unknown): Promise<IteratorResult<A>> {
    this.#end(this.#pending === 0 ? undefined : () => error)
    await this.#ended
    throw error
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return()
  }

  #begin(): Promise<AsyncIterator<A>> {
    if (this.#source === undefined) {
      this.#source = this.#open()
      if (this.#source.signal.aborted) this.#onAbort()
      else this.#source.signal.addEventListener("abort", this.#onAbort)
    }
    return this.#source.iterator
  }

  readonly #onAbort = (): void => this.#end(this.#source?.reason)

  /** Ends the iteration. Only the first call has an effect. */
  #end(failure?: () => unknown): void {
    if (this.#ended !== undefined) return
    this.#failure = failure
    this.#source?.signal.removeEventListener("abort", this.#onAbort)
    this.#ended = this.#source?.iterator.then((iterator) => iterator.return?.(), constVoid) ?? Promise.resolve()
  }
}

/**
 * Returns an iterator that starts in two stages. `prepare` runs now, for example to fix the
 * revision at which a watch starts. The function that `prepare` returns opens the source, and runs
 * at the first `next`. Direct calls of `next` and the first `for await` loop share one iteration.
 * Each further loop calls `prepare` again, and gets an iteration of its own.
 */
export const make = <A>(prepare: () => () => Source<A>, site: CallSite): AsyncIterableIterator<A> & AsyncDisposable => {
  const first = new Iteration(prepare(), site)
  let isTaken = false
  return {
    next: () => first.next(),
    return: (value) => first.return(value),
    throw: (error) => first.throw(error),
    [Symbol.asyncDispose]: () => first[Symbol.asyncDispose](),
    [Symbol.asyncIterator]: () => {
      if (isTaken) return new Iteration(prepare(), site)
      isTaken = true
      return first
    }
  }
}
