/** Splits a text into statements, by the rules of SQLite's `sqlite3_complete`. */

export interface Piece {
  /** The statement, without the comments before it and without its semicolon. */
  readonly sql: string
  /** The line in which it begins, from 1. */
  readonly line: number
  /** False for a last statement without a semicolon. */
  readonly isEnded: boolean
}

/** A quote or a comment that is not closed takes the rest of the text. */
const tokens = /--[^\n]*|\/\*[^]*?(?:\*\/|$)|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|[\w$\u0080-\uffff]+|\S/g

const isOpenComment = (token: string): boolean => token.startsWith("/*") && !token.slice(2).endsWith("*/")

const trigger = /^(?:explain (?:query plan )?)?create (?:temp |temporary )?trigger /i

/** The most words up to `trigger`. */
const headWords = 6

export const split = (text: string): Array<Piece> => {
  const pieces: Array<Piece> = []
  let [line, lineBreak] = [1, text.indexOf("\n")]
  let [from, head, words, beforeLast, last] = [0, "", 0, "", ""]
  const add = (to: number, isEnded: boolean): void => {
    for (; lineBreak !== -1 && lineBreak < from; line++) lineBreak = text.indexOf("\n", lineBreak + 1)
    if (words > 0) pieces.push({ sql: text.slice(from, to), line, isEnded })
    head = ""
    words = 0
  }
  for (const { 0: token, index } of text.matchAll(tokens)) {
    if (token.startsWith("--") || (token.startsWith("/*") && !isOpenComment(token))) continue
    if (words === 0) from = index
    // The statements of a trigger have semicolons, and only `; end ;` ends it.
    if (token === ";" && (!trigger.test(head) || (beforeLast === ";" && last.toLowerCase() === "end"))) add(index, true)
    else if (words++ < headWords) head += `${token} `
    beforeLast = last
    last = token
  }
  add(text.length, false)
  return pieces
}

/** Returns the word of a statement that begins or ends a transaction. */
export const controlOf = (code: string): "begin" | "commit" | "rollback" | undefined => {
  const found = /^\s*(?:(begin)(?:\s+(?:deferred|immediate|exclusive))?|(commit|end)|rollback)(?:\s+transaction)?\s*$/i
    .exec(code)
  return found === null ? undefined : found[1] !== undefined ? "begin" : found[2] !== undefined ? "commit" : "rollback"
}
