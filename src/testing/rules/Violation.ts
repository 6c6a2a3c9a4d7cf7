/** The error that a failed check throws. */

/**
 * The name of a property that does not hold, and the evidence.
 *
 * **Details**
 *
 * A `TestCluster` keeps the first violation. When the cluster's scope closes, the test fails with
 * that violation as a defect. A test that provokes a violation on purpose removes it with the
 * cluster's `takeViolation`.
 *
 * @category errors
 * @since 0.1.0
 */
export class Violation extends Error {
  override readonly name = "Violation"
  readonly property: string
  constructor(property: string, detail: string) {
    super(`${property}: ${detail}`)
    this.property = property
  }
}

/**
 * Throws `Violation` if a property does not hold.
 *
 * **When to use**
 *
 * Use it for a property of your own, in `guard` of a `TestCluster` or in its option `observe`.
 *
 * **Example** (A property that holds)
 *
 * ```ts
 * import { Figure3 } from "titan-raft/testing"
 *
 * const accounts = [70, 30]
 * const total = accounts.reduce((sum, amount) => sum + amount)
 *
 * Figure3.demand(total === 100, "transfers make no money", () => `the accounts hold ${total}`)
 * ```
 *
 * @category validation
 * @since 0.1.0
 */
export const demand = (holds: boolean, property: string, detail: () => string): void => {
  if (!holds) throw new Violation(property, detail())
}
