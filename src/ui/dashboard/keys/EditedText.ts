/**
 * Converts between stored text and the text in the browser's editor, which knows only `\n` as a
 * line break and hides a byte order mark. The text before the user's first edit and after the last
 * one keeps its exact bytes.
 */

const lineBreak = /\r\n?|\n/g

const mark = "\uFEFF"

const withBreaks = (text: string): string => text.replaceAll(lineBreak, "\n")

const withoutMark = (text: string): string => text.startsWith(mark) ? text.slice(mark.length) : text

/** Returns the text as an editor shows it. */
export const toEditor = (text: string): string => withBreaks(withoutMark(text))

/** Returns the most frequent line break. For a single line, that is `\n`. */
const usualBreak = (text: string): string => {
  const counts = new Map<string, number>()
  for (const [found] of text.matchAll(lineBreak)) counts.set(found, (counts.get(found) ?? 0) + 1)
  return [...counts].toSorted(([, a], [, b]) => b - a)[0]?.[0] ?? "\n"
}

/** Converts the position `at` in the editor's text to the position in the stored `text`. */
const positionIn = (text: string, at: number): number => {
  // Each CRLF before the position is one character in the editor.
  let position = at
  for (const { index } of text.matchAll(/\r\n/g)) {
    if (index >= position) break
    position++
  }
  return position
}

const commonStart = (a: string, b: string): number => {
  const end = Math.min(a.length, b.length)
  let i = 0
  while (i < end && a.charCodeAt(i) === b.charCodeAt(i)) i++
  return i
}

const commonEnd = (a: string, b: string, start: number): number => {
  const end = Math.min(a.length, b.length) - start
  let i = 0
  while (i < end && a.charCodeAt(a.length - 1 - i) === b.charCodeAt(b.length - 1 - i)) i++
  return i
}

/**
 * Returns the text to store, given the stored text `original` and the editor's text `edited`.
 * Between the first and the last edit, all line breaks become the kind that `original` uses most.
 */
export const ofEditor = (original: string, edited: string): string => {
  const stored = withoutMark(original)
  const shown = withBreaks(stored)
  const start = commonStart(shown, edited)
  const end = commonEnd(shown, edited, start)
  const middle = edited.slice(start, edited.length - end)
  return original.slice(0, original.length - stored.length)
    + stored.slice(0, positionIn(stored, start))
    + middle.replaceAll("\n", usualBreak(stored))
    + stored.slice(positionIn(stored, shown.length - end))
}
