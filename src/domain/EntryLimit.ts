/**
 * The size limit of new entries. No setting changes it, so every server can pass on the entries of
 * every other. Only commands can reach the limit, because `Configuration.problem` refuses a
 * configuration at a much smaller size.
 */
import { entryOverheadBytes, sessionOverheadBytes } from "./Entry.ts"
import { messageBytesMax } from "./Settings.ts"

/** An upper bound, in bytes, for what a message takes beyond its entries, on any transport. */
const messageHeaderBytes = 1024

/** The largest command whose entry fits into a message, with or without a session. */
export const commandBytesMax: number = messageBytesMax - messageHeaderBytes - entryOverheadBytes - sessionOverheadBytes

export const fits = (command: Uint8Array): boolean => command.length <= commandBytesMax
