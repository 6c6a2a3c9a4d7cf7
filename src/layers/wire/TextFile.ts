/** Decodes text files in UTF-8, or in UTF-16 as PowerShell's `>` writes them. */

/**
 * Returns the encoding of a file from its first two bytes, which may be a byte-order mark. Without
 * a mark, a zero among them means UTF-16, because the files that Titan reads begin with an ASCII
 * character.
 */
export const detectEncoding = ([first, second]: Uint8Array): string => {
  if (first === undefined || second === undefined) return "utf-8"
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return "utf-16le"
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? "utf-16be" : "utf-8"
}

/** Returns the text without its byte-order mark. Invalid bytes become U+FFFD. */
export const decode = (bytes: Uint8Array): string => new TextDecoder(detectEncoding(bytes)).decode(bytes)

/** Returns the text without its byte-order mark, or `undefined` if some bytes are invalid. */
export const decodeStrictly = (bytes: Uint8Array, encoding = detectEncoding(bytes)): string | undefined => {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return undefined
  }
}
