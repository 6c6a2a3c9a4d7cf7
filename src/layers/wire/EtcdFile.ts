/**
 * The file that clients of etcd save when they ask Titan for a backup.
 *
 * A real etcd server sends its database file, which has the format of the embedded database bbolt.
 * `etcdctl snapshot save` checks the length of the file, and `etcdctl snapshot status` opens it as
 * a database. So Titan wraps its backup in a bbolt database. That database has one placeholder row
 * for each key, because `etcdctl snapshot status` counts the rows. Only Titan can restore the file:
 * etcd refuses the rows.
 *
 * ```
 * file   = pages of 4096 bytes · SHA-256 of all pages
 * pages  = 2 meta · free pages (none) · names of the buckets · rows of each bucket · backup · zeros · place
 * place  = offset of the backup u48 · its length u48          in the last 12 bytes; big-endian
 * ```
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"

const pageBytes = 4096
const placeBytes = 12
const checksumBytes = 32

/** The place of a backup in a file. */
export interface Place {
  readonly offset: number
  readonly length: number
}

const pagesFor = (bytes: number): number => Math.ceil(bytes / pageBytes)

// The numbers of the database are little-endian.
const kinds = { leaf: 0x02, meta: 0x04, free: 0x10 } as const
const headBytes = 16
const elementBytes = 16
const bucketBytes = 16
const freeAt = 2
const namesAt = 3

interface Page {
  readonly id: number
  readonly kind: number
  readonly count: number
  /** The number of consecutive pages that the content takes, including this first one. */
  readonly pages: number
}

const writeHead = (page: Buffer, { count, id, kind, pages }: Page): void => {
  page.writeBigUInt64LE(BigInt(id), 0)
  page.writeUInt16LE(kind, 8)
  page.writeUInt16LE(count, 10)
  page.writeUInt32LE(pages - 1, 12)
}

/** Returns the FNV-1a hash, with which the database protects its meta pages. */
const fnv = (bytes: Uint8Array): bigint => {
  let hash = 0xcbf29ce484222325n
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  return hash
}

const metaPage = (id: number, pagesInAll: number): Buffer => {
  const page = Buffer.alloc(pageBytes)
  writeHead(page, { id, kind: kinds.meta, count: 0, pages: 1 })
  const meta = page.subarray(headBytes)
  for (const [i, number] of [0xed0cdaed, 2, pageBytes, 0].entries()) meta.writeUInt32LE(number, 4 * i)
  for (const [i, number] of [namesAt, 0, freeAt, pagesInAll, id].entries()) {
    meta.writeBigUInt64LE(BigInt(number), 16 + 8 * i)
  }
  meta.writeBigUInt64LE(fnv(meta.subarray(0, 56)), 56)
  return page
}

const rowsMax = 65_535

/**
 * The value of every row. It is not a valid record of etcd, so etcd fails when it reads a row, and
 * its error shows this text.
 */
const rowValue = Buffer.from("this is a backup of Titan: use titan snapshot restore")

interface Bucket {
  readonly name: Buffer
  readonly rows: number
  readonly firstPage: number
  readonly pages: number
}

const listBuckets = (rows: number): ReadonlyArray<Bucket> => {
  const counts = Array.from({ length: Math.ceil(rows / rowsMax) }, (_, i) => Math.min(rowsMax, rows - i * rowsMax))
  // etcd stores its keys in the bucket `key`, and `etcdctl snapshot status` reads the revision from
  // there. So the first bucket gets that name.
  const names = counts.map((_, i) => Buffer.from(i === 0 ? "key" : `key ${String(i).padStart(6, "0")}`))
  const nameBytes = names.reduce((sum, { length }) => sum + elementBytes + length + bucketBytes, headBytes)
  let next = namesAt + pagesFor(nameBytes)
  return counts.map((count, i) => {
    const pages = pagesFor(headBytes + count * elementBytes + 17 + rowValue.length)
    const firstPage = next
    next += pages
    return { name: names[i] ?? rowValue, rows: count, firstPage, pages }
  })
}

const namesPage = (buckets: ReadonlyArray<Bucket>): Buffer => {
  const pages = (buckets[0]?.firstPage ?? 0) - namesAt
  const page = Buffer.alloc(pages * pageBytes)
  writeHead(page, { id: namesAt, kind: kinds.leaf, count: buckets.length, pages })
  let dataAt = headBytes + buckets.length * elementBytes
  for (const [i, { firstPage, name }] of buckets.entries()) {
    const at = headBytes + i * elementBytes
    for (const [j, number] of [1, dataAt - at, name.length, bucketBytes].entries()) {
      page.writeUInt32LE(number, at + 4 * j)
    }
    name.copy(page, dataAt)
    page.writeBigUInt64LE(BigInt(firstPage), dataAt + name.length)
    dataAt += name.length + bucketBytes
  }
  return page
}

