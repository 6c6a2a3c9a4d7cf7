/**
 * The log entries with which servers notice that a program has other handlers than the leader had.
 *
 * ```
 * entry = "\0titan handlers 1 " · JSON of `Entry`
 * ```
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { concat, startsWith } from "../../../support/Bytes.ts"
import { jsonBytes } from "./JsonBytes.ts"

/** A checksum of the results and events of `count` commands (`OutcomeSums.ts`). */
export const Sum = Schema.Struct({
  count: Schema.Int,
  value: Schema.Int,
  /** A hash of the schemas that encoded them. It is empty if those have changed meanwhile. */
  layout: Schema.String,
  /** A checksum of only those members of the schemas' unions that they used. */
  members: Schema.Int
})
export type Sum = typeof Sum.Type

const Entry = Schema.TaggedUnion({
  /** The hash of each handler's text, by its procedure (`HandlerRecord.ts`). */
  Marks: { version: Schema.Int, marks: Schema.Record(Schema.String, Schema.String) },
  Sums: { period: Schema.Int, closed: Sum, open: Sum },
  /** The leader's checksum of the state after the earlier entry `index` (`Checksums.ts`). */
  State: { index: Schema.Int, engine: Schema.String, layout: Schema.String, value: Schema.String }
})
export type Entry = typeof Entry.Type
export type Marks = typeof Entry.cases.Marks.Type
export type Sums = typeof Entry.cases.Sums.Type
export type State = typeof Entry.cases.State.Type

const json = jsonBytes(Entry)

const mark = new TextEncoder().encode("\0titan handlers 1 ")

export const isMarked = (command: Uint8Array): boolean => startsWith(command, mark)

export const encode = (entry: Entry): Uint8Array => concat([mark, json.encode(entry)])

/** Returns `undefined` for any other command. */
export const decode = (command: Uint8Array): Entry | undefined =>
  isMarked(command) ? Result.getOrUndefined(Result.try(() => json.decode(command.subarray(mark.length)))) : undefined
