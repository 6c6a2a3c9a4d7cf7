/** Shows symbols in place of characters that are invisible, or that reorder the text near them. */

export interface Part {
  readonly text: string
  /** True if `text` is a symbol that stands for an invisible character. */
  readonly isSymbol: boolean
}

const symbols: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t", "\0": "\\0" }

const special = /[\p{Cc}\p{Zl}\p{Zp}\u00AD\u061C\u200B\u200E\u200F\u202A-\u202E\u2060-\u2069\uFEFF]|^ +| +$| {2,}/gu

/** Like `special`, but leaves tabs, line feeds and spaces alone, which values often have. */
const specialInValue = /[^\P{Cc}\t\n]|[\p{Zl}\p{Zp}\u00AD\u061C\u200B\u200E\u200F\u202A-\u202E\u2060-\u2069\uFEFF]/gu

const symbolOf = (found: string): string =>
  found.startsWith(" ")
    ? "␣".repeat(found.length)
    : symbols[found] ?? `\\u{${(found.codePointAt(0) ?? 0).toString(16)}}`

/** Splits text into parts that are shown as they are, and symbols such as `\n` and `\u{202e}`. */
export const visible = (text: string, isValue = false): ReadonlyArray<Part> => {
  const parts: Array<Part> = []
  let end = 0
  for (const { 0: found, index } of text.matchAll(isValue ? specialInValue : special)) {
    if (index > end) parts.push({ text: text.slice(end, index), isSymbol: false })
    parts.push({ text: symbolOf(found), isSymbol: true })
    end = index + found.length
  }
  if (end < text.length) parts.push({ text: text.slice(end), isSymbol: false })
  return parts
}
