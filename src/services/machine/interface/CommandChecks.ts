/**
 * The way in which a node checks the commands of a machine with schemas. It reads them directly,
 * unless `WrappedMachine.adopted` has found that the program replaces `apply`.
 */
import * as Effect from "effect/Effect"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Writer } from "../encoding/SchemaNotes.ts"
import type { Committed } from "./Requests.ts"

/** The entrance of the inner `apply`. */
export interface Gate {
  /** True until a node has found the machine, or the machine has warned that none has. */
  isHidden: boolean
  /** Returns the commands to apply instead. */
  admit: ((commands: ReadonlyArray<Committed>) => Effect.Effect<ReadonlyArray<Committed>>) | undefined
}

/** Reads the commands that only this program's checks refuse (`LeaderTrust.ts`). */
export interface LenientReading {
  /** Returns true if the machine would apply such a command now. */
  readonly isInForce: () => boolean
  /** Tells the machine whether the leader of the next commands has checked them. */
  readonly onLeader: (isChecking: boolean) => void
  /** Like `Format.reread`. Always returns `undefined` for a wrapped machine. */
  readonly reread: (command: Uint8Array) => Uint8Array | undefined
}

/** A command of the log, and the schemas that it may have been written with. */
export interface Stored {
  readonly committed: Committed
  readonly writers: ReadonlyArray<Writer>
  /** True if the command follows the feature level from which only its leader's checks count. */
  readonly isTrusted?: boolean
}

/** See `CommandGuard.Reader`. */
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
  /** True if the declaration of a schema is harmless on every server. */
  readonly takesDeclarations: boolean
  /** Returns the reason why this program must not apply the commands, if there is one. */
  checkStored(reader: CommandReader, commands: Iterable<Stored>): Effect.Effect<string | undefined>
  /** Has `check` see the bytes that the machine decodes. Call the result before each `apply`. */
  guard(check: Check): Check
  /** Returns true if a value is proven to be converted. Is absent if nothing converts commands. */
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
