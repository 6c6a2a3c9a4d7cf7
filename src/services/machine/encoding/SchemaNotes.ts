/**
 * Records the schemas that the commands of a log were written with, in notes that a node keeps
 * beside its log and in declarations that leaders write into the log.
 *
 * Unless the log has declared its command schema already, a leader writes a *declaration* before
 * its first command. It states the leader's schema, limited to the parts that all members know. A
 * declaration is a command that starts with the byte 0, which no value in SchemaBinary does. So a
 * server that doesn't know declarations fails to decode one, and its state stays the same.
 */
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../../domain/Entry.ts"
import { concat, startsWith } from "../../../support/Bytes.ts"
import { jsonBytes } from "./JsonBytes.ts"
import * as SchemaLayout from "./SchemaLayout.ts"

/** The version of the machine to which a schema belongs. It is absent for version 1. */
export const Version = Schema.optionalKey(Schema.Int)

export const ofVersion = (version: number): { readonly version?: number } => version === 1 ? {} : { version }

const Declaration = Schema.Struct({ command: SchemaLayout.SchemaLayout, version: Version })

/**
 * A command schema that leaders may have used for the entries from index `from` on. If `isAlone`,
 * they used no other schema. Otherwise they may also have used the schemas that come before it in
 * `Notes.writers`.
 *
 * `isAlone` has nothing to do with a machine that runs alone, without the store. The name is stored
 * on disks, so it can't change.
 */
const Writer = Schema.Struct({
  from: Schema.Int,
  form: SchemaLayout.SchemaLayout,
  isAlone: Schema.Boolean,
  version: Version
})

export type Writer = typeof Writer.Type

const Notes = Schema.Struct({
  /** The command schemas. Those of the same version of the machine are sorted by `from`. */
  writers: Schema.Array(Writer),
  /** The state schema of the program that last ran here. */
  state: Schema.optionalKey(SchemaLayout.SchemaLayout),
  /** The state schema of each later version of the machine that has run here. */
  laterStates: Schema.optionalKey(Schema.Record(Schema.String, SchemaLayout.SchemaLayout)),
  /** The encoded state before the first entry. */
  initial: Schema.optionalKey(Schema.Uint8ArrayFromBase64),
  /**
   * True from when this server joins a cluster until a leader declares its schema. In that time,
   * this server doesn't know which schemas the leaders have used.
   */
  isUnsure: Schema.Boolean,
  /**
   * Up to this log index, nobody has noted which schema wrote the commands, so the schema in
   * `writers` is only assumed. This happens only if the program wraps the machine's `apply`.
   */
  assumedIndex: Schema.optionalKey(Schema.Int),
  /**
   * True if the Titan that wrote these notes also updates them when the program wraps the machine's
   * `apply`. Earlier versions of Titan didn't do that, so their notes on a wrapped machine are
   * ignored.
   */
  coversWrappers: Schema.optionalKey(Schema.Boolean)
})

export type Notes = typeof Notes.Type

export const notes = jsonBytes(Notes)

const declarations = jsonBytes(Declaration)

const mark = new TextEncoder().encode("\0titan declares ")

const isMarked = (command: Uint8Array): boolean => command.length > mark.length && startsWith(command, mark)

export const declare = (command: SchemaLayout.SchemaLayout, version = 1): Uint8Array =>
  concat([mark, declarations.encode({ command, ...ofVersion(version) })])

/** Returns the declared schema if a command is a declaration that this version can decode. */
export const declared = (command: Uint8Array): Pick<Writer, "form" | "version"> | undefined => {
  if (!isMarked(command)) return undefined
  try {
    const { command: form, version = 1 } = declarations.decode(command.subarray(mark.length))
    return { form, ...ofVersion(version) }
  } catch {
    return undefined
  }
}

/** Returns the schemas that the entry at `index` may have been written with. */
export const writersAt = (writers: ReadonlyArray<Writer>, index: LogIndex, running = 1): ReadonlyArray<Writer> => {
  // This runs before every `apply`, so avoid new arrays in the usual case of a single writer.
  const only = writers.length === 1 ? writers[0] : undefined
  if (only !== undefined && only.from <= index && (only.version ?? 1) === running) return writers
  const until = writers.filter(({ from, version = 1 }) => from <= index && version === running)
  return until.slice(Math.max(0, until.findLastIndex(({ isAlone }) => isAlone)))
}

export const isSame = (a: SchemaLayout.SchemaLayout, b: SchemaLayout.SchemaLayout): boolean =>
  JSON.stringify(a) === JSON.stringify(b)

/** Adds a writer, unless the list already says the same about the entries from `writer.from` on. */
export const withWriter = (writers: ReadonlyArray<Writer>, writer: Writer): ReadonlyArray<Writer> => {
  const present = writersAt(writers, writer.from, writer.version)
  const isKnown = present.some(({ form }) => isSame(form, writer.form)) && (!writer.isAlone || present.length === 1)
  return isKnown ? writers : [...writers, writer]
}

/**
 * Removes the writers that can't have written any entry after `index`. `running` is the machine's
 * version at that index.
 */
export const since = (writers: ReadonlyArray<Writer>, index: LogIndex, running = 1): ReadonlyArray<Writer> => {
  const later = writers.filter(({ from, version = 1 }) => version === running ? from > index + 1 : version > running)
  return [...writersAt(writers, index + 1, running), ...later]
}
