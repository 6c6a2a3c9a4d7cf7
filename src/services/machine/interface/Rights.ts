/**
 * Parses and checks the rights of a *limited token*: a client's token that may use only parts of
 * the data. Command lines and the tokens file spell a right like this:
 *
 * ```
 * right = [ROLE:] part
 * part  = *  |  [prefix:] PREFIX  |  KIND:NAME  |  KIND:BEGINNING*
 * ```
 *
 * `%` and two hexadecimal digits stand for a byte of UTF-8, as in a URL. The state machine decides
 * which requests a right permits (`NodeHooks.permit`).
 */
import { Forbidden, type Role, roles } from "../../errors/RaftErrors.ts"
import { databaseOf } from "../../status/MachineStatus.ts"

/** The kinds of data that a right can select by name, as in `queue:emails`. */
export const namedKinds = [
  "queue",
  "lock",
  "election",
  "semaphore",
  "barrier",
  "counter",
  "cron",
  "rate-limit",
  "cache",
  "breaker",
  "values",
  "cluster",
  "machine",
  "database"
] as const

export type NamedKind = (typeof namedKinds)[number]

/**
 * A part of the data of a cluster: the keys with a prefix, something with a name, or everything.
 *
 * @category models
 * @since 0.2.0
 */
export interface Part {
  readonly kind: NamedKind | "prefix" | "everything"
  readonly name: string
  /** True if the part includes all names that begin with `name`. */
  readonly isPrefix: boolean
}

/**
 * A role for a part of the data.
 *
 * @category models
 * @since 0.2.0
 */
export interface Right extends Part {
  readonly role: Role
}

/** The holder of a limited token. The leases and sessions that it creates belong to `name`. */
export interface Caller {
  readonly name: string
  readonly rights: ReadonlyArray<Right>
}

/**
 * The most rights that one token can have. The limit exists because some commands carry the rights
 * of their caller.
 */
const rightsMax = 64

/** The longest name or prefix of a part, in bytes. */
export const nameBytesMax = 256

/** An error in the text of a right. It never quotes the text, which may hold a token by mistake. */
export interface Problem {
  readonly problem: string
}

/** Returns true if `role` permits what `needed` permits. */
export const includes = (role: Role, needed: Role): boolean => roles.indexOf(role) >= roles.indexOf(needed)

const kinds = ["prefix", ...namedKinds] as const

