/** The error of a replay. */
import * as Schema from "effect/Schema"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"

/**
 * A replay can't give the history that was asked for. It has changed nothing.
 *
 * **Details**
 *
 * - `NotKept`: the source lacks a part of the range, or has no command of the machine in it.
 * - `Differs`: the handlers compute something else than the servers did.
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

export const notKept = (message: string): HistoryError => new HistoryError({ reason: "NotKept", message })

export const unreadable = (message: string): HistoryError => new HistoryError({ reason: "Unreadable", message })
