/**
 * Gives each command's handler a *mark*: a hash of its source text (`HandlerRecord.ts`). The text
 * is first cleared of what formatters and bundlers change between two builds. Logs store the marks,
 * so a change to these rules would refuse every program.
 */
import type { HandlerText, OwnMarks } from "./HandlerRecord.ts"

const ordinary = /\s+|\/\/.*|\/\*[^]*?\*\/|"(?:\\[^]|[^"\\])*"|'(?:\\[^]|[^'\\])*'|\.{3}|\.?[\w$]+|=>|[^]/y
/** A part of a template, up to its end or its next expression. */
const template = /[`}](?:\\[^]|[^\\])*?(?:`|\$\{)/y
const pattern = /\/(?![/*])(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/\\\n])+\/\w*/y

/** After these tokens, a slash begins a regular expression and not a division. */
const beforePattern = /^(?:[(,=:[!&|?{;]|=>|return)$/

const name = /^[a-z_$][\w$]*$/i

interface Token {
  readonly text: string
  /** True if the innermost bracket is a brace. */
  readonly isInBraces: boolean
  readonly isAfterSpace: boolean
}

const tokensOf = (source: string): ReadonlyArray<Token> => {
  const tokens: Array<Token> = []
  const brackets: Array<string> = []
  let isAfterSpace = false
  for (let at = 0; at < source.length;) {
    const match = (regex: RegExp): string | undefined => Object.assign(regex, { lastIndex: at }).exec(source)?.[0]
    const isTemplate = source[at] === "`" || (source[at] === "}" && brackets.at(-1) === "${")
    const special = isTemplate ? template : beforePattern.test(tokens.at(-1)?.text ?? "") ? pattern : ordinary
    const text = match(special) ?? match(ordinary) ?? ""
    at += text.length
    const isBlank = /^(?:\s|\/\/|\/\*)/.test(text)
    if (!isBlank) tokens.push({ text, isInBraces: brackets.at(-1) === "{", isAfterSpace })
    isAfterSpace = isBlank
    if (/^[)\]}]/.test(text)) brackets.pop()
    if (/^[([{]$/.test(text) || (isTemplate && text.endsWith("${"))) brackets.push(isTemplate ? "${" : text)
  }
  return tokens
}

const shortKeywords: ReadonlySet<string> = new Set(["if", "in", "of", "do"])

/**
 * Returns the part of a variable's name that stays the same in every build. Rollup numbers names
 * that collide, as in `fee$1`, and minifiers choose short names anew. The `fee2` of esbuild stays,
 * because a person may have written it.
 */
const stemOf = (text: string, isMinified: boolean): string =>
  isMinified && text.length <= 2 && !shortKeywords.has(text) ? "" : text.replace(/(?<=\w)\$\d+$/, "")

/** Removes spaces, comments, optional punctuation, the kind of quotes and generated names. */
export const normalized = (source: string): string => {
  const tokens = tokensOf(source)
  const isMinified = !tokens.some(({ isAfterSpace, text }) => isAfterSpace && /^[{=]/.test(text))
  const variables: Array<string> = []
  const variable = (text: string): string => {
    if (!variables.includes(text)) variables.push(text)
    return `${stemOf(text, isMinified)}#${variables.indexOf(text)}`
  }
  return tokens.flatMap(({ isInBraces, text }, i) => {
    const before = tokens[i - 1]?.text ?? ""
    const after = tokens[i + 1]?.text ?? ""
    if (text === ";" || (text === "," && /^[)\]}]$/.test(after))) return []
    if (/^["']/.test(text)) return [`"${text.slice(1, -1)}"`]
    if (!name.test(text)) return [/^\.?\d/.test(text) ? text.replaceAll("_", "") : text]
    if (after === "=>") return ["(", variable(text), ")"]
    const isField = isInBraces && (before === "{" || before === ",")
    if (isField && after === ":") return [text]
    // Spell out `{ cents }`, because a bundler that renames the variable must do so.
    return isField && (after === "," || after === "}") ? [text, ":", variable(text)] : [variable(text)]
  }).join(" ")
}

const markOf = (handler: unknown): string =>
  process.getBuiltinModule("node:crypto").hash("sha256", normalized(String(handler)), "hex").slice(0, 8)

const item = /^(.+) ([\da-f]{8}) = ([\da-f]{8})$/

/**
 * Returns true if the code that has called `callee` lacks strict mode. V8 tells the function of a
 * stack frame only then.
 */
const isCallerSloppy = (callee: (...given: Array<never>) => unknown): boolean => {
  const { prepareStackTrace, stackTraceLimit } = Error
  const holder: { stack?: unknown } = {}
  // `Reflect.set` doesn't throw if Node has frozen `Error` (--frozen-intrinsics).
  Reflect.set(Error, "prepareStackTrace", (_: Error, [site]: Array<NodeJS.CallSite>) => site?.getFunction())
  Reflect.set(Error, "stackTraceLimit", 1)
  Error.captureStackTrace?.(holder, callee)
  const isSloppy = typeof holder.stack === "function"
  Reflect.set(Error, "prepareStackTrace", prepareStackTrace)
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit)
  return isSloppy
}

/**
 * Describes the handlers of commands that a program has passed to `callee`.
 *
 * An item of `same`, such as "Pay 1a2b3c4d = 5e6f7a8b", lets the handler with the first mark count
 * as the recorded one. The next edit changes that mark, so an item permits one edit.
 */
export const textOf = (
  handlers: Readonly<Record<string, unknown>>,
  same: unknown = [],
  callee?: (...given: Array<never>) => unknown
): HandlerText => {
  const items = (Array.isArray(same) ? same : [undefined]).map((text) => {
    const [, tag, own, recorded] = item.exec(String(text)) ?? []
    if (recorded !== undefined) return { tag, own, recorded }
    throw new TypeError(
      "sameHandlers needs the list that a refused start prints, such as [\"Pay 1a2b3c4d = 5e6f7a8b\"]"
    )
  })
  const marksOf = ([tag, handler]: readonly [string, unknown]) => {
    const own = markOf(handler)
    const same = items.flatMap((one) => one.tag === tag && one.own === own ? [one.recorded] : [])
    return [tag, { own, same }] as const
  }
  let marks: OwnMarks | undefined
  return {
    // Only servers need the marks, and browsers can't compute them.
    marks: () => marks ??= new Map(Object.entries(handlers).map(marksOf)),
    isSloppy: callee !== undefined && isCallerSloppy(callee)
  }
}
