/**
 * The random decisions of a test or a simulation, drawn one after another from a seed. The same
 * seed gives the same draws.
 *
 * @since 0.1.0
 */
import * as Random from "../domain/Random.ts"

/**
 * A source of random decisions that a seed determines.
 *
 * **Example** (The same seed, the same draws)
 *
 * ```ts
 * import { Draws } from "titan-raft/testing"
 *
 * const a = new Draws.Draws(7)
 * const b = new Draws.Draws(7)
 *
 * a.between(1, 6) === b.between(1, 6) // => true
 * ```
 *
 * @category models
 * @since 0.1.0
 */
export class Draws {
  #state: Random.RandomState

  constructor(seed: number) {
    this.#state = seed >>> 0
  }

  /** Returns a whole number in [0, max). */
  below(max: number): number {
    const drawn = Random.nextInt(this.#state, { min: 0, max })
    this.#state = drawn.state
    return drawn.value
  }

  /** Returns a whole number in [min, max]. */
  between(min: number, max: number): number {
    return min + this.below(max - min + 1)
  }

  /** Returns a number in [0, 1). */
  unit(): number {
    return this.below(2 ** 32) / 2 ** 32
  }

  /** Returns true with this probability. */
  happens(probability: number): boolean {
    return this.unit() < probability
  }

  /** Returns one of `items`, which must not be empty. */
  pick<const A>(items: readonly [A, ...ReadonlyArray<A>] | ReadonlyArray<A>): A {
    const item = items[this.below(items.length)]
    if (item === undefined) throw new Error("cannot pick from an empty list")
    return item
  }

  /** Returns the items in a random order. */
  shuffled<A>(items: ReadonlyArray<A>): ReadonlyArray<A> {
    return items.map((item) => ({ item, at: this.unit() })).toSorted((a, b) => a.at - b.at).map(({ item }) => item)
  }

  /**
   * Returns a new generator, seeded from this one. Give each part of a test its own, so that an
   * extra draw in one part doesn't change the numbers that the others get.
   */
  fork(): Draws {
    return new Draws(this.below(2 ** 32))
  }
}
