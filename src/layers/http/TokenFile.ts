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

/** The rule for the names of tokens, in words. */
export const nameRule = "1 to 64 characters of A-Z a-z 0-9 . _ @ -"

/** Returns whether `text` is a valid name for a token. */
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

/**
 * Returns the problem of rights that leave open whether a token is meant to be limited. No edit
 * that deletes a right, or adds a narrower one, may leave a token with all data.
 */
export const ambiguityOf = (role: Role, rights: ReadonlyArray<Rights.Right>): string | undefined => {
  if (role === "admin") {
    return rights.length === 0 ? undefined : "a token with the role admin can't be limited; give it the role write"
  }
  if (rights.length === 0) {
    return `the token has no rights; append its rights, such as ${role}:shop/, or ${role}:* for all data, or delete the line to revoke the token`
  }
  return rights.length > 1 && Rights.coverEverything(rights, role)
    ? `${role}:* covers all data, so the other rights limit nothing; remove either ${role}:* or the others`
    : undefined
}

/** Parses a line. Problems quote nothing of the line, because it may contain a token by mistake. */
const parseLine = (line: string): Entry | Rights.Problem => {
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
  const rights = Rights.parseAll(more, role, parseRight)
  if ("problem" in rights) return rights
  const problem = ambiguityOf(role, rights)
  if (problem !== undefined) return { problem }
  const isLimited = role !== "admin" && !Rights.coverEverything(rights, role)
  return isLimited ? { name, role, hash: digits, rights } : { name, role, hash: digits }
}

/** Refuses a line that repeats the name or the token of an earlier one. */
const unique = (
  entry: Entry | Rights.Problem,
  names: ReadonlySet<string>,
  hashes: ReadonlySet<string>
): Entry | Rights.Problem => {
  if ("problem" in entry) return entry
  if (names.has(entry.name)) return { problem: "its name is there twice" }
  return hashes.has(entry.hash) ? { problem: "its token is there twice" } : entry
}

/**
 * Parses a version of the file. With `onInvalid`, an invalid line is reported there and left out,
 * instead of making the whole file invalid.
 */
export type Parse = (text: string, onInvalid?: (problem: string) => void) => ReadonlyArray<Entry> | Rights.Problem

/**
 * Returns a `parse` for successive versions of one file. It parses only the lines that are new.
 * Parsing the rights of 1,000 tokens takes longer than an election timeout, and would block all
 * servers at the same time, because they all read a changed file at once.
 */
export const makeParser = (): Parse => {
  let before = new Map<string, Entry>()
  return (text, onInvalid) => {
    const entries = new Map<string, Entry>()
    const names = new Set<string>()
    const hashes = new Set<string>()
    for (const [i, line] of text.split(/\r\n?|\n/).map((one) => one.trim()).entries()) {
      if (line === "" || line.startsWith("#")) continue
      const entry = unique(before.get(line) ?? parseLine(line), names, hashes)
      if ("problem" in entry) {
        const problem = `line ${i + 1}: ${entry.problem}`
        if (onInvalid === undefined) return { problem }
        onInvalid(problem)
        continue
      }
      names.add(entry.name)
      hashes.add(entry.hash)
      entries.set(line, entry)
    }
    before = entries
    return [...entries.values()]
  }
}
