/** The interface between a node that keeps room in its heap and the machines that use the room. */
import type * as Effect from "effect/Effect"
import type { LimitPart } from "../../status/LimitAdvice.ts"
import type { Demand } from "./DiskUse.ts"

/** A state in the heap. */
export interface MemoryUser {
  /** Returns the latest known size, without any work. */
  readonly bytes: () => number
  /** Updates `bytes`, or is `BySnapshot` if a snapshot does. Absent if it is always current. */
  readonly weigh?: Effect.Effect<void> | "BySnapshot"
  /** Called only when room is short. `bytesMax` is the limit for all states together. */
  readonly demandOf?: (command: Uint8Array, bytesMax: number) => Demand
  /** Returns the largest parts of the store. */
  readonly parts?: () => ReadonlyArray<LimitPart>
  /** Shortens a history that takes more than `historyBytes` of the heap. */
  readonly release?: (historyBytes: number) => Effect.Effect<void>
}

/** A command, as the state that it changes reads it. */
export interface Claim {
  readonly user: MemoryUser
  readonly command: Uint8Array
  readonly shrinks: ((command: Uint8Array) => boolean) | undefined
}

/** The states of the machines that share a log. */
export interface MemoryUse {
  /** The states with their names, such as `store` or `machine:orders`. */
  readonly users: ReadonlyMap<MemoryUser, string>
  /** The states whose machines have `shrinks`. */
  readonly withShrinks: ReadonlySet<MemoryUser>
  readonly claimOf: (command: Uint8Array) => Claim | undefined
}

interface Machine {
  readonly stateInHeap?: MemoryUser
  readonly isFullFor?: unknown
  readonly reopen?: unknown
}

/** The least ratio of objects in the heap to their bytes in a snapshot that the node assumes. */
const snapshotExpansion = 2

/**
 * Returns the state of a machine. The node knows a hand-written machine only by its snapshots, and
 * leaves it alone if it has its own limit or its own files.
 */
export const userOf = (
  { isFullFor, reopen, stateInHeap }: Machine,
  snapshotBytes: () => number
): MemoryUser | undefined =>
  stateInHeap !== undefined || isFullFor !== undefined || reopen !== undefined
    ? stateInHeap
    : { bytes: () => snapshotExpansion * snapshotBytes(), weigh: "BySnapshot" }
