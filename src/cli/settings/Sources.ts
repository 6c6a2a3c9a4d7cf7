/**
 * Looks up settings: first on the command line, then in the environment, then in the file of
 * `--config`. Defaults come last. The origin of each value is kept for the log, for errors and for
 * `--print-config`.
 *
 * Names follow the flags: `--data-dir` is the variable `TITAN_DATA_DIR`, and `data-dir` in a file.
 * A flag that may be repeated has a plural name in both: `--peer` is `TITAN_PEERS`, whose items are
 * separated by commas, and the list `peers` in a file.
 */
import * as CliError from "effect/cli/CliError"
import * as Flag from "effect/cli/Flag"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as PemText from "../../layers/wire/PemText.ts"
import { unixLines } from "../../server/settings/ValidValues.ts"
import { isFromTitan, isOfKubernetes, variableName } from "../../server/settings/VariableName.ts"
import { nearest } from "../../support/KnownOptions.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as Setting from "./Setting.ts"
import type * as SettingsFile from "./SettingsFile.ts"

/** A setting with its value and the origin of the value. */
export interface Found {
  readonly setting: Setting.Setting
  /** `undefined` if no source has a value and there is no default. */
  readonly value: unknown
  readonly source: "flag" | "variable" | "file" | "default"
  /** The origin as users know it: `--id`, `TITAN_ID`, `/etc/titan.toml`, `default`. */
  readonly from: string
}

/** The sources of settings for one run of `titan`, and what has been read from them. */
export interface Opened {
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly file: SettingsFile.SettingsFile | undefined
  /** Values that replace the usual defaults for this command, keyed by the setting's name. */
  readonly defaults: Readonly<Record<string, unknown>>
  /**
   * The settings of the command that have been looked up so far. Parsing a flag adds its setting.
   */
  readonly found: Map<string, Found>
  /**
   * Warnings about variables that look like settings but aren't. Each is removed once it is
   * reported.
   */
  readonly unread: Array<string>
  /** The words after `--`: a command that Titan runs. `undefined` without `--`. */
  readonly command: ReadonlyArray<string> | undefined
}

export class Sources extends Context.Reference<Opened>("titan/cli/Sources", {
  defaultValue: () => ({
    environment: process.env,
    file: undefined,
    defaults: {},
    found: new Map(),
    unread: [],
    command: undefined
  })
}) {}

/** Returns the words before `--`. The others belong to a command that Titan runs. */
export const ownArguments = (args: ReadonlyArray<string>): ReadonlyArray<string> =>
  args.includes("--") ? args.slice(0, args.indexOf("--")) : args

const configVariable = variableName("config")

/**
 * Returns the path of the settings file. It searches the raw arguments, because the parser needs
 * the file's values as fallbacks while it reads the flags.
 */
const findFile = (args: ReadonlyArray<string>, environment: Opened["environment"]): string | undefined => {
  for (const [i, arg] of ownArguments(args).entries()) {
    if (arg === "--config") return args[i + 1]
    if (arg.startsWith("--config=")) return arg.slice("--config=".length)
  }
  return environment[configVariable]
}

/** Returns whether the command has a settings file. */
export const hasFile = (args: ReadonlyArray<string>, environment: Opened["environment"]): boolean =>
  findFile(args, environment) !== undefined

/**
 * Returns a warning for each variable that looks like a setting but belongs to no loaded command.
 */
export const unknownVariables = (environment: Opened["environment"]): Array<string> => {
  const known = Setting.all().map(({ variable }) => variable)
  return Object.entries(environment).flatMap(([name, value = ""]) => {
    if (!name.startsWith("TITAN_") || known.includes(name) || isOfKubernetes(name, value) || isFromTitan(name)) {
      return []
    }
    const near = nearest(name.slice("TITAN_".length), known.map((one) => one.slice("TITAN_".length)))
    return [`${name} has no effect${near === undefined ? "" : `; did you mean TITAN_${near}?`}`]
  })
}

/**
 * Returns the sources of settings for a command line, and reads its settings file if it has one.
 */
export const open = Effect.fnUntraced(function*(
  args: ReadonlyArray<string>,
  environment: Opened["environment"]
): Effect.fn.Return<Opened, CommandFailed> {
  const path = findFile(args, environment)
  if (path === "") return yield* usageError(`${configVariable} is empty: give it the path of a file, or unset it`)
  // Loaded only when needed, because the parsers are large.
  const file = path === undefined
    ? undefined
    : yield* Effect.flatMap(Effect.promise(() => import("./SettingsFile.ts")), ({ read }) => read(path))
  const command = args.includes("--") ? args.slice(args.indexOf("--") + 1) : undefined
  return { environment, file, defaults: {}, found: new Map(), unread: unknownVariables(environment), command }
})

/** Returns whether the environment or the file has the setting. */
export const isSaid = ({ environment, file }: Opened, name: string): boolean => {
  const { key, variable } = Setting.named(name) ?? { key: name, variable: variableName(name) }
  return environment[variable] !== undefined ||
    (file !== undefined && key !== undefined && Object.hasOwn(file.settings, key))
}

const invalid = (setting: Setting.Setting, value: string): CliError.InvalidValue =>
  new CliError.InvalidValue({ option: setting.name, value, expected: Setting.expected(setting), kind: "flag" })

const keep = (found: Found) => Effect.map(Sources, (sources) => void sources.found.set(found.setting.name, found))

/**
 * Parses the text of a flag or a variable. It records the origin even of an invalid value, so that
 * the error can say where that value comes from.
 */
