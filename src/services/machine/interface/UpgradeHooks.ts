/**
 * The hooks through which a node upgrades a machine from `StateMachine.make`. A program can contain
 * several versions of the machine, of which one runs. A *switch* to another version is a log entry
 * (`VersionEntries.ts`).
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Format } from "./Extensions.ts"

/**
 * The outcome of a test run of the conversion to the next version. If the conversion is pure,
 * servers with equal states get equal hashes.
 */
export type Trial =
  | { readonly _tag: "Converted"; readonly hash: string }
  | { readonly _tag: "Failed"; readonly problem: string }

export const needsMemory = "the conversion needs more memory: raise --max-old-space-size or the container's limit"

/**
 * Tells a trial that it must stop, because the heap is about to run out. The switch itself never
 * stops, because every server must apply it.
 */
export const IsHeapShort: Context.Reference<() => boolean> = Context.Reference<() => boolean>("titan/IsHeapShort", {
  defaultValue: () => () => false
})

/**
 * Tells a trial that it runs on one follower alone, while commands go on. It then leaves the check
 * of events to the trial on all members, because each must learn that a consumer blocks the switch.
 */
export const IsRehearsal: Context.Reference<boolean> = Context.Reference<boolean>("titan/IsRehearsal", {
  defaultValue: () => false
})

export interface UpgradeHooks {
  /** The program has all versions from `oldest` to `newest`. */
  readonly oldest: number
  readonly newest: number
  /**
   * The first version that the program has added with `upgrade` without stating its number in the
   * option `version`. The node warns about it.
   */
  readonly unnumbered?: number | undefined
  /**
   * The latest version that needs the option `isKnown` but lacks it. `isKnown` says which commands
   * the previous version can apply. By default the previous version's schema decides that, so the
   * option is needed if that schema accepts any command.
   */
  readonly withoutIsKnown?: number | undefined
  /**
   * Returns the version of the applied state. A new log begins at version 1, even if the program
   * lacks that version.
   */
  readonly running: () => number
  /** Returns the schemas of a version. Never call the `apply` of the returned `Format`. */
  readonly formatOf: (version: number) => Format | undefined
  /** Returns the source of the function `state` that converts to `version`, if there is one. */
  readonly functionText: (version: number) => string | undefined
  /**
   * Converts the present state and timers to the next version as a test, and changes nothing. It
   * pauses regularly, so that the server can do other work. The switch reuses the result if the
   * state is still the same.
   */
  readonly tryNext: Effect.Effect<Trial>
  /**
   * Estimates the memory that `tryNext` needs for its copies of the state. The estimate covers the
   * work up to the return of the program's conversion function.
   */
  readonly trialBytes: Effect.Effect<number>
  /**
   * Returns true if this process has applied a command. The machine then refuses the entry that
   * `beginning` returns.
   */
  readonly hasCommands: () => boolean
  /**
   * The layout that the log has last declared for the commands of the running version, if the
   * machine runs alone. Snapshots keep it, so that a replay from an archive knows how the commands
   * after the snapshot were written.
   */
  readonly declared: () => SchemaLayout | undefined
  /** Records the layout of a declaration that is about to be applied. */
  readonly onDeclared: (layout: SchemaLayout) => void
  /**
   * Counts the event consumers that were dropped while this process ran. Events that a consumer
   * hasn't handled can make `tryNext` fail, so it is worth trying again when this count changes.
   */
  readonly consumerDrops: () => number
  /** Releases the result of `tryNext`. */
  readonly discard: () => void
  /**
   * Returns the log entry that starts a new machine directly at `version`. The machine must not
   * have applied any command yet.
   */
  readonly beginning: (version: number) => Uint8Array
}
