/** The failures of operations, and the limit on the size of their results. */
import type { StoreResult } from "../full-path/Messages.ts"
import type { OperationResult } from "../full-path/Operations.ts"

export type Failure = Extract<
  StoreResult,
  { readonly _tag: "Invalid" | "Compacted" | "FutureRevision" | "LeaseNotFound" | "LeaseExists" | "KeyNotFound" }
>

export const invalid = (message: string): Failure => ({ _tag: "Invalid", message })

export const isFailure = (result: OperationResult | Failure): result is Failure => {
  switch (result._tag) {
    case "Got":
    case "Wrote":
    case "Deleted":
    case "Ran":
      return false
    default:
      return true
  }
}

/**
 * The maximum size of the results of one command or query, in bytes. It leaves room for the largest
 * value, and fits into a message. Every server must apply the same limit.
 */
export const resultBytesMax = 10 << 20

/** The size of an item besides its key and value. */
const itemBytes = 64

export const tooLarge: Failure = invalid(
  `the results exceed ${resultBytesMax >> 20} MiB: request fewer keys, for example with a limit`
)

/** Adds up the size of results. */
export class Budget {
  #left = resultBytesMax

  /** The largest number of items that may still fit. */
  get itemsMax(): number {
    return Math.floor(this.#left / itemBytes)
  }

  /**
   * Counts an item of this many bytes against the budget. Returns false if the budget is then
   * exceeded.
   */
  take(bytes: number): boolean {
    this.#left -= bytes + itemBytes
    return this.#left >= 0
  }
}
