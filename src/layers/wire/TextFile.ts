/** Decodes the text files that users give Titan. They must be in UTF-8. */

export const notUtf8 = "it is not text in UTF-8; save it as UTF-8"

/** Decodes the next chunk of a file. `hasMore` allows the chunk to end within a character. */
export type Decoder = (bytes: Uint8Array, hasMore?: boolean) => string | undefined

/**
 * Returns a decoder for one file. The decoder drops a byte-order mark, and returns `undefined` for
 * bytes that are not text in UTF-8.
 */
export const makeDecoder = (): Decoder => {
  const decoder = new TextDecoder("utf-8", { fatal: true })
  return (bytes, hasMore = false) => {
    try {
      const text = decoder.decode(bytes, { stream: hasMore })
      // UTF-16 without a byte-order mark can be valid UTF-8, but it has zero bytes.
      return text.includes("\0") ? undefined : text
    } catch {
      return undefined
    }
  }
}

/** Returns the text of a whole file, or `undefined` if it is not text in UTF-8. */
export const decode = (bytes: Uint8Array): string | undefined => makeDecoder()(bytes)

/**
 * Decodes the lines one by one, because the text of a whole file may exceed the maximum length of a
 * JavaScript string.
 */
export function* lines(bytes: Buffer): Generator<string | undefined> {
  for (let at = 0; at < bytes.length;) {
    const lineFeed = bytes.indexOf(10, at)
    const end = lineFeed === -1 ? bytes.length : lineFeed
    yield decode(bytes.subarray(at, end))
    at = end + 1
  }
}
