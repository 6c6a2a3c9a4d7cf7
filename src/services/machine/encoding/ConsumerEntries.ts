/**
 * Encodes the log entries that store the positions of consumers. A *consumer* is a named handler of
 * a machine's events, and its position says how far it has got. Machines act on these entries from
 * the feature level `firstLevel.consumers` on.
 *
 * ```
 * entry = "\0titan consumer " · JSON of `ConsumerEntry`
 * reply = 0 · JSON of the consumer's `Progress`, or `null` if the machine has no such consumer
 * ```
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { concat, startsWith } from "../../../support/Bytes.ts"
import { jsonBytes } from "./JsonBytes.ts"
import * as Reply from "./Reply.ts"

export const errorLengthMax = 500

const name = Schema.String.check(Schema.isMaxLength(64))

export const Progress = Schema.Struct({
  /** The consumer has handled all events up to this log index. 0 is before the oldest event. */
  position: Schema.Int,
  /**
   * True once the consumer has handled an event that was emitted after the consumer was registered.
   * While this is false and `since` is absent, the consumer begins with the oldest event after
   * `position` that the leader still keeps.
   */
  hasBegun: Schema.Boolean,
  /** The failed attempts at the next event, and the error of the last one. */
  failures: Schema.Int,
  error: Schema.String.check(Schema.isMaxLength(errorLengthMax)),
  // The machine stores the remaining fields only from the feature level `eventPositions` on.
  /** Present if the consumer has handled only the first `count` events of the log entry `index`. */
  within: Schema.optionalKey(Schema.Struct({ index: Schema.Int, count: Schema.Int })),
  /**
   * The log index at which the consumer was registered. Every server keeps the events after it, but
   * may have dropped earlier ones.
   */
  since: Schema.optionalKey(Schema.Int)
})
export type Progress = typeof Progress.Type

const ConsumerEntry = Schema.TaggedUnion({
  /** Creates the consumer unless it exists. */
  Open: { name, start: Schema.Literals(["oldest", "now"]) },
  /** Stores a consumer's progress. Never creates a consumer, and never moves its position back. */
  Report: { name, progress: Progress },
  Drop: { name }
})
export type ConsumerEntry = typeof ConsumerEntry.Type

const mark = new TextEncoder().encode("\0titan consumer ")

const json = jsonBytes(ConsumerEntry)

export const encode = (entry: ConsumerEntry): Uint8Array => concat([mark, json.encode(entry)])

export const isMarked = (command: Uint8Array): boolean => startsWith(command, mark)

/** Decodes a consumer entry. Returns `undefined` for any other command. */
export const decode = (command: Uint8Array): ConsumerEntry | undefined =>
  isMarked(command) ? Result.getOrUndefined(Result.try(() => json.decode(command.subarray(mark.length)))) : undefined

const replies = jsonBytes(Schema.NullOr(Progress))

export const reply = (progress: Progress | undefined): Uint8Array => Reply.success(replies.encode(progress ?? null))

/**
 * Decodes the reply to a consumer entry: the consumer's progress, or `undefined` if the machine had
 * no such consumer.
 */
export const progressIn = (bytes: Uint8Array): Effect.Effect<Progress | undefined, Reply.Malformed> =>
  Effect.map(Reply.read(bytes, replies), (progress) => progress ?? undefined)
