/**
 * Reads the settings of a server from `Config`, by default from the environment variables that
 * `titan serve` reads.
 */
import * as Config from "effect/Config"
import { SourceError } from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as ByteSize from "../support/ByteSize.ts"
import * as Options from "./Options.ts"
import * as MisspeltVariables from "./settings/MisspeltVariables.ts"
import { describe, type Key, keys, type Values } from "./settings/ServerSettings.ts"
import * as SettingNames from "./settings/SettingNames.ts"
import * as ValidValues from "./settings/ValidValues.ts"
import { variableName } from "./settings/VariableName.ts"

const optional = <A>(config: Config.Config<A>): Config.Config<A | undefined> =>
  Config.map(Config.option(config), Option.getOrUndefined)

const split = (given: string): ReadonlyArray<string> =>
  given.split(",").map((item) => item.trim()).filter((item) => item !== "")

const Text = Schema.NonEmptyString.check(
  Schema.makeFilter((text) => text.endsWith("\r") ? ValidValues.unixLines : undefined)
)

const parseSize = (text: string): number | undefined => ByteSize.parseSetting(text.trim())

const Size = Schema.String.check(Schema.makeFilter((text) => parseSize(text) !== undefined))

const makeConfig = (key: Key): Config.Config<unknown> => {
  const variable = SettingNames.variable(key)
  const { type } = describe(key)
  if (type === "number") return Config.Int(variable)
  if (type === "size") {
    return Config.orElse(Config.map(Config.schema(Size, variable), parseSize), () => Config.Int(variable))
  }
  if (type === "switch") return Config.Boolean(variable)
  if (type === "list") return Config.map(Config.NonEmptyString(variable), split)
  return typeof type === "string" ? Config.schema(Text, variable) : Config.Literals(type, variable)
}

/** Returns an error whose message is only this text, without the names of its causes. */
const configError = (message: string): Config.ConfigError =>
  Object.defineProperty(new Config.ConfigError(new SourceError({ message })), "message", { value: message })

/** Fails for an invalid text value. The message omits the value, which may be a private key. */
const invalidText = (variable: string) =>
  Effect.fail(configError(`Invalid value for ${variable}. Expected: ${ValidValues.unixLines}`))

/** Fails with the reason why the value of a setting is invalid. */
const invalid = (key: Key) => {
  const variable = SettingNames.variable(key)
  const { flag, type } = describe(key)
  const refuse = (expected: string) =>
    Effect.flatMap(
      Config.String(variable),
      (text) =>
        Effect.fail(configError(`Invalid value for ${variable}: ${JSON.stringify(text)}. Expected: ${expected}`))
    )
  if (type === "number") return refuse(ValidValues.wholeNumberOf(flag))
  if (type === "size") return refuse(ByteSize.expected)
  if (type === "switch") return refuse(ValidValues.trueOrFalse)
  return typeof type === "string" ? invalidText(variable) : refuse(ValidValues.oneOf(type))
}

/**
 * Reads an optional value. If the value doesn't match its schema, fails with the error of `refuse`
 * instead of the schema's.
 */
const readOptional = <A>(config: Config.Config<A>, refuse: () => Effect.Effect<never, Config.ConfigError>) =>
  Effect.catch(optional(config), (error) => error.cause._tag === "SchemaError" ? refuse() : Effect.fail(error))

const variables = Effect.map(
  Effect.forEach(
    keys,
    (key) => Effect.map(readOptional(makeConfig(key), () => invalid(key)), (value) => [key, value] as const)
  ),
  (entries): Values => Object.fromEntries(entries)
)

const tokenFile = variableName("token-file")

const token = Effect.gen(function*() {
  const path = yield* readOptional(Config.schema(Text, tokenFile), () => invalidText(tokenFile))
  if (path === undefined) return yield* optional(Config.Redacted(variableName("token")))
  return yield* Options.readToken(tokenFile, path)
})

/**
 * Returns the settings, and a function that gives each setting's name for error messages. Options
 * in the program take precedence over `Config`.
 */
export const read = Effect.fnUntraced(function*(options: Options.Given) {
  const given = yield* Options.describe(options)
  const { raft, values } = given.description
  const name: SettingNames.Name = (setting) =>
    Object.hasOwn({ ...values, ...raft }, setting) ? given.name(setting) : SettingNames.variable(setting)
  const all = { ...yield* variables, ...values }
  const misspelt = MisspeltVariables.problem(process.env, { ...all, archive: given.description.archive ?? all.archive })
  if (misspelt !== undefined) return yield* Effect.fail(configError(misspelt))
  return {
    description: { ...given.description, values: all },
    token: given.token ?? (yield* token),
    name
  }
})
