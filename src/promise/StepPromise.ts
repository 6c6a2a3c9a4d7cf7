/** The promise of a step, which tells when code awaits it, or a promise derived from it. */
export class StepPromise<A> extends Promise<A> {
  /** Runs in the asynchronous context of the code that awaits. */
  #onAwait: (() => void) | undefined

  onAwait(listener: () => void): this {
    this.#onAwait = listener
    return this
  }

  // oxlint-disable-next-line unicorn/no-thenable
  override then<B = A, C = never>(
    onResult?: ((value: A) => B | PromiseLike<B>) | null,
    onError?: ((error: unknown) => C | PromiseLike<C>) | null
  ): Promise<B | C> {
    this.#onAwait?.()
    const derived = super.then(onResult, onError) as StepPromise<B | C>
    derived.#onAwait = this.#onAwait
    return derived
  }
}
