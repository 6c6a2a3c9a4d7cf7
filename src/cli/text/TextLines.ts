/** Splits text files of any size and encoding into lines. */
import * as TextFile from "../../layers/wire/TextFile.ts"

/**
 * Returns the position of the next line break, or the end. In UTF-16, it skips a match at an odd
 * position, because those bytes belong to two different characters.
 */
const endOfLine = (bytes: Buffer, from: number, lineBreak: Buffer): number => {
  let at = bytes.indexOf(lineBreak, from)
  while (at !== -1 && at % lineBreak.length !== 0) at = bytes.indexOf(lineBreak, at + 1)
  return at === -1 ? bytes.length : at
}

/**
 * Returns the lines one by one, because the text of a whole file may exceed the maximum length of a
 * JavaScript string. A line is `undefined` if it has bytes that are invalid in the file's encoding.
 */
export function* split(bytes: Buffer): Generator<string | undefined> {
  const encoding = TextFile.detectEncoding(bytes)
  const lineBreak = Buffer.from(encoding === "utf-8" ? [10] : encoding === "utf-16le" ? [10, 0] : [0, 10])
  for (let at = 0; at < bytes.length;) {
    const end = endOfLine(bytes, at, lineBreak)
    yield TextFile.decodeStrictly(bytes.subarray(at, end), encoding)
    at = end + lineBreak.length
  }
}
