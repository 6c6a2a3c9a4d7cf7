/**
 * The registry of settings. `Sources.ts` declares each setting once, with its flag. The name, type
 * and description are used by `--help`, the checks of files and variables, shell completions and
 * docs/reference/settings.md.
 */

import * as ValidValues from "../../server/settings/ValidValues.ts"
import * as ByteSize from "../../support/ByteSize.ts"

/** The type of a setting's value, and its parsers. They return `undefined` for an invalid value. */
export interface Type<A> {
  readonly kind: "text" | "number" | "size" | "switch" | "word" | "list" | "file" | "directory" | "secret"
  /** Describes valid values in error messages, such as "a whole number" after "expected". */
  readonly words: string
  /** The allowed words if `kind` is "word". */
  readonly choices?: ReadonlyArray<string>
  /** Parses the text of a flag or a variable. */
  readonly ofText: (text: string) => A | undefined
  /** Converts a value from a settings file, where numbers and booleans have types of their own. */
  readonly ofFile: (value: unknown) => A | undefined
}

const ofString = (value: unknown): string | undefined => typeof value === "string" ? value : undefined

const textual = (kind: Type<string>["kind"], words: string): Type<string> => ({
  kind,
  words,
  ofText: (text) => text === "" ? undefined : text,
  ofFile: (value) => value === "" ? undefined : ofString(value)
})

export const text = textual("text", "text that is not empty")
export const file = textual("file", "the path of a file")
export const directory = textual("directory", "the path of a directory")
export const secret = textual("secret", "text that is not empty")

/**
 * Removes surrounding spaces and quotes. Docker keeps the quotes of an environment file, and the
 * carriage returns of one that was saved on Windows.
 */
const unquoted = (text: string): string => text.trim().replace(/^(["'])(.*)\1$/, "$2")

/**
 * Returns a parser for values in a settings file that also accepts a quoted value, such as "5" for
 * a number, because generated files put quotes around everything.
 */
const orQuoted =
  <A>(ofText: (text: string) => A | undefined, ofFile: (value: unknown) => A | undefined) => (value: unknown) =>
    typeof value === "string" ? ofText(value) : ofFile(value)

const wholeNumber = (given: string): number | undefined =>
  /^-?\d{1,15}$/.test(unquoted(given)) ? Number(unquoted(given)) : undefined

const trueOrFalse = (given: string): boolean | undefined => {
  const word = unquoted(given).toLowerCase()
  return word === "true" ? true : word === "false" ? false : undefined
}

export const number: Type<number> = {
  kind: "number",
  words: ValidValues.wholeNumber,
  ofText: wholeNumber,
  ofFile: orQuoted(wholeNumber, (value) => Number.isSafeInteger(value) ? Number(value) : undefined)
}

const bytes = (given: string): number | undefined => wholeNumber(given) ?? ByteSize.parseSetting(unquoted(given))

export const size: Type<number> = {
  kind: "size",
  words: ByteSize.expected,
  ofText: bytes,
  ofFile: orQuoted(bytes, number.ofFile)
}

export const onOff: Type<boolean> = {
  kind: "switch",
  words: ValidValues.trueOrFalse,
  ofText: trueOrFalse,
  ofFile: orQuoted(trueOrFalse, (value) => typeof value === "boolean" ? value : undefined)
}

export const oneOf = <W extends string>(words: ReadonlyArray<W>): Type<W> => {
  const find = (given: unknown): W | undefined =>
    words.find((one) => typeof given === "string" && one === unquoted(given))
  return { kind: "word", words: ValidValues.oneOf(words), choices: words, ofText: find, ofFile: find }
}

export const list: Type<ReadonlyArray<string>> = {
  kind: "list",
  words: "a list of text",
  ofText: (given) => given.split(",").map((item) => item.trim()).filter((item) => item !== ""),
  ofFile: (value) =>
    Array.isArray(value) && value.every((item): item is string => typeof item === "string" && item !== "")
      ? value
      : undefined
}

export interface Setting {
  /** The name of the flag without its dashes. */
  readonly name: string
  /**
   * The name in files: the flag's name, or its plural if the flag may be repeated. `undefined` if
   * files can't contain the setting.
   */
  readonly key: string | undefined
  readonly variable: string
  /** False for secrets, because every process of the machine can read command lines. */
  readonly hasFlag: boolean
  readonly type: Type<unknown>
  /** The default value. If it isn't a fixed value, `otherwise` describes it. */
  readonly default: string | number | boolean | undefined
  readonly otherwise: string | undefined
  readonly meaning: string
}

const declared = new Map<string, Setting>()

/**
 * Declares a setting. Call it only while modules load, so that every command knows all settings.
 */
export const declare = (setting: Setting): Setting => {
  if (declared.has(setting.name)) throw new Error(`the setting ${setting.name} is declared twice`)
  declared.set(setting.name, setting)
  return setting
}

/** Returns all settings in the order of their declaration. */
export const all = (): ReadonlyArray<Setting> => [...declared.values()]

export const named = (name: string): Setting | undefined => declared.get(name)

export const inFiles = (key: string): Setting | undefined => all().find((setting) => setting.key === key)

/** Describes valid values for error messages, such as "a whole number of entries". */
export const expected = ({ name, type }: Setting): string =>
  type.kind === "number" ? ValidValues.wholeNumberOf(name) : type.words

/** Describes the default value. Switches have none to describe, because they are off. */
export const describeDefault = ({ default: value, otherwise, type }: Setting): string | undefined =>
  otherwise ?? (value === undefined || type.kind === "switch" ? undefined : String(value))

/** Returns the text for `--help`. */
export const describe = (setting: Setting): string => {
  const value = describeDefault(setting)
  const fallback = value === undefined ? "" : `; default ${value}`
  return `${setting.meaning}${fallback} (${setting.variable}${
    setting.type.kind === "list" ? ", separated by commas" : ""
  })`
}
