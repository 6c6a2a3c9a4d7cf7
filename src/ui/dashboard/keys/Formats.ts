/** Shows the bytes of a value as text, formatted JSON or hex. */

export type Format = "text" | "json" | "hex"

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

/** Returns the text, with a byte order mark if there is one. `undefined` if it is not UTF-8. */
export const decode = (bytes: Uint8Array): string | undefined => {
  try {
    return decoder.decode(bytes)
  } catch {
    return undefined
  }
}

/** Matches control characters whose presence marks a value as binary rather than text. */
// oxlint-disable-next-line no-control-regex
const binary = /[\0-\x08\x0E-\x1A\x1C-\x1F]/

/** Longer JSON is shown as it is, because formatting it would block the page. */
export const jsonBytesMax = 1 << 20

const isJson = (text: string): boolean => {
  if (text.length > jsonBytesMax || !/^\uFEFF?\s*[[{]/.test(text)) return false
  try {
    JSON.parse(text.replace(/^\uFEFF/, ""))
    return true
  } catch {
    return false
  }
}

/** Returns the formats in which the value can be shown, the best one first. */
export const formatsOf = (text: string | undefined): ReadonlyArray<Format> => {
  if (text === undefined) return ["hex"]
  if (isJson(text)) return ["json", "text", "hex"]
  return binary.test(text) ? ["hex", "text"] : ["text", "hex"]
}

/** Matches strings, punctuation, and numbers or names. */
const token = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g

/**
 * Adds line breaks and indentation to valid JSON. All else stays as it is: `JSON.stringify` would
 * round long numbers, reorder properties and drop repeated ones.
 */
export const indentJson = (text: string): string => {
  const parts: Array<string> = []
  const tokens = text.replace(/^\uFEFF/, "").match(token) ?? []
  let depth = 0
  const breakLine = () => parts.push("\n", "  ".repeat(depth))
  for (const [i, part] of tokens.entries()) {
    const isOpening = part === "{" || part === "["
    const isClosing = part === "}" || part === "]"
    const before = tokens[i - 1]
    if (isClosing) depth--
    if (isClosing && before !== "{" && before !== "[") breakLine()
    parts.push(part === ":" ? ": " : part)
    if (isOpening) depth++
    const after = tokens[i + 1]
    if (part === "," || (isOpening && after !== "}" && after !== "]")) breakLine()
  }
  return parts.join("")
}

const hexByte = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"))

export const bytesPerRow = 16

/** Returns rows with their offset, 16 bytes in hex, and the same bytes as ASCII. */
export const hexRows = (bytes: Uint8Array, from = 0, to = bytes.length): string => {
  const rows: Array<string> = []
  for (let at = from; at < to; at += bytesPerRow) {
    const row = bytes.subarray(at, Math.min(at + bytesPerRow, to))
    const hex = Array.from(row, (byte) => hexByte[byte]).join(" ")
    const ascii = Array.from(row, (byte) => byte > 0x1F && byte < 0x7F ? String.fromCharCode(byte) : ".").join("")
    rows.push(`${at.toString(16).padStart(6, "0")}  ${hex.padEnd(3 * bytesPerRow - 1)}  ${ascii}`)
  }
  return rows.join("\n")
}

/** Returns the bytes as hex for an editor. */
export const toHex = (bytes: Uint8Array): string => {
  const rows: Array<string> = []
  for (let at = 0; at < bytes.length; at += bytesPerRow) {
    rows.push(Array.from(bytes.subarray(at, at + bytesPerRow), (byte) => hexByte[byte]).join(" "))
  }
  return rows.join("\n")
}

/** Parses hex digits and ignores whitespace. Returns `undefined` if the text is not valid hex. */
export const ofHex = (text: string): Uint8Array<ArrayBuffer> | undefined => {
  const digits = text.replaceAll(/\s+/g, "")
  if (digits.length % 2 !== 0 || !/^[\da-f]*$/i.test(digits)) return undefined
  return Uint8Array.from({ length: digits.length / 2 }, (_, i) => Number.parseInt(digits.slice(2 * i, 2 * i + 2), 16))
}
