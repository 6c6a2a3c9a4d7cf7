/**
 * Records *troubles*: the periods in which a fault disturbed a simulated client program, or the
 * whole cluster. The checks use these times to decide whether a fault excuses what a program has
 * observed.
 */

/**
 * - `Paused`: the program did not run. Only a fencing token protects what it does next.
 * - `Revoked`: an operator has revoked a lease, which ends a lock without a warning.
 * - `Replaced`: another cluster runs at the same addresses, for example after a restore.
 * - `Unreachable`: requests were lost, late or refused.
 */
export type Kind = "Paused" | "Replaced" | "Revoked" | "Unreachable"

interface Trouble {
  readonly kind: Kind
  readonly fromMs: number
  toMs: number
}

export class Troubles {
  readonly #nowMs: () => number
  readonly #all: Array<Trouble> = []

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs
  }

  /** Records that a trouble begins. Call the returned function when it ends. */
  begin(kind: Kind): () => void {
    const trouble: Trouble = { kind, fromMs: this.#nowMs(), toMs: Infinity }
    this.#all.push(trouble)
    return () => void (trouble.toMs = this.#nowMs())
  }

  /**
   * Returns true if a trouble of one of `kinds` overlaps the period from `sinceMs` to `untilMs`.
   */
  has(
    sinceMs: number,
    kinds: ReadonlyArray<Kind> = ["Paused", "Replaced", "Revoked", "Unreachable"],
    untilMs = Infinity
  ): boolean {
    return this.#all.some(({ fromMs, kind, toMs }) => toMs >= sinceMs && fromMs <= untilMs && kinds.includes(kind))
  }
}
