/**
 * The file `pages.kept` lists the database pages that an unfinished snapshot transfer has
 * delivered, so that the server can reuse them after a restart. Each entry has the page's slot in
 * the file `pages`, and its key (hash).
 *
 * ```
 * file = "TITANKPT" · version u32 · (slot u32 · key)…                                  (big-endian)
 * ```
 *
 * After a failed sync, the page cache shows bytes that the disk lacks, so reading a page back
 * doesn't prove that it is durable. A page is therefore listed only after its sync, and
 * `pages.kept` is deleted before a listed slot is freed.
 *
 * `pages.kept` itself needs no sync. A power loss can leave it outdated or torn, but also empties
 * the page cache. Each listed page is hashed and compared with its key before it is used, so a
 * wrong entry is detected.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import { keyBytes } from "../../../services/snapshot-content/SharedPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import * as File from "../wal/File.ts"
import * as WholeFile from "../wal/WholeFile.ts"
import type { Slots } from "./Slots.ts"

const name = "pages.kept"
const head = Buffer.from("TITANKPT\0\0\0\x01")
const entryBytes = 4 + keyBytes
const bytesMax = 1 << 30

/** The number of entries in one write. */
const sliceEntries = 4096

interface Entry {
  readonly slot: number
  readonly key: Buffer
}

function* decode(bytes: Buffer): Generator<Entry> {
  if (!head.equals(bytes.subarray(0, head.length))) return
  for (let at = head.length; at + entryBytes <= bytes.length; at += entryBytes) {
    yield { slot: bytes.readUInt32BE(at), key: bytes.subarray(at + 4, at + entryBytes) }
  }
}

const encode = (listed: ReadonlyArray<number>, slots: Slots): Buffer => {
  const bytes = Buffer.alloc(listed.length * entryBytes)
  listed.forEach((slot, i) => bytes.set(slots.keyOf(slot), bytes.writeUInt32BE(slot, i * entryBytes)))
  return bytes
}

export class KeptFile {
  readonly #directory: string
  readonly #path: string
  #position = head.length

  constructor(directory: string) {
    this.#directory = directory
    this.#path = Path.join(directory, name)
  }

  /**
   * Reads the listed pages. Returns `undefined` if there is no file. A file that is unreadable or
   * has another version counts as empty.
   */
  readonly read: Effect.Effect<Iterable<Entry> | undefined> = Effect.suspend(() =>
    Effect.match(WholeFile.read(this.#directory, name, bytesMax), {
      onSuccess: (bytes) => bytes && decode(bytes),
      onFailure: () => []
    })
  )

  /**
   * Adds synced pages to the file. A failure is harmless: after a restart, those pages are just
   * fetched again.
   */
  add(synced: ReadonlyArray<number>, slots: Slots): Effect.Effect<void> {
    const adding = Effect.gen({ self: this }, function*() {
      const isNew = this.#position === head.length
      const fd = yield* Effect.acquireRelease(File.open(this.#path, isNew ? "w" : "r+"), File.close)
      if (isNew) yield* File.write(fd, this.#path, head, 0)
      for (let first = 0; first < synced.length; first += sliceEntries) {
        const bytes = encode(synced.slice(first, first + sliceEntries), slots)
        yield* File.write(fd, this.#path, bytes, this.#position)
        this.#position += bytes.length
      }
    })
    return synced.length === 0 ? Effect.void : Effect.ignore(Effect.scoped(adding))
  }

  readonly remove: Effect.Effect<void, StorageError> = Effect.gen({ self: this }, function*() {
    if ((yield* File.list(this.#directory)).includes(name)) yield* File.unlink(this.#path)
    this.#position = head.length
  })
}
