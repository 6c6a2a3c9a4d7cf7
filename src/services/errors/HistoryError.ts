/**
 * The error of a replay, which runs a state machine's past commands again from an archive or a data
 * directory.
 */
import * as Schema from "effect/Schema"
import * as ErrorIdentity from "./ErrorIdentity.ts"

/**
 * A replay of a state machine's past commands has failed. It has changed no data. Its source is the
 * archive or data directory that it reads.
 *
 * **Details**
 *
 * - `NotKept`: the source doesn't cover the requested range or moment, the cluster had no such
 *   machine, or a range of indices has no command of the machine.
 * - `Differs`: this program's handlers compute other states, results or events than the servers
 *   did.
 * - `Unreadable`: the source is damaged or doesn't answer, or this program can't run its commands.
 *
 * @category errors
 * @since 0.6.0
 */
export class HistoryError extends Schema.TaggedError<HistoryError>()("HistoryError", {
  reason: Schema.Literals(["NotKept", "Differs", "Unreadable"]),
  message: Schema.String
}) {}

ErrorIdentity.share({ HistoryError })
