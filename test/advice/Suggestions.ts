/**
 * Finds the `titan` commands in a text.
 *
 * A text either suggests a command, which must work as it stands, or only refers to one, as in
 * "a file from titan export" or `titan serve --join`. It suggests the command if it gives a value,
 * says "run", or is a line for a shell. `…` marks a command as incomplete.
 */
import * as Completions from "effect/cli/Completions"
import { loadAll } from "../../src/cli/Commands.ts"
import { titan } from "../../src/cli/Titan.ts"
import type { Text } from "./Texts.ts"

export const root = titan(await loadAll())

type Described = Completions.CommandDescriptor

const described: Described = Completions.fromCommand(root)

const flagsOf = ({ flags }: Described): ReadonlyArray<string> =>
  flags.flatMap(({ name, type }) => type._tag === "Boolean" ? [`--${name}`, `--no-${name}`] : [`--${name}`])

const allFlagsOf = (command: Described): ReadonlyArray<string> => [
  ...flagsOf(command),
  ...command.subcommands.flatMap(allFlagsOf)
]

const everywhere = ["--help", "--version", "--completions", ...flagsOf(described)]

/** The flags of all commands. */
export const flags: ReadonlySet<string> = new Set([...everywhere, ...allFlagsOf(described)])

export interface Mention {
  readonly file: string
  /** The names of the subcommands, such as "queue add". */
  readonly name: string
  /** The words after the name, without their quotes. */
  readonly words: ReadonlyArray<string>
  readonly isSuggested: boolean
  /** The subcommands and flags that don't exist. */
  readonly unknown: ReadonlyArray<string>
}

/** Words that follow "titan" where it means the program, the image or the user. */
const ofProse = new Set(["needs", "that", "titan"])

/** Splits like a shell, up to the next operator or comment. */
const split = (text: string): ReadonlyArray<string> => {
  const all = text.match(/(?:"[^"]*"|'[^']*'|\$\([^)]*\)|[^\s;])+|;/g) ?? []
  const end = all.findIndex((word) => /^(?:[|;#<>&]|2>|\[flags)/.test(word))
  return all.slice(0, end < 0 ? undefined : end)
}

/** Returns the words up to the end of the clause. */
const clause = (words: ReadonlyArray<string>): ReadonlyArray<string> => {
  const end = words.findIndex((word) => /[.,:)]$/.test(word))
  return end < 0 ? words : [...words.slice(0, end), words[end]?.replace(/[.,:)]+$/, "") ?? ""]
}

/** In a sentence, a command ends at the first plain word that is no value of a flag. */
const ownWords = (words: ReadonlyArray<string>, { flags }: Described): ReadonlyArray<string> => {
  const takesValue = (word = "") => flags.some(({ name, type }) => word === `--${name}` && type._tag !== "Boolean")
  const isValue = (i: number) => takesValue(words[i - 1]) && !/^(?:for|and|or|does)$/.test(words[i] ?? "")
  const end = words.findIndex((word, i) =>
    /^(?:\(|[A-Z]?[a-z']+$)/.test(word) && !isValue(i) && !(i === 0 && /^(?:"|--)/.test(words[1] ?? ""))
  )
  return words.slice(0, end < 0 ? undefined : end)
}

const mentionAt = ({ file, form, text }: Text, index: number): ReadonlyArray<Mention> => {
  const before = text.slice(0, index)
  // A command within `$(…)` or `sh -c '…'` ends with them.
  const after = text.slice(index + "titan".length).split(before.endsWith("$(") ? ")" : /\n/)[0] ?? ""
  const rest = [...form === "prose" ? clause(split(after)) : split(after)]
  const path: Array<Described> = [described]
  for (let next; (next = path.at(-1)?.subcommands.find(({ name }) => name === rest[0])); rest.shift()) path.push(next)
  const command = path.at(-1) ?? described
  const name = path.slice(1).map((one) => one.name).join(" ")
  if (name === "" && (ofProse.has(rest[0] ?? "") || !/^[a-z-]/.test(rest[0] ?? ""))) return []
  const words = form === "prose" && command.subcommands.length === 0 ? ownWords(rest, command) : rest
  const own = words.includes("--") ? words.slice(0, words.indexOf("--")) : words
  const known = own[0] === "…" && command.subcommands.length > 0
    ? flags
    : new Set([...everywhere, ...path.flatMap(flagsOf)])
  const isNoSubcommand = command.subcommands.length > 0 && /^[a-z]/.test(own[0] ?? "")
  const isToBeRun = form === "line" || (/\brun $/i.test(before) && rest[words.length] !== "again")
  return [{
    file,
    name,
    words: words.map((word) => word.replace(/^(["'])(.*)\1$/s, "$2")),
    isSuggested: !words.includes("…") && (isToBeRun || words.some((word) => !word.startsWith("--"))),
    unknown: own.filter((word, i) => word.startsWith("--") ? !known.has(word) : i === 0 && isNoSubcommand)
  }]
}

/** Other programs have `titan` as the value of a flag, such as the name of a user. */
const isValueOfFlag = (before: string): boolean => /(?:\s-[a-z]|--name|generic|using) $/.test(before)

export const mentionsIn = (text: Text): ReadonlyArray<Mention> =>
  Array.from(text.text.matchAll(/(?<=^|[\s('"]|bin\/)titan(?= )/g), ({ index }) => index)
    .filter((index) => !isValueOfFlag(text.text.slice(0, index)))
    .flatMap((index) => mentionAt(text, index))
