/**
 * The log entries with which a leader switches a machine to another version. Machines act on them
 * from the feature level `firstLevel.machineVersions` on.
 *
 * ```
 * entry = "\0titan version " · version u32 (big-endian) · 0                   converts the state
 *       | "\0titan version " · version u32 (big-endian) · 1 · initial state   begins a new machine
 * ```
 */
import { startsWith } from "../../../support/Bytes.ts"

export interface VersionEntry {
  readonly version: number
  /**
   * Present if the machine has had no command yet, and so starts directly at this version. Holds
   * the encoded initial state. If it is empty, each server uses the `initial` of its own program.
   */
  readonly beginning?: Uint8Array
}

const mark = new TextEncoder().encode("\0titan version ")

const headBytes = mark.length + 5

export const encode = (version: number, beginning?: Uint8Array): Uint8Array => {
  const bytes = new Uint8Array(headBytes + (beginning?.length ?? 0))
  bytes.set(mark)
  new DataView(bytes.buffer).setUint32(mark.length, version)
  if (beginning === undefined) return bytes
  bytes[headBytes - 1] = 1
  bytes.set(beginning, headBytes)
  return bytes
}

export const isMarked = (command: Uint8Array): boolean => startsWith(command, mark)

/** Decodes an entry that switches versions. Returns `undefined` for any other command. */
export const decode = (command: Uint8Array): VersionEntry | undefined => {
  if (command.length < headBytes || !isMarked(command)) return undefined
  const version = new DataView(command.buffer, command.byteOffset).getUint32(mark.length)
  return command[headBytes - 1] === 1 ? { version, beginning: command.subarray(headBytes) } : { version }
}
