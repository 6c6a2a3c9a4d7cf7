/**
 * A value with its revisions, version and lease, as the store keeps it. `ValueMemory.ts` allocates
 * the bytes, which have this layout:
 *
 * ```
 * stored = value · [lease u56] · [createRevision u48] · [version u48] · revision u48 · present u8     (big-endian)
 * ```
 *
 * `present` has one bit for each part in brackets. A part is left out exactly when it has its
 * default, so equal states have equal bytes. The defaults are those of a key that was written once:
 * the version is 1, the lease is 0, and `createRevision` equals `revision`. At feature level 0, the
 * store doesn't record creations, so each write sets `createRevision` to its own revision.
 */
import { Buffer } from "node:buffer"
import type { LogIndex } from "../../../domain/Entry.ts"
import { readU48 } from "../../wire/Bytes.ts"

/** Memory that several values share. */
export interface Page {
  readonly bytes: Buffer
  /**
   * The size of the values in this page that still belong to a key. A long value has a page of its
   * own, which always counts as full.
   */
  usedBytes: number
}

/**
 * The location of a stored value. Its bytes never change, but `ValueMemory` may move them to
 * another page.
 */
export interface StoredValue {
  page: Page
  /** The position of the first byte in the page. */
  at: number
  readonly length: number
}

const hasVersion = 1
const hasCreateRevision = 2
const hasLease = 4

/** The bytes of revision and `present`. */
const fixedBytes = 7

/** The bytes after the value, by the bits of `present`. */
const trailerBytes = Array.from(
  { length: 8 },
  (_, present) => fixedBytes + (present & 1) * 6 + (present >> 1 & 1) * 6 + (present >> 2) * 7
)

const presentIn = ({ at, length, page }: StoredValue): number => page.bytes[at + length - 1] ?? 0

/** Everything about a key except its value. */
export interface Meta {
  readonly revision: LogIndex
  readonly version: number
  readonly createRevision: LogIndex
  /** 0 if the key has no lease. */
  readonly lease: number
}

const toPresent = ({ createRevision, lease, revision, version }: Meta): number =>
  (lease === 0 ? 0 : hasLease) | (createRevision === revision ? 0 : hasCreateRevision) |
  (version === 1 ? 0 : hasVersion)

/** Returns the number of bytes that `write` needs. */
export const sizeOf = (value: Uint8Array, meta: Meta): number =>
  value.length + (trailerBytes[toPresent(meta)] ?? fixedBytes)

export const write = (bytes: Buffer, start: number, value: Uint8Array, meta: Meta): void => {
  const { createRevision, lease, revision, version } = meta
  const present = toPresent(meta)
  bytes.set(value, start)
  let at = start + value.length
  if ((present & hasLease) !== 0) {
    bytes[at] = Math.floor(lease / 2 ** 48)
    at = bytes.writeUIntBE(lease % 2 ** 48, at + 1, 6)
  }
  if ((present & hasCreateRevision) !== 0) at = bytes.writeUIntBE(createRevision, at, 6)
  if ((present & hasVersion) !== 0) at = bytes.writeUIntBE(version, at, 6)
  bytes[bytes.writeUIntBE(revision, at, 6)] = present
}

/** Reads the 48-bit number that begins `beforeEnd` bytes before the end of the stored value. */
const numberAt = ({ at, length, page }: StoredValue, beforeEnd: number): number =>
  readU48(page.bytes, at + length - beforeEnd)

export const valueBytes = (stored: StoredValue): number =>
  stored.length - (trailerBytes[presentIn(stored)] ?? fixedBytes)

export const revision = (stored: StoredValue): LogIndex => numberAt(stored, 7)

export const version = (stored: StoredValue): number =>
  (presentIn(stored) & hasVersion) === 0 ? 1 : numberAt(stored, 13)

export const createRevision = (stored: StoredValue): LogIndex => {
  const present = presentIn(stored)
  if ((present & hasCreateRevision) === 0) return revision(stored)
  return numberAt(stored, 13 + (present & hasVersion) * 6)
}

/** Returns 0 if the key has no lease. */
export const lease = (stored: StoredValue): number => {
  if ((presentIn(stored) & hasLease) === 0) return 0
  const { at, page: { bytes } } = stored
  const from = at + valueBytes(stored)
  return (bytes[from] ?? 0) * 2 ** 48 + readU48(bytes, from + 1)
}

/**
 * Returns the value as a view on its page, which the caller must not change. To keep the value,
 * copy it, because the view keeps the whole page in memory.
 */
export const value = (stored: StoredValue): Uint8Array => {
  const { buffer, byteOffset } = stored.page.bytes
  return new Uint8Array(buffer, byteOffset + stored.at, valueBytes(stored))
}

/** Compares two values byte by byte, ignoring their revisions, versions and leases. */
export const compare = (a: StoredValue, b: StoredValue): number =>
  a.page.bytes.compare(b.page.bytes, b.at, b.at + valueBytes(b), a.at, a.at + valueBytes(a))

/** Compares a value with other bytes. */
export const compareWith = (stored: StoredValue, bytes: Uint8Array): number =>
  stored.page.bytes.compare(bytes, 0, bytes.length, stored.at, stored.at + valueBytes(stored))
