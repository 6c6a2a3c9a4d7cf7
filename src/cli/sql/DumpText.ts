/** Reads the statements of a dump, which may be longer than any string. */
import { closeSync, openSync, readSync } from "node:fs"
import { codeOf, keywordOf } from "../../features/sql/model/SqlText.ts"
import { type Piece, piecesOf, wordsOf } from "../../features/sql/model/StatementSplitter.ts"
import * as TextFile from "../../layers/wire/TextFile.ts"

/** The path of a regular file, or the content of a pipe. */
export type Input = string | Uint8Array

const chunkBytes = 4 << 20

export function* chunksOf(input: Input, bytes = chunkBytes): Generator<Uint8Array> {
  if (typeof input !== "string") {
    for (let at = 0; at < input.length; at += bytes) yield input.subarray(at, at + bytes)
    return
  }
  const file = openSync(input, "r")
  try {
    const chunk = new Uint8Array(bytes)
    for (let length = readSync(file, chunk); length > 0; length = readSync(file, chunk)) yield chunk.subarray(0, length)
  } finally {
    closeSync(file)
  }
}

export const isDatabase = (input: Input): boolean => {
  const [first = new Uint8Array()] = chunksOf(input, 16)
  return Buffer.from(first).toString("latin1") === "SQLite format 3\0"
}

export class NotText extends Error {}

/** Yields the statements that each chunk completes. Throws `NotText` unless the bytes are UTF-8. */
export function* statementsOf(chunks: Iterable<Uint8Array>): Generator<ReadonlyArray<Piece>> {
  const decoder = TextFile.makeDecoder()
  const decode = (chunk: Uint8Array, hasMore: boolean): string => {
    const text = decoder(chunk, hasMore)
    if (text === undefined) throw new NotText(TextFile.notUtf8)
    return text
  }
  let rest = ""
  let linesBefore = 0
  const split = (text: string): Array<Piece> =>
    Array.from(piecesOf(text), (one) => ({ ...one, line: one.line + linesBefore }))
  for (const chunk of chunks) {
    const text = rest + decode(chunk, true)
    // Split only whole lines, because a chunk may end in the middle of a SQL comment.
    const lines = text.slice(0, text.lastIndexOf("\n") + 1)
    const pieces = split(lines)
    const unfinished = pieces.at(-1)?.isEnded === false ? pieces.pop() : undefined
    const end = lines.length - (unfinished?.sql.length ?? 0)
    linesBefore += text.slice(0, end).split("\n").length - 1
    rest = text.slice(end)
    yield pieces
  }
  yield split(rest + decode(new Uint8Array(), false))
}

/** Returns true if a text begins as the dumps of `sqlite3` and other tools do. */
export const beginsLikeDump = (input: Input): boolean => {
  const [first = new Uint8Array()] = chunksOf(input, 64 << 10)
  return /^(?:pragma|begin)$/.test(keywordOf(TextFile.makeDecoder()(first, true) ?? ""))
}

const framing =
  /^(?:begin|commit|end|pragma (?:foreign_keys|defer_foreign_keys|writable_schema) =|pragma (?:user_version|application_id) = [1-9]|delete from sqlite_sequence$|analyze sqlite_(?:schema|master)$)/

/**
 * Returns true if a statement's effect doesn't depend on other tables of the target database, so
 * that the statement can be loaded into an empty local database for an import.
 */
export const isSelfContained = (sql: string): boolean => {
  const words = /^insert\b/i.test(sql) ? "insert" : wordsOf(sql, 5)
  if (!/^(?:insert|create table)\b/.test(words)) {
    return /^create (?:virtual|unique|index|view|trigger) /.test(words) || framing.test(words)
  }
  return !/\b(?:select|returning)\b|[?:@$]/i.test(codeOf(sql))
}
