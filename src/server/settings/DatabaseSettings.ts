/**
 * Checks the settings of a server's SQL databases, from its flags, variables or options. Importing
 * this module doesn't load SQLite.
 */
import * as Effect from "effect/Effect"
import { isAbsolute, resolve } from "node:path"
import { nameProblem, statementBytes, statementMsLongest } from "../../features/sql/model/Limits.ts"
import { type DatabaseOptions, type Databases } from "../../features/sql/model/Options.ts"
import type { Described } from "../../features/sql/server/Databases.ts"
import { shown } from "../../layers/kv/Arguments.ts"
import { flags } from "../../layers/kv/client/StoreArguments.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import * as ByteSize from "../../support/ByteSize.ts"
import { messageOf, propertiesOf } from "../../support/Properties.ts"
import { invalid } from "../ServerError.ts"
import { complete, type Values } from "./ServerSettings.ts"
import { SettingNames } from "./SettingNames.ts"

const optionNames: KnownOptions.Names<DatabaseOptions> = {
  migrations: true,
  bytesMax: true,
  statementBytesMax: true,
  statementMsMax: true,
  transactionIdleMs: true,
  recordsChanges: true,
  functions: true,
  extensions: true
}

const isPlainObject = (value: unknown): value is object =>
  typeof value === "object" && value !== null && Symbol.iterator in value === false && "then" in value === false

const limitProblem = (name: string, value: unknown, max: number, min = 1): string | undefined =>
  value === undefined || (Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max)
    ? undefined
    : `${name}: expected a whole number from ${min} to ${max}, but it is ${shown(value)}`

const sizeProblem = (name: string, bytes: unknown, max: number, min?: number): string | undefined =>
  typeof bytes === "string"
    ? `${name}: expected ${ByteSize.expected}, but it is ${shown(bytes)}`
    : limitProblem(name, bytes, max, min)

const migrationsProblem = (given: unknown): string | undefined => {
  if (given === undefined || (typeof given === "string" && given !== "")) return undefined
  if (given instanceof URL) return given.protocol === "file:" ? undefined : "migrations: expected a URL with file:"
  if (!isPlainObject(given)) {
    return `migrations: expected the path of a directory, or an object with texts by name, but it is ${shown(given)}`
  }
  const [name, text] = Object.entries(given).find(([, one]) => typeof one !== "string") ?? []
  return name === undefined ? undefined : `migrations.${name}: expected SQL as text, but it is ${shown(text)}`
}

const functionProblem = (name: string, given: unknown): string | undefined => {
  if (!/^[a-z]\w{0,99}$/i.test(name)) {
    return `functions: ${
      JSON.stringify(name)
    } is no name of a function; use up to 100 of a-z A-Z 0-9 _, and begin with a letter`
  }
  if (typeof given === "function") return undefined
  const { call, deterministic = false, ...others } = propertiesOf(given)
  return typeof call === "function" && typeof deterministic === "boolean" && Object.keys(others).length === 0
    ? undefined
    : `functions.${name}: expected a function, or { deterministic: true, call } with a function as call`
}

/** Returns the reason why the options `functions` and `extensions` are invalid, if there is one. */
const additionsProblem = ({ extensions = [], functions = {} }: DatabaseOptions): string | undefined => {
  if (!Array.isArray(extensions) || !extensions.every((path) => typeof path === "string")) {
    return `extensions: expected a list of paths as strings, such as ["./vec0.so"], but it is ${shown(extensions)}`
  }
  return isPlainObject(functions)
    ? Object.entries(functions).map(([name, given]) => functionProblem(name, given)).find(Boolean)
    : `functions: expected an object with functions by name, but it is ${shown(functions)}`
}

const databaseProblem = (name: string, given: DatabaseOptions): string | undefined => {
  const wrongName = nameProblem(name)
  if (wrongName !== undefined) return `databases: ${wrongName}`
  if (!isPlainObject(given)) {
    return `databases.${name}: expected an object, such as {} or { migrations: "migrations" }, but it is ${
      shown(given)
    }`
  }
  const unknown = KnownOptions.problem(given, optionNames, `the database ${name}`)
  const problem = migrationsProblem(given.migrations)
    ?? sizeProblem("bytesMax", ByteSize.normalized(given.bytesMax), Number.MAX_SAFE_INTEGER)
    ?? sizeProblem(
      "statementBytesMax",
      ByteSize.normalized(given.statementBytesMax),
      statementBytes.max,
      statementBytes.min
    )
    ?? limitProblem("statementMsMax", Durations.normalized(given.statementMsMax), statementMsLongest)
    ?? limitProblem("transactionIdleMs", Durations.normalized(given.transactionIdleMs), statementMsLongest)
    ?? flags(given, ["recordsChanges"])
    ?? additionsProblem(given)
  return unknown ?? (problem && `databases.${name}.${problem}`)
}

/**
 * Returns true if the databases are given as a string or a list of strings, as in
 * `TITAN_DATABASES`, and not as an object with options.
 */
export const isList = (databases: unknown): boolean => [databases].flat().every((one) => typeof one === "string")

/** Returns the reason why the option `databases` of a program is invalid, if there is one. */
export const problem = (options: { readonly databases?: unknown; readonly database?: unknown }): string | undefined => {
  const { database, databases } = options
  // The option `database` exists too, because every flag has an option of the same name. But like
  // the flag `--database`, it takes only text.
  if (isPlainObject(database)) return "database: the option is called databases, as in databases: { shop: {} }"
  if (databases === undefined || isList(databases)) return undefined
  if (!isPlainObject(databases)) {
    return `databases must be an object with the options of each database, such as { shop: {} }, but is ${
      shown(databases)
    }`
  }
  return Object.entries(databases).map(([name, given]) => databaseProblem(name, given)).find(Boolean)
}

