/**
 * Reports answers that fit into no message. Sending one would end the connection, and the client
 * would retry until its deadline. So the server sends `Cut` with the answer's size instead, and the
 * client turns that into an error for its caller. Clients of earlier versions ignore the size.
 */
import { type Cut, OutcomeUnknown, TooLarge } from "../errors/RaftErrors.ts"

/**
 * The longest answer or result that a server sends, in bytes. A message holds 64 MiB, and needs
 * room for the failures of the other requests in its batch.
 */
export const bytesMax: number = 63 << 20

export type Oversized = Cut & { readonly oversizedBytes: number }

export const isOversized = (failure: { readonly _tag: string }): failure is Oversized =>
  failure._tag === "Cut" && "oversizedBytes" in failure

export const queryError = ({ oversizedBytes }: Oversized): TooLarge =>
  new TooLarge({ sizeBytes: oversizedBytes, limitBytes: bytesMax, isAnswer: true })

/**
 * The command has run, so the error must not say "not applied". It is an `OutcomeUnknown`, because
 * only the missing result could tell whether the machine has accepted the command. The parts of a
 * pack share one answer.
 */
export const commandError = ({ oversizedBytes }: Oversized, isPart = false): OutcomeUnknown =>
  Object.defineProperty(new OutcomeUnknown(), "message", {
    value: `unknown: the command has run, so don't send it again, but `
      + (isPart ? "the results of this client's simultaneous commands have" : "its result has")
      + ` ${oversizedBytes} bytes, and a server sends at most ${bytesMax}; let the command return less, and read the `
      + "rest with queries"
  })
