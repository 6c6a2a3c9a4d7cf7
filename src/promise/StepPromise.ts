/**
 * A `StepPromise` is the promise that a job's step returns, or one derived from it with `then`. It
 * tells a `Watcher` when code awaits it. Its rejection never counts as unhandled, because the job's
 * handler may await the promise later.
 */

export interface Watcher {
  /** Called when code awaits the promise, in the asynchronous context of that code. */
  readonly onAwait: (promise: StepPromise<unknown>) => void
  /** The errors of the rejected promises that no code has awaited. */
  readonly ignored: Map<object, unknown>
  /**
   * Collects the pending promises that no code has awaited or given a `catch`. Each maps to a
   * promise that resolves when it has settled.
   */
  readonly forgotten: Map<object, Promise<void>> | undefined
}

export class StepPromise<A> extends Promise<A> {
  #watcher: Watcher | undefined
  #isAwaited = false

  watch(watcher: Watcher): this {
    this.#watcher = watcher
    const onSettled = (): void => void watcher.forgotten?.delete(this)
    const settled = super.then(onSettled, (error: unknown) => {
      onSettled()
      if (!this.#isAwaited) watcher.ignored.set(this, error)
    })
    watcher.forgotten?.set(this, settled)
    return this
  }

  /** Works like `then`, but doesn't count as awaiting the promise. */
  observe<B>(onResult: () => Promise<B>, onError: (error: unknown) => Promise<B>): Promise<B> {
    return super.then(onResult, onError)
  }

  // oxlint-disable-next-line unicorn/no-thenable
  override then<B = A, C = never>(
    onResult?: ((value: A) => B | PromiseLike<B>) | null,
    onError?: ((error: unknown) => C | PromiseLike<C>) | null
  ): Promise<B | C> {
    const derived = super.then(onResult, onError) as StepPromise<B | C>
    if (this.#watcher === undefined) return derived
    this.#isAwaited = true
    this.#watcher.ignored.delete(this)
    this.#watcher.forgotten?.delete(this)
    this.#watcher.onAwait(this)
    return derived.watch(typeof onError === "function" ? { ...this.#watcher, forgotten: undefined } : this.#watcher)
  }
}
