/**
 * Parses a large JSON body in steps, and lets other work run between them. One `JSON.parse` of many
 * megabytes would block for longer than an election timeout. This module splits long lists, objects
 * and strings, and passes the pieces to `JSON.parse`.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as RequestBody from "../../../layers/http/RequestBody.ts"
import { run, type Steps } from "../../../services/scheduling/SlicedWork.ts"
import * as JsonText from "../../../services/text/JsonText.ts"
import { jsonDepthMax, sqlValuesMax } from "../Limits.ts"

type Parsed = Exclude<RequestBody.Json, "NoLength"> | "TooMany"

const quote = 0x22
const comma = 0x2c
const colon = 0x3a
const backslash = 0x5c
const openList = 0x5b
const closeList = 0x5d
const letterU = 0x75
const openObject = 0x7b
const closeObject = 0x7d

const isSpace = (byte: number | undefined): boolean => byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

class Parser {
  readonly #bytes: Buffer
  readonly #sliceBytes: number
  #at: number
  #values = 0
  #sinceYield = 0
  #loss: string | undefined

  constructor(bytes: Uint8Array, sliceBytes: number) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    this.#sliceBytes = sliceBytes
    this.#at = this.#bytes.toString("utf8", 0, 3) === "\ufeff" ? 3 : 0
  }

  #peek(): number | undefined {
    while (isSpace(this.#bytes[this.#at])) this.#at++
    return this.#bytes[this.#at]
  }

  #skips(byte: number): boolean {
    const isThere = this.#peek() === byte
    if (isThere) this.#at++
    return isThere
  }

  /**
   * Returns the position of the quote that ends a string. The result is at least `limit` if the
   * string doesn't end before it.
   */
  #endOfString(start: number, limit: number): number {
    const bytes = this.#bytes
    let at = start + 1
    while (at < limit && bytes[at] !== quote) at += bytes[at] === backslash ? 2 : 1
    return at
  }

  /** Parses the next value at once. Returns `undefined` if it doesn't end within `bytesMax`. */
  #whole(bytesMax: number): unknown {
    const bytes = this.#bytes
    const limit = Math.min(bytes.length, this.#at + bytesMax)
    let depth = 0
    let values = 1
    let end = this.#at
    for (; end < limit; end++) {
      const byte = bytes[end]
      const isClosing = byte === closeList || byte === closeObject
      const isOpening = byte === openList || byte === openObject
      if (depth === 0 && (isClosing || byte === comma || byte === colon)) break
      if (byte === quote) end = this.#endOfString(end, limit)
      else if (isOpening) depth++
      else if (isClosing) depth--
      if (isOpening || byte === comma) values++
    }
    this.#sinceYield += 16 + end - this.#at
    if (end >= limit && limit < bytes.length) return undefined
    this.#values += values
    if (this.#values > sqlValuesMax) throw new RangeError("too many values")
    const text = utf8.decode(bytes.subarray(this.#at, end))
    this.#at = end
    const value: unknown = JSON.parse(text)
    if (typeof value === "object") this.#loss ??= JsonText.lossIn(text)
    return value
  }

  #name(): string {
    const name = this.#peek() === quote ? this.#whole(Infinity) : undefined
    if (typeof name !== "string" || !this.#skips(colon)) throw new SyntaxError("expected a name")
    return name
  }

  /**
   * Returns the position at which the next slice of a long string ends. That position is never
   * inside an escape sequence or a multi-byte character.
   */
  #endOfPiece(): number {
    const bytes = this.#bytes
    const limit = Math.min(bytes.length, this.#at + this.#sliceBytes)
    let end = this.#at
    while (end < limit && bytes[end] !== quote) end += bytes[end] !== backslash ? 1 : bytes[end + 1] === letterU ? 6 : 2
    while (((bytes[end] ?? 0) & 0xc0) === 0x80) end++
    return end
  }

  *#longString(): Steps<string> {
    const pieces: Array<string> = []
    this.#at++
    while (this.#bytes[this.#at] !== quote) {
      const end = this.#endOfPiece()
      if (end >= this.#bytes.length) throw new SyntaxError("expected a quote")
      pieces.push(JSON.parse(`"${utf8.decode(this.#bytes.subarray(this.#at, end))}"`))
      this.#at = end
      yield
    }
    this.#at++
    const text = pieces.join("")
    yield
    return text
  }

  *#value(depth: number): Steps<unknown> {
    if (this.#sinceYield >= this.#sliceBytes) {
      this.#sinceYield = 0
      yield
    }
    const first = this.#peek()
    const isList = first === openList
    const short = this.#whole(isList || first === openObject || first === quote ? this.#sliceBytes : Infinity)
    if (short !== undefined) return short
    if (first === quote) return yield* this.#longString()
    if (depth > jsonDepthMax) throw new SyntaxError("nested too deeply")
    this.#at++
    const closing = isList ? closeList : closeObject
    const items: Array<unknown> = []
    const fields = {}
    for (let isFirst = true; !this.#skips(closing); isFirst = false) {
      if (!isFirst && !this.#skips(comma)) throw new SyntaxError("expected a comma")
      const name = isList ? undefined : this.#name()
      const value = yield* this.#value(depth + 1)
      if (name !== undefined && Object.hasOwn(fields, name)) this.#loss ??= JsonText.givenTwice(name)
      if (name === undefined) items.push(value)
      // Don't assign: for the name `__proto__`, that would set the prototype instead of a field.
      else Object.defineProperty(fields, name, { value, configurable: true, enumerable: true, writable: true })
    }
    return isList ? items : fields
  }

  *parse(): Steps<Parsed> {
    try {
      const value = yield* this.#value(0)
      if (this.#peek() === undefined) return this.#loss === undefined ? { value } : { problem: `body: ${this.#loss}` }
    } catch {
      if (this.#values > sqlValuesMax) return "TooMany"
    }
    return { problem: "body: must be JSON" }
  }
}

export const parse = (bytes: Uint8Array, sliceBytes: number = 128 << 10): Effect.Effect<Parsed> =>
  bytes.length <= sliceBytes ? Effect.succeed(RequestBody.parseJson(bytes)) : run(new Parser(bytes, sliceBytes).parse())
