/**
 * The checksums of the blocks of a snapshot. With them, a server verifies only the blocks that it
 * reads. They are in a file beside the snapshot, `<index>-<term>.checksums`:
 *
 * ```
 * checksums = format u8 · size of the snapshot u48 · CRC u32 × blocks · CRC u32 of the other bytes     (big-endian)
 * ```
 *
 * The checksum file is never synced. If it is missing or damaged, or belongs to another snapshot,
 * the server verifies the whole snapshot instead.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import { StorageError } from "../../services/Storage.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import * as File from "./wal/File.ts"

/**
 * The ways in which a storage verifies its snapshot:
 *
 * - `Whole`: the whole file, when the server starts and before each use. The storage keeps no
 *   checksums of blocks.
 * - `Blocks`: each block when it is read. `Storage.recover` then misses most damage. Such damage is
 *   noticed only later, when the block is read.
 * - `BlocksAfterWhole`: like `Blocks`, but `recover` also verifies the whole snapshot.
 */
export type Verifying = "Whole" | "Blocks" | "BlocksAfterWhole"

export const Verifying = Context.Reference<Verifying>("titan/SnapshotVerifying", { defaultValue: () => "Whole" })

export const blockBytes = 1 << 18

const format = 1
const headBytes = 7

/** Computes the checksums of a snapshot from its bytes, in order. */
export class Checksums {
  readonly crcs: Array<number> = []
  sizeBytes = 0

  add(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const block = Math.floor(this.sizeBytes / blockBytes)
      const part = bytes.subarray(at, at + blockBytes - this.sizeBytes % blockBytes)
      this.crcs[block] = crc32(part, this.crcs[block] ?? 0)
      this.sizeBytes += part.length
      at += part.length
    }
  }
}

const encode = ({ crcs, sizeBytes }: Checksums): Buffer => {
  const bytes = Buffer.alloc(headBytes + 4 * crcs.length + 4, format)
  bytes.writeUIntBE(sizeBytes, 1, 6)
  for (const [i, crc] of crcs.entries()) bytes.writeUInt32BE(crc, headBytes + 4 * i)
  bytes.writeUInt32BE(crc32(bytes.subarray(0, -4)), bytes.length - 4)
  return bytes
}

const decode = (bytes: Buffer, sizeBytes: number): Checksums | undefined => {
  const isIntact = bytes[0] === format && bytes.readUIntBE(1, 6) === sizeBytes
    && bytes.readUInt32BE(bytes.length - 4) === crc32(bytes.subarray(0, -4))
  if (!isIntact) return undefined
  const checksums = new Checksums()
  checksums.sizeBytes = sizeBytes
  for (let at = headBytes; at < bytes.length - 4; at += 4) checksums.crcs.push(bytes.readUInt32BE(at))
  return checksums
}

/** Returns the name or path of a snapshot's checksums. */
export const pathOf = (snapshot: string): string => snapshot.replace(/\.snapshot$/, ".checksums")

/**
 * Reads the checksums of the snapshot file at the path `snapshot`. Returns `undefined` if they are
 * missing or damaged, or were computed for a file of another size.
 */
export const load = (snapshot: string, sizeBytes: number): Effect.Effect<Checksums | undefined> => {
  const path = pathOf(snapshot)
  const length = headBytes + 4 * Math.ceil(sizeBytes / blockBytes) + 4
  return Effect.match(Effect.acquireUseRelease(File.open(path, "r"), (fd) => File.read(fd, path, length), File.close), {
    onSuccess: (bytes) => bytes.length === length ? decode(bytes, sizeBytes) : undefined,
    onFailure: () => undefined
  })
}

/** Writes the checksums of the snapshot at `snapshot`. A failure only slows down the next start. */
export const store = (snapshot: string, checksums: Checksums): Effect.Effect<void> => {
  const path = pathOf(snapshot)
  return Effect.ignore(
    Effect.acquireUseRelease(File.open(path, "w"), (fd) => File.write(fd, path, encode(checksums), 0), File.close)
  )
}

export type Read = (offset: number, length: number) => Effect.Effect<Uint8Array, StorageError>

export const describe = (path: string, { at, problem }: { readonly at: number; readonly problem: string }): string =>
  `${path} is damaged at byte ${at}: ${problem}`

export const corrupt = (path: string, damage: { readonly at: number; readonly problem: string }): StorageError =>
  new StorageError({
    reason: "Corrupt",
    path,
    message: `${describe(path, damage)}. Restart this server: it will use an older snapshot, or get one from the leader`
  })

/** A snapshot file whose blocks are verified as they are read. */
export class Blocks {
  readonly #path: string
  readonly #read: Read
  readonly #checksums: Checksums

  constructor(path: string, read: Read, checksums: Checksums) {
    this.#path = path
    this.#read = read
    this.#checksums = checksums
  }

  get count(): number {
    return this.#checksums.crcs.length
  }

  /** Returns a block, or `undefined` if it is damaged. */
  intact(block: number): Effect.Effect<Uint8Array | undefined, StorageError> {
    const { crcs, sizeBytes } = this.#checksums
    const at = block * blockBytes
    return Effect.map(
      this.#read(at, Math.min(blockBytes, sizeBytes - at)),
      (bytes) => crc32(bytes) === crcs[block] ? bytes : undefined
    )
  }

  #verified(block: number): Effect.Effect<Uint8Array, StorageError> {
    return Effect.filterOrFail(
      this.intact(block),
      (bytes) => bytes !== undefined,
      () => corrupt(this.#path, damageIn(block))
    )
  }

  /**
   * Returns a function that reads bytes, and verifies each block that they come from. It caches the
   * last block, so that small consecutive reads don't load it again.
   */
  reading(): Read {
    let kept: { readonly block: number; readonly bytes: Uint8Array } | undefined
    return Effect.fnUntraced({ self: this }, function*(this: Blocks, offset, length) {
      const all = Buffer.allocUnsafe(length)
      for (let filled = 0; filled < length;) {
        const block = Math.floor((offset + filled) / blockBytes)
        const { bytes } = kept = kept?.block === block ? kept : { block, bytes: yield* this.#verified(block) }
        const part = bytes.subarray((offset + filled) % blockBytes).subarray(0, length - filled)
        if (part.length === 0) return yield* corrupt(this.#path, damageIn(block))
        all.set(part, filled)
        filled += part.length
      }
      return all
    })
  }

  /**
   * Streams the last `bytes` bytes of the snapshot's content, which lies between the file's head
   * and its trailer. `contentAt` is the offset at which the whole content begins.
   */
  content(contentAt: number, bytes: number): Stream.Stream<Uint8Array, StorageError> {
    const end = this.#checksums.sizeBytes - SnapshotFormat.trailerBytes
    const from = Math.max(contentAt, end - bytes)
    const next = (block: number) =>
      Effect.map(this.#verified(block), (whole) => {
        const at = block * blockBytes
        return [whole.subarray(Math.max(0, from - at), Math.max(0, end - at)), block + 1] as const
      })
    // Verify the last block even if it holds only the trailer, because followers receive the whole
    // file.
    return Stream.unfold(Math.floor(from / blockBytes), (block) => block < this.count ? next(block) : Effect.undefined)
      .pipe(Stream.filter(({ length }) => length > 0))
  }
}

export const damageIn = (block: number): { readonly at: number; readonly problem: string } => ({
  at: block * blockBytes,
  problem: "the block that begins here does not match its CRC"
})
