/**
 * Finds the Node streams that fibers are reading, so that a test's simulated clock can wait for
 * their data. A fiber that waits for a stream creates no promise, so `PromiseWaits` would miss it.
 */
import * as Fiber from "effect/Fiber"
import { Readable } from "node:stream"
import type { Resource } from "./RealOperations.ts"

export class RealReaders {
  readonly #streams = new Set<Readable>()

  /**
   * Remembers a stream that a fiber has begun to read. Such a stream calls `process.nextTick` with
   * itself as the argument, which is how it is found.
   */
  onTick({ args }: Resource): void {
    const stream = args?.[0]
    if (!(stream instanceof Readable) || Fiber.getCurrent() === undefined) return
    this.#dropEnded()
    this.#streams.add(stream)
  }

  isReading(): boolean {
    this.#dropEnded()
    return [...this.#streams].some((stream) => stream.listenerCount("readable") > 0)
  }

  #dropEnded(): void {
    for (const stream of this.#streams) if (!stream.readable) this.#streams.delete(stream)
  }
}
