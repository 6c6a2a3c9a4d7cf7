/** Turns the errors of archives, files and machines into the error of a replay. */
import type { LogIndex } from "../../domain/Entry.ts"
import type { ArchiveError } from "../../features/archive/Archive.ts"
import { CommandUnreadable } from "../../services/machine/compatibility/CommandGuard.ts"
import { StorageError } from "../../services/Storage.ts"
import { HistoryError, notKept, unreadable } from "./HistoryError.ts"

const startsMax = 10

/** Returns true if an error says that this program can't read a stored command or state. */
export const isOtherProgram = (error: object): boolean => "problem" in error && error.problem !== undefined

/**
 * Turns an error into a `HistoryError`. Any advice on how to repair a server is replaced with
 * advice that fits a replay.
 */
export const explained = (
  error: ArchiveError | CommandUnreadable | HistoryError | StorageError,
  isAlone: boolean,
  snapshots: ReadonlyArray<LogIndex> = []
): HistoryError => {
  if (error instanceof HistoryError) return error
  if ("problem" in error && error.problem !== undefined) {
    const advice = isAlone ? ", and pass alone: true only if it ran without the store" : ""
    const starts = snapshots.slice(-startsMax).map((index) => index + 1).join(", ")
    const later = starts && `. Or begin after a later snapshot, with one of these as from: ${starts}`
    return unreadable(`${error.problem}. Replay with the program that ran then${advice}${later}`)
  }
  return "reason" in error && error.reason === "NotRestorable" ? notKept(error.message) : unreadable(error.message)
}

/**
 * Returns true for the errors that a machine throws as defects when it can't continue, for example
 * at an unreadable command. Such a defect stops a server, but a replay turns it into an ordinary
 * failure.
 */
export const isRefusal = (defect: unknown): defect is CommandUnreadable | HistoryError | StorageError =>
  [CommandUnreadable, HistoryError, StorageError].some((kind) => defect instanceof kind)
