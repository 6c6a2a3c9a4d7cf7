/**
 * A *pack* holds simultaneous commands of one client, its *parts*. It has one number in the
 * client's session, one log entry and one reply, which lists the parts' replies. No state machine
 * sees a pack, because the node passes it the parts as ordinary commands (`EntryBatch.ts`).
 *
 * ```
 * pack or reply = "\0titan pack 1" · count u16 · (length, 7 bits in each byte · bytes) × count
 * ```
 *
 * **Each part has a log index of its own**, because programs use the indices of commands and events
 * as ids. The leader reserves them with no-ops right before the pack's entry, and the last part
 * gets the index of that entry. A log that has the entry also has the no-ops (Log Matching).
 *
 * **An empty part is skipped**, and its reply is empty. The leader empties each part that it would
 * not accept as it is. The client then sends that command alone, and gets its usual error. The
 * session records the skip, so no other attempt of the pack can apply that part.
 */
import { startsWith } from "../../../support/Bytes.ts"

const mark = new TextEncoder().encode("\0titan pack 1")
const headBytes = mark.length + 2

/** Logs have packs of this many parts, so never lower it. */
export const partsMax = 512

export const skipped: Uint8Array = new Uint8Array()

export const isPack = (bytes: Uint8Array): boolean => bytes[0] === 0 && startsWith(bytes, mark)

/** Returns the number of commands in a request, which is 1 for anything but a pack. */
export const countOf = (bytes: Uint8Array): number =>
  isPack(bytes) ? 256 * (bytes[mark.length] ?? 0) + (bytes[mark.length + 1] ?? 0) : 1

/** `set` takes longer than a loop for arrays below this length. */
const loopBytesMax = 16

/** Returns a new array with at most `partsMax` commands or replies. */
export const join = (parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  let size = headBytes
  for (const { length } of parts) size += length + Math.ceil((32 - Math.clz32(length | 1)) / 7)
  const bytes = new Uint8Array(size)
  bytes.set(mark)
  bytes[mark.length] = parts.length >> 8
  bytes[mark.length + 1] = parts.length
  let at = headBytes
  for (const part of parts) {
    const { length } = part
    let rest = length
    for (; rest >= 0x80; rest >>>= 7) bytes[at++] = rest | 0x80
    bytes[at++] = rest
    if (length > loopBytesMax) bytes.set(part, at)
    else for (let i = 0; i < length; i++) bytes[at + i] = part[i] as number
    at += length
  }
  return bytes
}

/** Returns views of the parts, or `undefined` for anything but a well-formed pack. */
export const split = (bytes: Uint8Array): Array<Uint8Array> | undefined => {
  const count = isPack(bytes) ? countOf(bytes) : 0
  if (count === 0 || count > partsMax) return undefined
  const { buffer, byteOffset, length: end } = bytes
  const parts = Array<Uint8Array>(count)
  let at = headBytes
  for (let i = 0; i < count; i++) {
    let length = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      if (at >= end || shift > 28) return undefined
      byte = bytes[at++] as number
      length |= (byte & 0x7f) << shift
    }
    if (length < 0 || at + length > end) return undefined
    parts[i] = new Uint8Array(buffer, byteOffset + at, length)
    at += length
  }
  return at === end ? parts : undefined
}

/** Returns the commands in a request: the parts of a pack, or else the request itself. */
export const commandsOf = (bytes: Uint8Array): ReadonlyArray<Uint8Array> =>
  split(bytes)?.filter(({ length }) => length > 0) ?? [bytes]
