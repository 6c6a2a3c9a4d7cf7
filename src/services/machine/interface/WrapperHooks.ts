/** The node's access to both sides of a program's wrapper of `apply`. */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Committed } from "./Requests.ts"

/** The entrance of the inner `apply`. */
export interface Gate {
  /** True until a node has found the machine, or the machine has warned that none has. */
  isHidden: boolean
  /** Returns the commands to apply instead. */
  admit: ((commands: ReadonlyArray<Committed>) => Effect.Effect<ReadonlyArray<Committed>>) | undefined
}

export interface Wrapper {
  /** True from `firstLevel.ownMachines` on. */
  readonly hasLevel: boolean
  /** Throws if the inner machine must not apply these commands. The node sets it. */
  check: (commands: ReadonlyArray<Committed>) => void
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Returns the bytes that the wrapper passes on for a command, or `undefined` if it fails before.
   * The wrapper is interrupted at the gate, so the inner machine applies nothing.
   */
  readonly rehearse: (committed: Committed) => Effect.Effect<ReadonlyArray<Uint8Array> | undefined>
}
