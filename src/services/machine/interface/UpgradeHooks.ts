/**
 * Shows the node the versions of a machine from `StateMachine.make`. `VersionEntries.ts` defines
 * the log entries that switch between them.
 */
import type * as Effect from "effect/Effect"
import type { Format } from "./Extensions.ts"

/**
 * The outcome of a test run of the conversion to the next version. If the conversion is pure,
 * servers with equal states get equal hashes.
 */
export type Trial =
  | { readonly _tag: "Converted"; readonly hash: string }
  | { readonly _tag: "Failed"; readonly problem: string }

export interface UpgradeHooks {
  /** The program has all versions from `oldest` to `newest`. */
  readonly oldest: number
  readonly newest: number
  /**
   * The first version that upgrades an earlier one and lacks the option `version`. The node warns
   * about it.
   */
  readonly unnumbered?: number | undefined
  /**
   * The latest version that needs the option `isKnown` but lacks it. `isKnown` says which commands
   * the previous version can apply. By default the previous version's schema decides that, so the
   * option is needed if that schema accepts any command.
   */
  readonly withoutIsKnown?: number | undefined
  /** Returns the version of the applied state. A log begins at 1, even if the program lacks it. */
  readonly running: () => number
  /** Returns the schemas of a version. Never call the `apply` of the returned `Format`. */
  readonly formatOf: (version: number) => Format | undefined
  /**
   * Converts the present state and timers to the next version as a test, and changes nothing. It
   * pauses regularly, so that the server can do other work. The switch reuses the result if the
   * state is still the same.
   */
  readonly tryNext: Effect.Effect<Trial>
  /**
   * Estimates the memory that `tryNext` takes until the program's conversion function has returned.
   */
  readonly trialBytes: () => number
  /**
   * Returns true if this process has applied a command. The machine then refuses the entry that
   * `beginning` returns.
   */
  readonly hasCommands: () => boolean
  /**
   * Counts the consumers that were dropped while this process ran. A consumer's backlog can make
   * `tryNext` fail, so another try is worthwhile when this changes.
   */
  readonly consumerDrops: () => number
  /** Releases the result of `tryNext`. */
  readonly discard: () => void
  /** Returns the entry that starts a machine at `version`. The machine must have had no command. */
  readonly beginning: (version: number) => Uint8Array
}
