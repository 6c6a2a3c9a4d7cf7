/**
 * Decodes and encodes the headers of HTTP/2 (HPACK, RFC 7541). Each connection has its own decoder,
 * because both ends remember earlier headers.
 */
import { Buffer } from "node:buffer"
import * as Huffman from "./Huffman.ts"

/** Header values by name. The values of a header that was sent several times are joined. */
export type Headers = ReadonlyMap<string, string>

type Entry = readonly [name: string, value: string]

/** The static table (appendix A). Its entries are counted from 1. */
const fixed: ReadonlyArray<Entry> = [
  [":authority", ""],
  [":method", "GET"],
  [":method", "POST"],
  [":path", "/"],
  [":path", "/index.html"],
  [":scheme", "http"],
  [":scheme", "https"],
  ...["200", "204", "206", "304", "400", "404", "500"].map((status): Entry => [":status", status]),
  ["accept-charset", ""],
  ["accept-encoding", "gzip, deflate"],
  ...(
    "accept-language accept-ranges accept access-control-allow-origin age allow authorization cache-control " +
    "content-disposition content-encoding content-language content-length content-location content-range " +
    "content-type cookie date etag expect expires from host if-match if-modified-since if-none-match if-range " +
    "if-unmodified-since last-modified link location max-forwards proxy-authenticate proxy-authorization range " +
    "referer refresh retry-after server set-cookie strict-transport-security transfer-encoding user-agent vary via " +
    "www-authenticate"
  ).split(" ").map((name): Entry => [name, ""])
]

/** The size limit of the dynamic table in bytes. It is the default, which clients assume. */
const tableBytesMax = 4096

/** The overhead in bytes that is added to an entry's name and value to get its size (§4.1). */
const entryBytes = 32

/** The most bytes of all headers of a request. */
export const headerBytesMax = 64 << 10

/** The most header blocks whose decoded headers are cached. */
const rememberedMax = 64

/** The error for a header block that is invalid. It ends the whole connection. */
export class InvalidHeaders extends Error {}

const sizeOf = ([name, value]: Entry): number => name.length + value.length + entryBytes

/** Reads the parts of a block one after the other. */
class Reader {
  readonly #block: Uint8Array
  #at = 0

  constructor(block: Uint8Array) {
    this.#block = block
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#block.length
  }

  /** Returns the next byte without moving on. */
  get first(): number {
    return this.#block[this.#at] ?? 0
  }

  /** Reads an integer that begins in the lowest `bits` bits of the next byte (§5.1). */
  number(bits: number): number {
    const max = 2 ** bits - 1
    let value = this.first & max
    this.#at++
    if (value < max) return value
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#block[this.#at++]
      if (byte === undefined) break
      value += (byte & 0x7f) << shift
      if (byte < 0x80) return value
    }
    throw new InvalidHeaders("a number is incomplete or too large")
  }

  text(): string {
    const isCompressed = this.first >= 0x80
    const length = this.number(7)
    const bytes = this.#block.subarray(this.#at, this.#at += length)
    const text = isCompressed ? Huffman.decode(bytes) : Buffer.from(bytes).toString("latin1")
    if (bytes.length < length || text === undefined) throw new InvalidHeaders("a text is incomplete or invalid")
    return text
  }
}

export class Decoder {
  /** The dynamic table, with the newest entry last. */
  readonly #entries: Array<Entry> = []
  #bytes = 0
  #bytesMax = tableBytesMax
  /**
   * Caches the decoded headers of blocks that only refer to table entries. Most requests of a
   * client have the same block. The cache is cleared when the dynamic table changes.
   */
  readonly #remembered = new Map<string, Headers>()

  /** Throws `InvalidHeaders`. */
  decode(block: Buffer): Headers {
    const name = block.toString("latin1")
    const known = this.#remembered.get(name)
    if (known !== undefined) return known
    const headers = new Map<string, string>()
    let bytes = 0
    let isRepeatable = true
    const reader = new Reader(block)
    while (!reader.isAtEnd) {
      if (reader.first >= 0x20 && reader.first < 0x40) {
        if (headers.size > 0) throw new InvalidHeaders("a new table size comes after a header")
        this.#resize(reader.number(5))
        isRepeatable = false
        continue
      }
      isRepeatable &&= reader.first >= 0x80
      const entry = this.#read(reader)
      const [key, value] = entry
      bytes += sizeOf(entry)
      if (bytes > headerBytesMax) throw new InvalidHeaders(`the headers have more than ${headerBytesMax} bytes`)
      const before = headers.get(key)
      headers.set(key, before === undefined ? value : `${before},${value}`)
    }
    if (isRepeatable && this.#remembered.size < rememberedMax) this.#remembered.set(name, headers)
    return headers
  }

  #read(reader: Reader): Entry {
    if (reader.first >= 0x80) return this.#entry(reader.number(7))
    const isKept = reader.first >= 0x40
    const index = reader.number(isKept ? 6 : 4)
    const name = index === 0 ? reader.text() : this.#entry(index)[0]
    const entry: Entry = [name, reader.text()]
    if (isKept) this.#keep(entry)
    return entry
  }

  #entry(index: number): Entry {
    const entry = index <= fixed.length ? fixed[index - 1] : this.#entries[this.#entries.length + fixed.length - index]
    if (entry === undefined) throw new InvalidHeaders(`there is no header ${index}`)
    return entry
  }

  #keep(entry: Entry): void {
    this.#entries.push(entry)
    this.#bytes += sizeOf(entry)
    this.#changed()
  }

  #resize(bytesMax: number): void {
    if (bytesMax > tableBytesMax) throw new InvalidHeaders("the table is too large")
    this.#bytesMax = bytesMax
    this.#changed()
  }

  /** Evicts the oldest entries until the table is within its limit, and clears the cache. */
  #changed(): void {
    while (this.#bytes > this.#bytesMax) {
      const oldest = this.#entries.shift()
      if (oldest === undefined) break
      this.#bytes -= sizeOf(oldest)
    }
    this.#remembered.clear()
  }
}

const encodeText = (text: string): Buffer => {
  const bytes = Buffer.from(text, "latin1")
  const length: Array<number> = []
  let left = bytes.length
  if (left < 0x7f) length.push(left)
  else {
    length.push(0x7f)
    for (left -= 0x7f; left >= 0x80; left = left >>> 7) length.push((left & 0x7f) | 0x80)
    length.push(left)
  }
  return Buffer.concat([Buffer.from(length), bytes])
}

/** Encodes headers as literals without indexing, so that neither end needs a dynamic table. */
export const encode = (headers: Readonly<Record<string, string>>): Buffer =>
  Buffer.concat(
    Object.entries(headers).flatMap(([name, value]) => [Buffer.of(0), encodeText(name), encodeText(value)])
  )

/**
 * The instruction that sets the size of the dynamic table to 0 (§6.3). A client that changes
 * SETTINGS_HEADER_TABLE_SIZE expects a size update at the start of the server's next header block.
 */
export const noTable = Buffer.of(0x20)
