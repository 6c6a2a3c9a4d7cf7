/**
 * The interface through which a node learns how much heap its state machines need, and asks them to
 * free some, so that the process doesn't run out of memory.
 */
import type * as Effect from "effect/Effect"
import type { LimitPart } from "../../status/Limit.ts"
import type { Demand } from "./DiskUse.ts"

/** Describes how a state, of the store or of a machine, uses the heap. */
export interface MemoryUser {
  /** Returns the size of the store, or of a machine's latest snapshot. */
  readonly bytes: () => number
  /** Returns true if the machine has applied commands since its latest snapshot. */
  readonly hasChanged?: () => boolean
  /** Estimates from the state alone how much extra heap writing or reading a snapshot takes. */
  readonly copyBytes: () => number
  /** Estimates the free heap that a later version needs to convert the state with a function. */
  readonly conversionBytes?: () => number
  /** Returns true if a snapshot copies the state, even while `copyBytes` is still unknown. */
  readonly isCopied?: () => boolean
  /**
   * Returns the part of `copyBytes` that is for `[key, value]` arrays. A copy of the state has such
   * an array for each entry of a map, so it may be larger than the state itself.
   */
  readonly pairBytes?: () => number
  /**
   * Returns how many entries commands have added to sorted maps and tables, minus those removed.
   * The count may include entries of temporary maps, which are not in the state.
   */
  readonly addedEntries?: () => number
  /** Returns the number and the total size of the commands that the machine has applied. */
  readonly applied?: () => { readonly commands: number; readonly bytes: number }
  /**
   * Returns the bytes of the buffers, outside of the heap, that are held while a snapshot is read.
   */
  readonly bufferBytes?: () => number
  /**
   * Frees the state, to make room for the one from a snapshot that is about to be restored. No
   * query begins until that `restore` has ended.
   */
  readonly drop?: () => void
  /**
   * Returns the room that a command needs. Called only when room is short. `bytesMax` is the limit
   * for all states together.
   */
  readonly demandOf?: (command: Uint8Array, bytesMax: number) => Demand
  /** Returns the number of a machine's idempotency keys. */
  readonly keys?: () => number
  /** Returns the largest parts of the store. */
  readonly parts?: () => ReadonlyArray<LimitPart>
  /** Shortens the history of past changes or events, if it takes more than `historyBytes`. */
  readonly release?: (historyBytes: number) => Effect.Effect<void>
}

interface Machine {
  readonly nodeHooks?: { readonly stateInHeap?: Partial<MemoryUser> }
  readonly isFullFor?: unknown
  readonly reopen?: unknown
}

/**
 * Describes how a machine's state uses the heap. A machine that implements `StateMachine` by hand
 * gets no `drop`. If it also has its own limit (`isFullFor`) or its own files (`reopen`), this
 * returns `undefined`, and the node keeps no room for it.
 */
export const userOf = (
  { isFullFor, nodeHooks: { stateInHeap } = {}, reopen }: Machine,
  snapshotBytes: () => number,
  hasChanged: () => boolean
): MemoryUser | undefined => {
  if (stateInHeap === undefined && (isFullFor ?? reopen) !== undefined) return undefined
  return {
    bytes: snapshotBytes,
    copyBytes: () => 2 * snapshotBytes(),
    ...(stateInHeap?.bytes === undefined && { hasChanged }),
    ...stateInHeap
  }
}
