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
 * Use it for a property of your own, in `guard` of a `TestCluster` or in its option `observe`.
 */
export const demand = (holds: boolean, property: string, detail: () => string): void => {
  if (!holds) throw new Violation(property, detail())
}
