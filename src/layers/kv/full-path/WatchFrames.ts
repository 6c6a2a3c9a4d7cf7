/**
 * The events that a server sends to a watch, and their encoding. A server encodes each change once,
 * for all watches that receive it.
 *
 * ```
 * message   = frame…                                                                      (big-endian)
 * frame     = length u32 · kind u8 · revision f64 · content            length: of everything after it
 * Started   = the cluster's id (UTF-8)
 * Progress  = nothing
 * Compacted = nothing
 * Put       = length u16 · key · item · [previous item]
 * Delete    = length u16 · key · [previous item]
 * item      = createRevision f64 · revision f64 · version f64 · lease f64 · length u32 · value
 * ```
 *
 * The kind byte of a `Put` or `Delete` also holds two flags, `isLastFlag` and `hasPreviousFlag`.
 * Clients skip kinds that they don't know.
 *
 * This module uses nothing from Node, because clients also need it in browsers and other runtimes.
 */
import { readF64, readU16, readU32 } from "../../wire/Bytes.ts"
import type { KeyValue } from "./Operations.ts"

/** A change of one key. `item.lease` and `item.version` are those after the change. */
export type Change =
  | { readonly _tag: "Put"; readonly item: KeyValue; readonly previous?: KeyValue }
  | { readonly _tag: "Delete"; readonly key: Uint8Array; readonly previous?: KeyValue }

export type WatchEvent =
  /**
   * The first event. All changes after `revision` will follow. `clusterId` is the id of the
   * cluster's timeline (see `Messages.ts`), or of the cluster if it has no timeline yet. The server
   * sends this event again when that id changes, because the client needs the id to resume the
   * watch.
   */
  | { readonly _tag: "Started"; readonly revision: number; readonly clusterId?: string }
  /**
   * The changes of one revision. A revision that is too large for one message is split. Only the
   * last part has `isLast`, and only then may the client resume after this revision.
   */
  | {
    readonly _tag: "Changed"
    readonly revision: number
    readonly changes: ReadonlyArray<Change>
    readonly isLast: boolean
  }
  /** Everything up to and including `revision` has been delivered. */
  | { readonly _tag: "Progress"; readonly revision: number }
  /**
   * The last event: history up to and including `revision` no longer exists, so changes would be
   * missing.
   */
  | { readonly _tag: "Compacted"; readonly revision: number }

export const kinds = { Started: 1, Progress: 2, Compacted: 3, Put: 4, Delete: 5 } as const

/** The flag in a frame's kind byte that marks the last change of a revision. */
export const isLastFlag = 0x10
/** The flag in a frame's kind byte that says that the change contains the previous item. */
export const hasPreviousFlag = 0x20

/** The size of a frame's length, kind and revision. */
export const headerBytes = 13
/** The size of an item without its value. */
export const itemHeaderBytes = 36

const itemAt = (bytes: Uint8Array, at: number, key: Uint8Array): KeyValue => {
  const start = at + itemHeaderBytes
  const end = start + readU32(bytes, at + 32)
  if (end > bytes.length) throw new RangeError("a value is longer than its change")
  return {
    key,
    value: bytes.subarray(start, end),
    createRevision: readF64(bytes, at),
    revision: readF64(bytes, at + 8),
    version: readF64(bytes, at + 16),
    lease: readF64(bytes, at + 24)
  }
}

/** Decodes a `Put` or `Delete`. `frame` begins after the frame's length field. */
const changeIn = (frame: Uint8Array, kind: number): Change => {
  const keyStart = headerBytes - 4 + 2
  const keyEnd = keyStart + readU16(frame, keyStart - 2)
  const key = frame.subarray(keyStart, keyEnd)
  const hasPrevious = (kind & hasPreviousFlag) !== 0
  if ((kind & 0xf) === kinds.Delete) {
    return { _tag: "Delete", key, ...(hasPrevious ? { previous: itemAt(frame, keyEnd, key) } : {}) }
  }
  const item = itemAt(frame, keyEnd, key)
  const end = keyEnd + itemHeaderBytes + item.value.length
  return { _tag: "Put", item, ...(hasPrevious ? { previous: itemAt(frame, end, key) } : {}) }
}

/** Decodes an event that is not a `Put` or `Delete`. Returns `undefined` if its kind is unknown. */
const eventIn = (frame: Uint8Array, kind: number, revision: number): WatchEvent | undefined => {
  switch (kind) {
    case kinds.Started:
      return { _tag: "Started", revision, clusterId: new TextDecoder().decode(frame.subarray(headerBytes - 4)) }
    case kinds.Progress:
      return { _tag: "Progress", revision }
    case kinds.Compacted:
      return { _tag: "Compacted", revision }
    default:
      return undefined
  }
}

const isChange = (kind: number): boolean => (kind & 0xf) === kinds.Put || (kind & 0xf) === kinds.Delete

/**
 * Decodes a message. Keys and values are views on it. Throws `RangeError` if the bytes are not a
 * message.
 */
export const decode = (message: Uint8Array): ReadonlyArray<WatchEvent> => {
  const events: Array<WatchEvent> = []
  let changes: Array<Change> = []
  for (let at = 0; at < message.length;) {
    const end = at + 4 + readU32(message, at)
    if (end > message.length || end < at + headerBytes) throw new RangeError("a message of a watch is damaged")
    const frame = message.subarray(at + 4, end)
    at = end
    const kind = frame[0] ?? 0
    const revision = readF64(frame, 1)
    if (!isChange(kind)) {
      const event = eventIn(frame, kind, revision)
      if (event !== undefined) events.push(event)
      continue
    }
    if (changes.length === 0) events.push({ _tag: "Changed", revision, changes, isLast: false })
    changes.push(changeIn(frame, kind))
    if ((kind & isLastFlag) === 0) continue
    events[events.length - 1] = { _tag: "Changed", revision, changes, isLast: true }
    changes = []
  }
  return events
}