const ofText = Effect.fnUntraced(function*<A>(
  type: Setting.Type<A>,
  text: string,
  found: Omit<Found, "value">
) {
  const value = type.ofText(text)
  yield* keep({ ...found, value: value ?? text })
  return value === undefined ? yield* invalid(found.setting, text) : value
})

/**
 * Reads the setting from the environment, the file or the defaults. Fails if they don't have it.
 */
const elsewhere = Effect.fnUntraced(function*<A>(setting: Setting.Setting, type: Setting.Type<A>) {
  const { defaults, environment, file } = yield* Sources
  const text = environment[setting.variable]
  if (text !== undefined) {
    const value = yield* ofText(type, text, { setting, source: "variable", from: setting.variable })
    if (typeof value !== "string" || !value.endsWith("\r")) return value
    // The variable may hold a private key instead of a path, and the error must not print that.
    const shown = PemText.isPath(text) ? text : "PEM text"
    return yield* new CliError.InvalidValue({ option: setting.name, value: shown, expected: unixLines, kind: "flag" })
  }
  const inFile = file !== undefined && setting.key !== undefined && Object.hasOwn(file.settings, setting.key)
  const value = type.ofFile(inFile ? file.settings[setting.key] : defaults[setting.name])
  yield* keep(
    inFile
      ? { setting, value, source: "file", from: file.path }
      : { setting, value: value ?? setting.default, source: "default", from: "default" }
  )
  return value === undefined ? yield* new CliError.MissingOption({ option: setting.name }) : value
})

export interface About {
  readonly meaning: string
  /** The default value to show to users. If it isn't a fixed value, `otherwise` describes it. */
  readonly default?: string | number | boolean
  readonly otherwise?: string
  /** The name in files if it differs from the flag; `null` if files can't have the setting. */
  readonly key?: string | null
}

const declare = (name: string, type: Setting.Type<unknown>, about: About, hasFlag = true): Setting.Setting => {
  const key = about.key === undefined ? name : about.key ?? undefined
  return Setting.declare({
    name,
    key,
    variable: variableName(key ?? name),
    hasFlag,
    type,
    default: about.default,
    otherwise: about.otherwise,
    meaning: about.meaning
  })
}

/**
 * Declares a setting, and returns a flag that falls back to the environment and the file. If no
 * source has a value, the flag is missing, so callers add `Flag.optional` or `Flag.withDefault`.
 * The default in `about` is only shown to users, and must match what the caller adds.
 */
const makeFlag = <A>(name: string, type: Setting.Type<A>, about: About): Flag.Flag<A> => {
  const setting = declare(name, type, about)
  const given: Flag.Flag<string | boolean> = type.kind === "switch" ? Flag.Boolean(name) : Flag.String(name)
  return given.pipe(
    Flag.mapEffect((value) => ofText(type, String(value), { setting, source: "flag", from: `--${name}` })),
    Flag.withDefault(elsewhere(setting, type)),
    Flag.withDescription(Setting.describe(setting))
  )
}

export const text = (name: string, about: About): Flag.Flag<string> => makeFlag(name, Setting.text, about)

/** The path of a file. */
export const file = (name: string, about: About): Flag.Flag<string> =>
  makeFlag(name, Setting.file, about).pipe(Flag.withMetavar("file"))

/** The path of a directory. */
export const directory = (name: string, about: About): Flag.Flag<string> =>
  makeFlag(name, Setting.directory, about).pipe(Flag.withMetavar("directory"))

/** A whole number. */
export const int = (name: string, about: About): Flag.Flag<number> =>
  makeFlag(name, Setting.number, about).pipe(Flag.withMetavar("integer"))

/** A number of bytes, with or without a unit. */
export const size = (name: string, about: About): Flag.Flag<number> =>
  makeFlag(name, Setting.size, about).pipe(Flag.withMetavar("size"))

/** On or off: `--name` and `--no-name`, and `true` or `false` in the other sources. */
export const boolean = (name: string, about: About): Flag.Flag<boolean> => makeFlag(name, Setting.onOff, about)

/** One of a few words. The first is the default. */
export const word = <const W extends readonly [string, ...ReadonlyArray<string>]>(
  name: string,
  words: W,
  about: About
): Flag.Flag<W[number]> =>
  makeFlag<W[number]>(name, Setting.oneOf<W[number]>(words), { default: words[0], ...about }).pipe(
    Flag.withMetavar(words.join("|")),
    Flag.withDefault(words[0])
  )

/**
 * A flag that may be repeated. The environment and the file use the name `plural`. The list is
 * empty if no source has a value.
 */
export const list = (flag: string, plural: string, about: About): Flag.Flag<ReadonlyArray<string>> => {
  const setting = declare(flag, Setting.list, { ...about, key: plural })
  const none: ReadonlyArray<string> = []
  return Flag.String(flag).pipe(
    Flag.atLeast(0),
    Flag.mapEffect((given) =>
      given.length === 0
        ? Effect.catchTag(elsewhere(setting, Setting.list), "MissingOption", () => Effect.succeed(none))
        : Effect.as(keep({ setting, value: given, source: "flag", from: `--${flag}` }), given)
    ),
    Flag.withDescription(Setting.describe(setting))
  )
}

/**
 * Reads a secret. Only the environment may have one, because other users can see command lines, and
 * files get copied.
 */
export const secret = (name: string, meaning: string): Effect.Effect<Redacted.Redacted | undefined> => {
  const { variable } = declare(name, Setting.secret, { meaning, key: null }, false)
  return Effect.map(Sources, ({ environment }) => {
    const value = environment[variable]
    return value === undefined ? undefined : Redacted.make(value)
  })
}
