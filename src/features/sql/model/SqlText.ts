/** Reads the little that Titan needs from the text of a statement. SQLite parses the rest. */

const comment = String.raw`--[^\n]*|/\*[^]*?(?:\*/|$)`
const padding = new RegExp(String.raw`[\s;]+|${comment}`, "y")
/** The pattern of a string or a quoted name. */
export const inQuotes = String.raw`'[^']*'?|"[^"]*"?|\x60[^\x60]*\x60?|\[[^\]]*\]?`
const quotedOrComment = new RegExp(`${inQuotes}|${comment}`, "g")
const semicolon = new RegExp(`;|${inQuotes}|${comment}`, "g")

/** Removes spaces, comments and semicolons before the next statement. */
export const fromStatement = (sql: string): string => {
  let at = 0
  for (padding.lastIndex = 0; padding.test(sql);) at = padding.lastIndex
  return sql.slice(at)
}

/** Returns the first word of a statement, in lower case. */
export const keywordOf = (sql: string): string => /^[a-z]*/i.exec(fromStatement(sql))?.[0].toLowerCase() ?? ""

/** Returns true if a statement begins with a word that changes rows. */
export const changesRows = (sql: string): boolean => /^(?:insert|update|delete|replace)$/.test(keywordOf(sql))

/**
 * Returns true if a statement begins with a keyword that usually means a read. Only SQLite can tell
 * for sure, because `with` and `pragma` can also write.
 */
export const mayRead = (sql: string): boolean => /^(?:select|with|values|explain|pragma)$/.test(keywordOf(sql))

/**
 * Replaces string literals, quoted names and comments by spaces, so that a search for a keyword
 * can't match inside them.
 */
export const codeOf = (sql: string): string => sql.replace(quotedOrComment, " ")

/** Replaces comments by spaces. */
export const withoutComments = (sql: string): string =>
  sql.replace(quotedOrComment, (found) => /^[-/]/.test(found) ? " " : found)

/** Returns a prefix of `sql` that contains the whole first statement, and possibly more. */
export const firstOf = (sql: string): string => {
  semicolon.lastIndex = 0
  for (let found; (found = semicolon.exec(sql)) !== null;) {
    if (found[0] !== ";") continue
    const first = sql.slice(0, semicolon.lastIndex)
    // If the statement may create a trigger, return all the text, because a trigger's body has
    // semicolons of its own.
    return /\btrigger\b/i.test(first) && /\btrigger\b/i.test(codeOf(first)) ? sql : first
  }
  return sql
}

const wordOrParenthesis = new RegExp(String.raw`${inQuotes}|${comment}|([()]|[\w$:@\u0080-\uffff]+)`, "g")
const afterWhere = /^(?:\)|group|having|order|limit|union|intersect|except)$/

/** Returns the word after the first `keyword` that is outside of quotes and comments. */
export const wordAfter = (sql: string, keyword: string): string | undefined => {
  const found = Array.from(sql.matchAll(wordOrParenthesis)).find(([, word]) => word?.toLowerCase() === keyword)
  return found && /\w+/.exec(fromStatement(sql.slice(found.index + keyword.length)))?.[0]
}

/** The position of `withStepCondition`'s scan within one pair of parentheses. */
type Place = "Elsewhere" | "InTable" | "InStep" | "InWhere"

/**
 * Adds a condition to the recursive steps of a statement: to each `select` that follows a `union`
 * in a table of a `with` clause.
 */
export const withStepCondition = (sql: string, condition: string): string => {
  const outer: Array<Place> = []
  let place: Place = "Elsewhere"
  let previous = ""
  return sql.replace(wordOrParenthesis, (found, code?: string) => {
    if (code === undefined) return found
    const word = code.toLowerCase()
    let text = found
    if (place === "InTable" && word === "select" && /^(?:union|all)$/.test(previous)) place = "InStep"
    else if (place === "InStep" && word === "where") {
      text = `${found} ${condition} and (`
      place = "InWhere"
    } else if ((place === "InStep" || place === "InWhere") && afterWhere.test(word)) {
      text = place === "InWhere" ? `) ${found}` : ` where ${condition} ${found}`
      place = "InTable"
    }
    if (word === "(") {
      outer.push(place)
      place = /^(?:as|materialized)$/.test(previous) ? "InTable" : "Elsewhere"
    } else if (word === ")") place = outer.pop() ?? "Elsewhere"
    previous = word
    return text
  })
}

/** The parameters of a statement. */
export interface Placeholders {
  /** The number of values for `?` and `?1`. */
  readonly count: number
  /** Names such as `:id`, including the prefix `:`, `@` or `$`. */
  readonly names: ReadonlyArray<string>
}

export const parameter = /\?\d*|(?:[:@]|(?<![\w$\P{ASCII}])\$)[\w$\P{ASCII}]+/gu

export const placeholdersOf = (sql: string): Placeholders => {
  let count = 0
  const names = new Set<string>()
  for (const [found] of codeOf(sql).matchAll(parameter)) {
    if (found.startsWith("?")) count = found === "?" ? count + 1 : Math.max(count, Number(found.slice(1)))
    else names.add(found)
  }
  return { count, names: [...names] }
}

/** Quotes a name as a SQL identifier. */
export const quoted = (name: string): string => `"${name.replaceAll("\"", "\"\"")}"`

/**
 * Returns a SQL condition that is true if the column `name` doesn't begin with `prefix`. It avoids
 * `glob`, because a program can replace that function with its own.
 */
export const nameLacksPrefix = (prefix: string): string => `name not between '${prefix}' and '${prefix}\u{10ffff}'`

const token = new RegExp(
  String.raw`x?(?:'[^']*'?)+|${inQuotes}|${comment}|\.?\d(?:e[-+]|[\w.])*|[\w$:@?\u0080-\uffff]+`,
  "gi"
)

/** Replaces texts, blobs and numbers by `?`, and comments by a space. */
export const withoutLiterals = (sql: string): string =>
  sql.replace(token, (found) => /^(?:x?'|\.?\d)/i.test(found) ? "?" : /^[-/]/.test(found) ? " " : found)
