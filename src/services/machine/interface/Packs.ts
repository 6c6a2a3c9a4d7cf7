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
import { understood } from "../encoding/Reply.ts"

const mark = new TextEncoder().encode("\0titan pack 1")
const headBytes = mark.length + 2

/** Logs have packs of this many parts, so never lower it. */
export const partsMax = 512

export const skipped: Uint8Array = new Uint8Array()

export const isPack = (bytes: Uint8Array): boolean => bytes[0] === 0 && startsWith(bytes, mark)

/** Returns the number of commands in a request, which is 1 for anything but a pack. */
export const countOf = (bytes: Uint8Array): number =>
  isPack(bytes) ? 256 * (bytes[mark.length] ?? 0) + (bytes[mark.length + 1] ?? 0) : 1

/** Returns a new array with at most `partsMax` parts. Each part begins with its item of `heads`. */
export const join = (parts: ReadonlyArray<Uint8Array>, heads?: ReadonlyArray<Uint8Array>): Uint8Array => {
  let size = headBytes
  for (let i = 0; i < parts.length; i++) {
    const length = (heads?.[i]?.length ?? 0) + (parts[i] as Uint8Array).length
    size += length + Math.ceil((32 - Math.clz32(length | 1)) / 7)
  }
  const bytes = new Uint8Array(size)
  bytes.set(mark)
  bytes[mark.length] = parts.length >> 8
  bytes[mark.length + 1] = parts.length
  for (let i = 0, at = headBytes; i < parts.length; i++) {
    const head = heads?.[i] ?? skipped
    const part = parts[i] as Uint8Array
    let rest = head.length + part.length
    for (; rest >= 0x80; rest >>>= 7) bytes[at++] = rest | 0x80
    bytes[at++] = rest
    if (head.length > 0) bytes.set(head, at)
    bytes.set(part, at + head.length)
    at += head.length + part.length
  }
  return bytes
}

/** Calls `passes` with the place of each part. Returns false if one fails, or for a broken pack. */
const every = (bytes: Uint8Array, passes: (at: number, length: number, i: number) => boolean): boolean => {
  const count = isPack(bytes) ? countOf(bytes) : 0
  if (count === 0 || count > partsMax) return false
  const end = bytes.length
  let at = headBytes
  for (let i = 0; i < count; i++) {
    let length = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      if (at >= end || shift > 28) return false
      byte = bytes[at++] as number
      length |= (byte & 0x7f) << shift
    }
    if (length < 0 || at + length > end || !passes(at, length, i)) return false
    at += length
  }
  return at === end
}

const partsIn = (bytes: Uint8Array): Array<Uint8Array> | undefined => {
  const { buffer, byteOffset } = bytes
  const parts = Array<Uint8Array>(Math.min(countOf(bytes), partsMax))
  const add = (at: number, length: number, i: number): boolean => {
    parts[i] = new Uint8Array(buffer, byteOffset + at, length)
    return true
  }
  return every(bytes, add) ? parts : undefined
}

/** Returns views of the parts, or `undefined` for anything but a well-formed pack. */
export const split = (bytes: Uint8Array): Array<Uint8Array> | undefined => isPack(bytes) ? partsIn(bytes) : undefined

/** Returns true for the reply to a pack whose commands the machine has all understood. */
export const isUnderstood = (reply: Uint8Array): boolean =>
  every(reply, (at, length) => length > 0 && reply[at] === understood)

/** Returns the commands in a request: the parts of a pack, or else the request itself. */
export const commandsOf = (bytes: Uint8Array): ReadonlyArray<Uint8Array> =>
  split(bytes)?.filter(({ length }) => length > 0) ?? [bytes]
