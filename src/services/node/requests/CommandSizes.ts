/**
 * Refuses commands that are too large. Commands that the leader runs before it appends them
 * (`EarlyCommands.ts`) have a limit of their own.
 */
import { TooLarge } from "../../errors/RaftErrors.ts"
import { type EarlyWork, smallBytesMax } from "../../machine/interface/EarlyWork.ts"

const exceeding = (sizeBytes: number, limitBytes: number): TooLarge | undefined =>
  sizeBytes > limitBytes ? new TooLarge({ sizeBytes, limitBytes }) : undefined

/**
 * Returns the error for a command that is too large. `bytesMax` limits the part of a command that
 * goes into the log unchanged, which is usually all of it.
 */
export const refusalOfSize = (
  command: Uint8Array,
  bytesMax: number,
  work: EarlyWork | undefined
): TooLarge | undefined => {
  if (command.length <= Math.min(bytesMax, smallBytesMax)) return undefined
  const sizes = work?.isEarly(command) === true ? work.sizesOf?.(command) : undefined
  if (sizes === undefined) return exceeding(command.length, bytesMax)
  return exceeding(sizes.loggedBytes, bytesMax) ?? exceeding(command.length - sizes.loggedBytes, sizes.bytesMax)
}
