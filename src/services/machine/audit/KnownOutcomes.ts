/**
 * Remembers what a machine's `apply` has returned on the servers of one test cluster. If two calls
 * with the same arguments have different outcomes, `apply` is impure. This test works whatever
 * `apply` reads, such as a variable of its module or `node:crypto`.
 */
import { memoize } from "effect/Function"

const callsMax = 2000

const origins = new WeakMap<object, object>()

/**
 * Records that `apply` wraps the user's function `origin`. Each server makes its own wrapper, and
 * their outcomes must still be compared with each other.
 */
export const wrapping = <F extends object>(origin: object, apply: F): F => {
  origins.set(apply, origin)
  return apply
}

export const digest = (bytes: Uint8Array): string =>
  process.getBuiltinModule("node:crypto").hash("sha256", bytes, "base64")

const ofCluster = memoize((_cluster: object) => memoize((_origin: object) => new KnownOutcomes()))

export class KnownOutcomes {
  readonly #byCall = new Map<string, string>()

  static of(cluster: object, apply: object): KnownOutcomes {
    return ofCluster(cluster)(origins.get(apply) ?? apply)
  }

  /**
   * Records the outcome of a call. Returns false if the same call has had a different one before.
   */
  agree(call: string, outcome: string): boolean {
    const known = this.#byCall.get(call)
    if (known !== undefined) return known === outcome
    if (this.#byCall.size === callsMax) this.#byCall.clear()
    this.#byCall.set(call, outcome)
    return true
  }
}
