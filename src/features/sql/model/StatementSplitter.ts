/** Splits a text into statements, by the rules of SQLite's `sqlite3_complete`. */
import { keywordOf } from "./SqlText.ts"

export interface Piece {
  /** The statement, without the comments before it and without its semicolon. */
  readonly sql: string
  /** The line in which it begins, from 1. */
  readonly line: number
  /** False for a last statement without a semicolon. */
  readonly isEnded: boolean
}

/** A quote or a comment that is not closed takes the rest of the text. */
const quotedOrComment = /--[^\n]*|\/\*[^]*?(?:\*\/|$)|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/.source

const tokens = new RegExp(`${quotedOrComment}|[\\w$\\u0080-\\uffff]+|\\S`, "g")

/**
 * Matches only semicolons, quotes and comments. It finds the end of a statement many times faster
 * than `tokens`, which also matches every word.
 */
const delimiters = new RegExp(`${quotedOrComment}|;`, "g")

const isOpenComment = (token: string): boolean => token.startsWith("/*") && !token.slice(2).endsWith("*/")

/** A carriage return that is followed by more text on its line. */
const loneReturn = /\r[^\S\r\n]*\S/

const hidesText = (token: string): boolean => token.startsWith("--") && loneReturn.test(token)

/**
 * Returns the reason to refuse a text that has a lone carriage return within a `--` comment.
 * Editors show a new line there, but SQLite ignores everything up to the next line feed.
 */
export const commentProblem = (text: string): string | undefined => {
  if (!loneReturn.test(text)) return undefined
  if (text.match(delimiters)?.some(hidesText) !== true) return undefined
  return "a -- comment has a carriage return without a line feed, so SQLite would ignore the text after it; "
    + "end the lines with LF or CRLF"
}

const trigger = /^(?:explain (?:query plan )?)?create (?:temp |temporary )?trigger /i

/** The most words that the pattern `trigger` needs: `explain query plan create temp trigger`. */
const headWords = 6

/** Yields the statements lazily, because splitting a long text at once blocks the event loop. */
export function* piecesOf(text: string): Generator<Piece> {
  let line = 1
  let lineBreak = text.indexOf("\n")
  let from = 0
  let head = ""
  let words = 0
  let beforeLast = ""
  let last = ""
  const end = (to: number, isEnded: boolean): Array<Piece> => {
    for (; lineBreak !== -1 && lineBreak < from; line++) lineBreak = text.indexOf("\n", lineBreak + 1)
    const ended = words > 0 ? [{ sql: text.slice(from, to), line, isEnded }] : []
    head = ""
    words = 0
    return ended
  }
  for (let at = 0, pattern = tokens;;) {
    if (words <= headWords) pattern = words < headWords || trigger.test(head) ? tokens : delimiters
    pattern.lastIndex = at
    const found = pattern.exec(text)
    if (found === null) break
    const { 0: token, index } = found
    at = index + token.length
    // Keep a comment that hides text in a piece, so that `commentProblem` finds it there.
    if ((token.startsWith("--") && !hidesText(token)) || (token.startsWith("/*") && !isOpenComment(token))) continue
    if (words === 0) from = index
    // A trigger's body contains semicolons, so only `; end ;` ends a `create trigger`.
    if (token === ";" && (!trigger.test(head) || (beforeLast === ";" && last.toLowerCase() === "end"))) {
      yield* end(index, true)
    } else if (words++ < headWords) head += `${token} `
    beforeLast = last
    last = token
  }
  yield* end(text.length, false)
}

export const split = (text: string): Array<Piece> => [...piecesOf(text)]

/**
 * Returns whether a statement begins, commits or rolls back a transaction. Returns `undefined` for
 * any other statement.
 */
export const controlOf = (code: string): "begin" | "commit" | "rollback" | undefined => {
  const found = /^\s*(?:(begin)(?:\s+(?:deferred|immediate|exclusive))?|(commit|end)|rollback)(?:\s+transaction)?\s*$/i
    .exec(code)
  return found === null ? undefined : found[1] !== undefined ? "begin" : found[2] !== undefined ? "commit" : "rollback"
}

/** Returns the first tokens of a text in lower case, without quotes and the closing semicolons. */
export const wordsOf = (text: string, countMax: number): string => {
  const words: Array<string> = []
  tokens.lastIndex = 0
  for (const [token] of text.matchAll(tokens)) {
    if (/^(?:--|\/\*)/.test(token) || (token === ";" && words.length === 0)) continue
    if (words.push(token.replace(/^['"`[]([^]*).$/, "$1").toLowerCase()) >= countMax) break
  }
  return words.join(" ").replace(/(?: ;)+$/, "")
}

export interface SavepointStatement {
  readonly kind: "savepoint" | "release" | "rollback to"
  /** The name of the savepoint, in lower case. */
  readonly name: string
}

const savepoint = /^(?:(savepoint)|(release)(?: savepoint)?|rollback(?: transaction(?: \S+)?)? to(?: savepoint)?) (.+)$/

/** Recognizes a statement that creates, releases or returns to a savepoint. */
export const savepointOf = (sql: string): SavepointStatement | undefined => {
  if (!/^(?:savepoint|release|rollback)$/.test(keywordOf(sql))) return undefined
  const [, begins, releases, name] = savepoint.exec(wordsOf(sql, 8)) ?? []
  return name === undefined ? undefined : { kind: begins ? "savepoint" : releases ? "release" : "rollback to", name }
}