/**
 * Builds the page with the rows of a bucket (a table in bbolt). All rows point to the same key,
 * which is `revision`, and to the same value.
 */
const rowsPage = ({ firstPage, pages, rows }: Bucket, revision: number, pagesBehind: number): Buffer => {
  const page = Buffer.alloc(pages * pageBytes)
  writeHead(page, { id: firstPage, kind: kinds.leaf, count: rows, pages: pages + pagesBehind })
  const dataAt = headBytes + rows * elementBytes
  for (let at = headBytes; at < dataAt; at += elementBytes) {
    page.writeUInt32LE(dataAt - at, at + 4)
    page.writeUInt32LE(17, at + 8)
    page.writeUInt32LE(rowValue.length, at + 12)
  }
  page.writeBigUInt64BE(BigInt(revision), dataAt)
  page.write("_", dataAt + 8)
  rowValue.copy(page, dataAt + 17)
  return page
}

interface Described {
  readonly backupBytes: number
  readonly keys: number
  /** The revision of the last change. */
  readonly revision: number
}

/** Wraps `backup` in a bbolt database. Returns the file's size and a stream of its bytes. */
export const wrap = <E>(
  backup: Stream.Stream<Uint8Array, E>,
  { backupBytes, keys, revision }: Described
): { readonly sizeBytes: number; readonly bytes: Stream.Stream<Uint8Array, E> } => {
  const buckets = listBuckets(Math.max(1, keys))
  const offset = buckets.reduce((end, { firstPage, pages }) => Math.max(end, firstPage + pages), 0) * pageBytes
  const pagesBehind = pagesFor(backupBytes + placeBytes)
  const pagesInAll = offset / pageBytes + pagesBehind
  const free = Buffer.alloc(pageBytes)
  writeHead(free, { id: freeAt, kind: kinds.free, count: 0, pages: 1 })
  const end = Buffer.alloc(pagesBehind * pageBytes - backupBytes)
  end.writeUIntBE(offset, end.length - placeBytes, 6)
  end.writeUIntBE(backupBytes, end.length - placeBytes + 6, 6)
  const hash = createHash("sha256")
  const pages = Stream.fromIterable([metaPage(0, pagesInAll), metaPage(1, pagesInAll), free, namesPage(buckets)]).pipe(
    Stream.concat(
      // The backup follows the last bucket's page, which counts the backup's pages as its own
      // continuation ("overflow pages" in bbolt).
      Stream.map(
        Stream.fromIterable(buckets),
        (one) => rowsPage(one, revision, one === buckets.at(-1) ? pagesBehind : 0)
      )
    ),
    Stream.concat(backup),
    Stream.concat(Stream.succeed(end)),
    Stream.tap((bytes) => Effect.sync(() => hash.update(bytes)))
  )
  const checksum = Stream.suspend(() => Stream.succeed(hash.digest()))
  return { sizeBytes: pagesInAll * pageBytes + checksumBytes, bytes: Stream.concat(pages, checksum) }
}

/**
 * Returns true if a file of this size can be a bbolt database as etcd's clients save it: whole
 * pages, followed by a checksum.
 */
export const mayBe = (sizeBytes: number): boolean => sizeBytes % pageBytes === checksumBytes && sizeBytes > pageBytes

/**
 * Locates the backup in a file. Pass all bytes of the file to `add` in order, then call `place`.
 */
export interface Finder {
  readonly add: (bytes: Uint8Array) => void
  /**
   * Returns where the backup is in the file. A file that doesn't end with the checksum of a saved
   * database is taken for a plain backup, so the place is the whole file. Returns `undefined` for a
   * database that etcd itself has saved.
   */
  readonly place: () => Place | undefined
}

export const finder = (sizeBytes: number): Finder => {
  const hash = createHash("sha256")
  const checksumAt = sizeBytes - checksumBytes
  const tail = Buffer.alloc(placeBytes + checksumBytes)
  const tailAt = sizeBytes - tail.length
  let at = 0
  return {
    add: (bytes) => {
      if (at < checksumAt) hash.update(bytes.subarray(0, checksumAt - at))
      if (at < sizeBytes && at + bytes.length > tailAt) {
        tail.set(bytes.subarray(Math.max(0, tailAt - at), sizeBytes - at), Math.max(0, at - tailAt))
      }
      at += bytes.length
    },
    place: () => {
      if (!hash.digest().equals(tail.subarray(placeBytes))) return { offset: 0, length: sizeBytes }
      const offset = tail.readUIntBE(0, 6)
      const length = tail.readUIntBE(6, 6)
      return offset > namesAt * pageBytes && offset + length <= tailAt ? { offset, length } : undefined
    }
  }
}
