/** Parses the tokens file, whose format `Tokens.ts` describes. */
import { type Role, roles } from "../../services/errors/RaftErrors.ts"
import * as Rights from "../../services/machine/interface/Rights.ts"

/**
 * A line of the token file.
 *
 * @category models
 * @since 0.1.0
 */
export interface Entry {
  readonly name: string
  readonly role: Role
  /** The hash of the token, in hexadecimal digits. */
  readonly hash: string
  /** Limits the token to these parts of the data. */
  readonly rights?: ReadonlyArray<Rights.Right>
}

/**
 * The rule for the names of tokens, in words.
 *
 * @category constants
 * @since 0.1.0
 */
export const nameRule = "1 to 64 characters of A-Z a-z 0-9 . _ @ -"

/**
 * Returns whether `text` is a valid name for a token.
 *
 * **Example** (Names)
 *
 * ```ts
 * import { Tokens } from "titan-raft"
 *
 * Tokens.isName("shop@eu-1") // => true
 * Tokens.isName("the shop") // => false
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isName = (text: string): boolean => /^[A-Za-z0-9._@-]{1,64}$/.test(text)

/** Returns true if `text` has the form of the tokens that `create` makes. */
export const looksLikeToken = (text: string): boolean => /^titan_[\w-]{43}$/.test(text.trim())

const isRole = (text: string): text is Role => roles.some((role) => role === text)

/**
 * Parses a right, such as `write:shop/`. In the file, a right must begin with its role. Otherwise
 * the words of a comment at the end of the line would be read as key prefixes that the token may
 * use.
 */
const parseRight: typeof Rights.parse = (text, highest) =>
  roles.some((role) => text.startsWith(`${role}:`))
    ? Rights.parse(text, highest)
    : { problem: "a right begins with its role, as in write:shop/; a comment needs a line of its own" }

/** Parses a line. Problems quote nothing of the line, because it may contain a token by mistake. */
const parseLine = (line: string): Entry | { readonly problem: string } => {
  const [name = "", role = "", hash = "", ...more] = line.split(/\s+/)
  if (!isName(name)) return { problem: `a name has ${nameRule}` }
  if (!isRole(role)) {
    const hint = looksLikeToken(line) ? "; this is a client's token, and servers need the line with its hash" : ""
    return { problem: `the role must be one of ${roles.join(", ")}${hint}` }
  }
  const digits = /^sha256:([0-9a-f]{64})$/.exec(hash)?.[1]
  if (digits === undefined) {
    return { problem: "expected NAME ROLE sha256:HEX, with the hash of a token as titan token new prints it" }
  }
  if (more.length === 0) return { name, role, hash: digits }
  const rights = Rights.parseAll(more, role, parseRight)
  return "problem" in rights ? rights : { name, role, hash: digits, rights }
}

/**
 * Returns a `parse` for successive versions of one file. It parses only the lines that are new.
 * Parsing the rights of 1,000 tokens takes longer than an election timeout, and would block all
 * servers at the same time, because they all read a changed file at once.
 */
export const makeParser = (): (text: string) => ReadonlyArray<Entry> | { readonly problem: string } => {
  let before = new Map<string, Entry>()
  return (text) => {
    const entries = new Map<string, Entry>()
    const names = new Set<string>()
    const hashes = new Set<string>()
    for (const [i, line] of text.split(/\r\n?|\n/).map((one) => one.trim()).entries()) {
      if (line === "" || line.startsWith("#")) continue
      const entry = before.get(line) ?? parseLine(line)
      if ("problem" in entry) return { problem: `line ${i + 1}: ${entry.problem}` }
      if (names.has(entry.name)) return { problem: `line ${i + 1}: its name is there twice` }
      if (hashes.has(entry.hash)) return { problem: `line ${i + 1}: its token is there twice` }
      names.add(entry.name)
      hashes.add(entry.hash)
      entries.set(line, entry)
    }
    before = entries
    return [...entries.values()]
  }
}