const split = (text: string): readonly [name: string, migrations: string | undefined] => {
  const at = text.indexOf("=")
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)]
}

/** Makes the directory in `NAME=DIR` absolute. */
export const withAbsolutePath = (text: string): string => {
  const [name, migrations] = split(text)
  return migrations === undefined || isAbsolute(migrations) ? text : `${name}=${resolve(migrations)}`
}

const fromList = Effect.fnUntraced(function*(texts: ReadonlyArray<string>) {
  const setting = (yield* SettingNames)("databases")
  const databases = new Map<string, DatabaseOptions>()
  for (const text of texts) {
    const [name, migrations] = split(text)
    const isMisshapen = migrations === "" || (migrations === undefined && name.includes("/"))
    const wrong = (isMisshapen ? "expected NAME or NAME=DIR, such as shop=migrations" : undefined)
      ?? nameProblem(name)
      ?? (databases.has(name) ? `${name} is given twice` : undefined)
    if (wrong !== undefined) return yield* invalid(`${setting} ${text}: ${wrong}`)
    databases.set(name, { migrations })
  }
  return Object.fromEntries(databases)
})

/** Returns true if a version, such as "24.16.0", is `major`.`minor` or later. */
const isFrom = (version: string, major: number, minor: number): boolean => {
  const [first = 0, second = 0] = version.split(".").map(Number)
  return first > major || (first === major && second >= minor)
}

/**
 * Returns the reason why a runtime can't run databases, if there is one. In earlier releases of
 * Node, `node:sqlite` lacks SQLite's limits or its authorizer callback, or stores other values for
 * the same statements.
 */
export const runtimeProblem = (versions: Readonly<Record<string, string | undefined>>): string | undefined => {
  const { node = "0", sqlite = "0" } = versions
  const other = ["Bun", "Deno", "Electron"].find((name) => versions[name.toLowerCase()] !== undefined)
  if (other === undefined && isFrom(node, 26, 1)) {
    return isFrom(sqlite, 3, 53) ? undefined : "this Node lacks SQLite 3.53 or later; install an official build of Node"
  }
  const runtime = other === undefined ? `Node ${node}` : `${other} ${versions[other.toLowerCase()]}`
  return `a server with databases needs Node 26.1 or later, but this is ${runtime}. `
    + "Run the servers on such a Node; clients of a database don't need it"
}

const processProblem = (): string | undefined => {
  if (process.getBuiltinModule("node:sea").isSea()) {
    return "not possible in a single executable application, because SQLite runs in further processes of Node"
  }
  return process.getBuiltinModule("node:sqlite") === undefined
    ? "this Node has no module node:sqlite; start it without --no-experimental-sqlite"
    : undefined
}

const isDirectory = (given: unknown): given is string | URL => typeof given === "string" || given instanceof URL

const readMigrations = Effect.fnUntraced(function*(given: DatabaseOptions["migrations"], setting: string) {
  if (given === undefined) return []
  const { read } = yield* Effect.promise(() => import("../../features/sql/server/migrations/MigrationFiles.ts"))
  return yield* Effect.try({
    try: () => read(given),
    catch: (error) => invalid(`${setting}: ${error instanceof Error ? error.message : String(error)}`)
  })
})

const loadAdditions = Effect.fnUntraced(function*(options: DatabaseOptions, setting: string) {
  if (options.functions === undefined && options.extensions === undefined) return {}
  const { make } = yield* Effect.promise(() => import("../../features/sql/server/UserFunctions.ts"))
  return yield* Effect.try({
    try: () => ({ additions: make(options) }),
    catch: (error) => invalid(`${setting}: ${messageOf(error)}`)
  })
})

/**
 * Returns the databases with their limits and migrations. The caller must already have validated
 * `given` with the function `problem`.
 */
export const check = Effect.fnUntraced(function*(
  values: Values,
  given?: Databases
): Effect.fn.Return<ReadonlyArray<Described>, SettingsError> {
  const { databaseBytesMax, databaseExtensions, databases = [], recordsChanges, statementMsMax, transactionIdleMs } =
    complete(values)
  const nameOf = yield* SettingNames
  const setting = nameOf("databases")
  const all = Object.entries(given ?? (yield* fromList(databases)))
  const wrong = all.length === 0 ? undefined : runtimeProblem(process.versions) ?? processProblem()
  if (wrong !== undefined) return yield* invalid(`${setting}: ${wrong}`)
  return yield* Effect.forEach(
    all,
    Effect.fnUntraced(function*([name, options]) {
      const migrations = yield* readMigrations(
        options.migrations,
        given === undefined ? `${setting} ${name}` : `databases.${name}.migrations`
      )
      const loaded = yield* loadAdditions(
        { ...options, extensions: options.extensions ?? databaseExtensions },
        options.extensions === undefined ? nameOf("databaseExtensions") : `databases.${name}.extensions`
      )
      return {
        name,
        migrations,
        ...loaded,
        ...(migrations.length === 0 && isDirectory(options.migrations) && { emptyDirectory: `${options.migrations}` }),
        bytesMax: ByteSize.ofOption("bytesMax", options.bytesMax) ?? databaseBytesMax,
        statementBytesMax: ByteSize.ofOption("statementBytesMax", options.statementBytesMax) ??
          complete(values).statementBytesMax,
        statementMsMax: Durations.normalized(options.statementMsMax) ?? statementMsMax,
        transactionIdleMs: Durations.normalized(options.transactionIdleMs) ?? transactionIdleMs,
        recordsChanges: options.recordsChanges ?? recordsChanges
      }
    })
  )
})
