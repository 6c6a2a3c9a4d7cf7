/**
 * Describes how a node checks the commands of a machine with schemas. Usually it decodes the bytes
 * in the log (`direct`). If the program has wrapped `apply`, the wrapper may change the bytes
 * first, so `WrappedMachine.ts` checks what reaches the inner machine.
 */
import * as Effect from "effect/Effect"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Writer } from "../encoding/SchemaNotes.ts"
import type { Committed } from "./Requests.ts"

/** Lets the node intercept the commands that a program's wrapper passes to the inner `apply`. */
export interface Gate {
  /**
   * True until a node has found the machine inside its wrapper. A node refuses to run a machine
   * that stays hidden (`HiddenMachines.ts`).
   */
  isHidden: boolean
  /**
   * The node sets this function to check the commands. The machine applies the commands that the
   * function returns.
   */
  admit: ((commands: ReadonlyArray<Committed>) => Effect.Effect<ReadonlyArray<Committed>>) | undefined
}

/**
 * Lets a machine read a command that the leader has checked and accepted, but that fails the checks
 * of this program's schema (`LeaderTrust.ts`).
 */
export interface LenientReading {
  /** Returns true if the machine would apply such a command now. */
  readonly isInForce: () => boolean
  /**
   * Tells the machine whether the leader that appended the next commands has checked them against
   * its schema.
   */
  readonly onLeader: (isChecking: boolean) => void
  /** Like `Format.reread`, but ignores checks. Returns `undefined` for a wrapped machine. */
  readonly reread: (command: Uint8Array) => Uint8Array | undefined
}

/** A command of the log, and the schemas that it may have been written with. */
export interface Stored {
  readonly committed: Committed
  readonly writers: ReadonlyArray<Writer>
  /**
   * True if the command is to be applied even if this program's checks refuse it, because the
   * leader has checked it. That holds once the log has reached the feature level `leaderChecks`.
   */
  readonly isTrusted?: boolean
}

/**
 * Tests whether this program can read commands that were written with other schemas (`writers`).
 * `CommandGuard.Reader` implements and documents the methods.
 */
export interface CommandReader {
  isSafe(writers: ReadonlyArray<Writer>): boolean
  isEncoded(command: Uint8Array): boolean
  problem(command: Uint8Array, writers: ReadonlyArray<Writer>, isTrusted?: boolean): string | undefined
}

/** Throws if the machine must not apply these commands. */
export type Check = (commands: ReadonlyArray<Committed>) => void

export interface CommandChecks {
  /** True if the machine decodes the bytes that the client has sent, so a leader can check them. */
  readonly seesClientBytes: boolean
  /**
   * True if a leader may append a *declaration*, an entry that states its command schema
   * (`SchemaNotes.ts`). False while some server might pass that entry to the program's wrapper.
   */
  readonly takesDeclarations: boolean
  /** Returns the reason why this program must not apply the commands, if there is one. */
  checkStored(reader: CommandReader, commands: Iterable<Stored>): Effect.Effect<string | undefined>
  /**
   * Installs `check` where it sees the bytes that the machine decodes. Call the returned function
   * before each `apply`.
   */
  guard(check: Check): Check
  /**
   * Returns true if the program's wrapper has provably converted the command `value` from the
   * earlier layout to the present one. This member is absent for a machine without a wrapper.
   */
  readonly isConverted?: (value: Uint8Array, earlier: SchemaLayout, present: SchemaLayout) => boolean
}

export const direct: CommandChecks = {
  seesClientBytes: true,
  takesDeclarations: true,
  checkStored: Effect.fnUntraced(function*(reader: CommandReader, commands: Iterable<Stored>) {
    for (const { committed: { command, index }, isTrusted, writers } of commands) {
      if (index % 1000 === 999) yield* Effect.yieldNow
      const problem = reader.problem(command, writers, isTrusted)
      if (problem !== undefined) return `the command of entry ${index} ${problem}`
    }
    return undefined
  }),
  guard: (check) => check
}
