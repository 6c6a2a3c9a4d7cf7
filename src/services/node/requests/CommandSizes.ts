/** Refuses commands by their size. Those that run before the log have their own limit. */
import { TooLarge } from "../../errors/RaftErrors.ts"
import { type EarlyWork, smallBytesMax } from "../../machine/interface/EarlyWork.ts"

const exceeding = (sizeBytes: number, limitBytes: number): TooLarge | undefined =>
  sizeBytes > limitBytes ? new TooLarge({ sizeBytes, limitBytes }) : undefined

/** `bytesMax` limits everything that the log gets as the client has sent it. */
export const refusalOfSize = (
  command: Uint8Array,
  bytesMax: number,
  work: EarlyWork | undefined
): TooLarge | undefined => {
  if (command.length <= Math.min(bytesMax, smallBytesMax)) return undefined
  const sizes = work?.levelFor(command) === undefined ? undefined : work.sizesOf?.(command)
  if (sizes === undefined) return exceeding(command.length, bytesMax)
  return exceeding(sizes.loggedBytes, bytesMax) ?? exceeding(command.length - sizes.loggedBytes, sizes.bytesMax)
}