/** Characters that need an escape, because they are more often a mistake than part of a name. */
const mistakes: ReadonlyArray<readonly [pattern: RegExp, problem: string]> = [
  [/^["'`‘’“”„]/u, "it begins with a quote; leave the quotes out, or write the character as in a URL, such as %22"],
  [/[\s,]/u, "it has a space or a comma; give each right by itself, or write %20 or %2C for the character"],
  [/[\p{C}\uFFFD]/u, "it has an invisible character or is not UTF-8; remove the character, or write it as in a URL"]
]

const escaped = new RegExp([...mistakes.map(([pattern]) => pattern.source), "[%#*]"].join("|"), "gu")

const escape = (character: string): string =>
  Array.from(new TextEncoder().encode(character), (byte) => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`)
    .join("")

const mistakeIn = (text: string): Problem | undefined => {
  const found = mistakes.find(([pattern]) => pattern.test(text))
  return found && { problem: found[1] }
}

const decodeName = (text: string): string | Problem => {
  if (text.includes("*")) return { problem: "a * stands only at the end of a name; write %2A for the character" }
  try {
    const name = decodeURIComponent(text)
    return new TextEncoder().encode(name).length <= nameBytesMax
      ? name
      : { problem: `a name or prefix has at most ${nameBytesMax} bytes` }
  } catch {
    return { problem: "a % begins a byte of UTF-8, as in a URL; write %25 for the character" }
  }
}

/** Parses a part without a role. */
export const parsePart = (text: string): Part | Problem => {
  if (text === "*") return { kind: "everything", name: "", isPrefix: true }
  const [, word = "prefix", rest = text] = /^([^:/]*):(.*)$/s.exec(text) ?? []
  const mistake = mistakeIn(text) ?? mistakeIn(rest)
  if (mistake !== undefined) return mistake
  const kind = kinds.find((one) => one === word)
  if (kind === undefined) {
    return {
      problem: `the word before the colon must be one of ${kinds.join(", ")}; write prefix:a:b for the keys a:b…`
    }
  }
  const hasStar = rest.endsWith("*")
  if (kind === "prefix" && hasStar) return { problem: "a prefix of keys needs no *; write %2A for the character" }
  const name = decodeName(hasStar ? rest.slice(0, -1) : rest)
  if (typeof name !== "string") return name
  if (name === "" && !hasStar) {
    return { problem: "the name or prefix is empty, perhaps because a variable is not set; * stands for everything" }
  }
  return { kind, name, isPrefix: hasStar || kind === "prefix" }
}

/**
 * Parses one right of a token. `highest` is the token's role. The right can't have a role above
 * `highest`, and gets `highest` if the text names no role.
 */
export const parse = (text: string, highest: Role): Right | Problem => {
  const role = roles.find((one) => text.startsWith(`${one}:`))
  if (role !== undefined && !includes(highest, role)) {
    return { problem: `a right can't have the role ${role}, because the token's role is ${highest}` }
  }
  const part = parsePart(role === undefined ? text : text.slice(role.length + 1))
  return "problem" in part ? part : { ...part, role: role ?? highest }
}

/** Parses all rights of a token with `parseOne`. A problem names the position of its right. */
export const parseAll = (
  texts: ReadonlyArray<string>,
  highest: Role,
  parseOne: typeof parse = parse
): ReadonlyArray<Right> | Problem => {
  if (texts.length > rightsMax) {
    return { problem: `a token has at most ${rightsMax} rights; use a common prefix, or a name that ends in *` }
  }
  const rights: Array<Right> = []
  for (const [i, text] of texts.entries()) {
    const right = parseOne(text, highest)
    if ("problem" in right) return { problem: `right ${i + 1}: ${right.problem}` }
    rights.push(right)
  }
  return rights
}

/** Formats a part as text that `parsePart` accepts. It escapes spaces and invisible characters. */
export const formatPart = ({ isPrefix, kind, name }: Part): string => {
  if (kind === "everything") return "*"
  const text = name.toWellFormed().replace(escaped, escape)
  if (kind === "prefix") return /^[^/]*:/.test(text) ? `prefix:${text}` : text
  return `${kind}:${text}${isPrefix ? "*" : ""}`
}

/** Formats a right as text that `parse` accepts. */
export const format = (right: Right): string => `${right.role}:${formatPart(right)}`

/** Returns true if the rights give the role `needed` for all data. */
export const coverEverything = (rights: ReadonlyArray<Right>, needed: Role): boolean =>
  rights.some(({ kind, role }) => kind === "everything" && includes(role, needed))

/** Returns true if the rights give the role `needed` for some part. */
export const coverSomething = (rights: ReadonlyArray<Right>, needed: Role): boolean =>
  rights.some(({ role }) => includes(role, needed))

/**
 * Returns the `Part` that stands for the state machine with this name. Its kind is `database` if
 * the machine holds a database, and otherwise `machine`.
 */
export const partOfMachine = (machine: string): Part & { readonly kind: NamedKind } => {
  const database = databaseOf(machine)
  return { kind: database === undefined ? "machine" : "database", name: database ?? machine, isPrefix: false }
}

/** Returns true if the rights give the role `needed` for the thing with this name. */
export const coverNamed = (rights: ReadonlyArray<Right>, needed: Role, kind: NamedKind, name: string): boolean =>
  coverEverything(rights, needed) || rights.some((right) =>
    right.kind === kind && includes(right.role, needed) &&
    (right.isPrefix ? name.startsWith(right.name) : name === right.name)
  )

/** Returns true if two parts of the same kind have a name or a key in common. */
export const overlap = (a: Part, b: Part): boolean =>
  a.kind === b.kind &&
  (a.name === b.name || (a.isPrefix && b.name.startsWith(a.name)) || (b.isPrefix && a.name.startsWith(b.name)))

/** Returns the refusal of a request that needs a role for all data. */
export const needsEverything = (needed: Role): Forbidden =>
  new Forbidden({ needed, part: `all data (${needed === "admin" ? "without --only" : `the right ${needed}:*`})` })
