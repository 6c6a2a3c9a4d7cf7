/** `titan sql NAME`: runs statements in a database, or imports or exports it. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { statSync } from "node:fs"
import { resolve } from "node:path"
import * as Database from "../../features/sql/Database.ts"
import { nameProblem } from "../../features/sql/model/Limits.ts"
import { orUndefined } from "../../features/sql/model/Messages.ts"
import * as SqlJson from "../../server/api/sql/SqlJson.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import * as JsonText from "../../services/text/JsonText.ts"
import { counted, shellWord } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as Moment from "../data/Moment.ts"
import { usageError } from "../ExitCodes.ts"
import * as Signals from "../Signals.ts"
import * as InputFile from "../text/InputFile.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as DumpText from "./DumpText.ts"
import * as Export from "./Export.ts"
import * as Repl from "./Repl.ts"
import * as Run from "./Run.ts"

const parameters = {
  name: Argument.String("NAME").pipe(Argument.withDescription("The name of the database")),
  sql: Argument.String("SQL").pipe(
    Argument.optional,
    Argument.withDescription("The statements; default: standard input, or a prompt on a terminal")
  ),
  texts: Argument.String("VALUE").pipe(
    Argument.variadic(),
    Argument.withDescription("A value for each ?, as text. Numeric columns convert it")
  ),
  values: PlainFlag.optionalText(
    "values",
    "The values as JSON, with their types: a list for ?, or an object for :name"
  ),
  file: PlainFlag.optionalText("file", "Read the statements from this file"),
  csv: PlainFlag.boolean("csv", "Print CSV with a heading. Null is an empty field, and a blob is hexadecimal"),
  import: PlainFlag.optionalText(
    "import",
    "Copy the tables, indexes, views and triggers of this SQLite file or dump into the database, all or nothing"
  ),
  extensions: Flag.String("database-extension").pipe(
    Flag.atLeast(0),
    Flag.withDescription(
      "With --import: PATH of a SQLite extension that a dump needs; may be repeated"
    )
  ),
  export: PlainFlag.optionalText(
    "export",
    "Save the database of one moment as this SQLite file, readable only by its owner"
  ),
  archive: PlainFlag.optionalText(
    "archive",
    "With --export: read the database from this archive, a directory or s3://BUCKET/PREFIX, instead of a cluster"
  ),
  ...Moment.flags,
  overwrite: PlainFlag.boolean(
    "overwrite",
    "With --export: replace the file. With --import: first drop the tables and views that the file has too"
  ),
  ...Client.reading,
  ...Client.flags
}

type Flags = Command.Command.Config.Infer<typeof parameters>

/**
 * Returns advice for common mistakes in the arguments, such as a statement or a file in place of
 * the database's name. Without this check, they would cause a misleading error later.
 */
const mixUp = ({ export: target, name, sql, texts }: Flags): string | undefined => {
  if (/\s/.test(name)) return `the name of the database comes first, as in titan sql shop "select 1"`
  if (/\.(?:db|sqlite3?)$/i.test(name)) {
    return `NAME is a database of the servers, not a file; to load the file, use titan sql NAME --import ${
      shellWord(name)
    }`
  }
  if (Option.exists(target, (file) => /\.(?:sql|csv|json)$/i.test(file))) {
    return "--export writes a SQLite file, not a text; name it like shop.db, or run a query with --csv or --json"
  }
  const text = Option.getOrElse(sql, () => "")
  if (/^\S+\.sql$/i.test(text)) return `to run the statements of a file, use --file ${shellWord(text)}`
  return /^[a-z]+$/i.test(text) && texts.length > 0
    ? `put the statement in quotes, as in titan sql ${name} "select 1"`
    : undefined
}

const usageProblem = (flags: Flags): string | undefined => {
  const given = Object.entries({
    SQL: flags.sql,
    "--file": flags.file,
    "--import": flags.import,
    "--export": flags.export
  })
    .flatMap(([name, value]) => Option.isSome(value) ? [name] : [])
  if (given.length > 1) return `${given.join(" and ")}: give only one of them`
  if (flags.csv && flags.json) return "--csv and --json: give only one of them"
  if (flags.texts.length > 0 && Option.isSome(flags.values)) return "VALUE and --values: give only one of them"
  const isCopy = Option.isSome(flags.import) || Option.isSome(flags.export)
  if (flags.overwrite && !isCopy) return "--overwrite: only with --import or --export"
  if (Option.isSome(flags.archive) && Option.isNone(flags.export)) {
    return "--archive: only with --export; export the database, and then query the file"
  }
  const moment = Moment.givenFlag(flags)
  if (moment !== undefined && Option.isNone(flags.archive)) {
    return `${moment}: only with --export and --archive, because a cluster has only its present rows`
  }
  if (flags.extensions.length > 0 && Option.isNone(flags.import)) {
    return "--database-extension: only with --import; statements use the extensions of the servers"
  }
  if (isCopy && (flags.csv || Option.isSome(flags.values) || flags.consistency !== "linearizable")) {
    return `--csv, --values and --consistency: not with ${given[0]}, which copies a whole SQLite file`
  }
  const problem = Client.argumentProblem(
    [...Option.toArray(flags.sql), ...Option.toArray(flags.values), ...flags.texts].join()
  )
  return problem === undefined ? mixUp(flags) ?? nameProblem(flags.name) : `an argument ${problem}; use --file`
}

const parseValues = ({ texts, values }: Flags): Result.Result<Database.Values | undefined, string> =>
  Option.isNone(values)
    ? Result.succeed(texts.length === 0 ? undefined : texts)
    : Result.flatMap(
      Result.mapError(JsonText.parse(values.value), (problem) => `values: ${problem}`),
      SqlJson.parseValues
    )

const readFile = Effect.fnUntraced(function*(file: string, input: DumpText.Input) {
  const bytes = typeof input === "string" ? yield* InputFile.read(file, "statements") : input
  const name = InputFile.describeFile(file)
  if (DumpText.isDatabase(bytes)) {
    return yield* usageError(`${name} is a SQLite database, not a text; use --import`)
  }
  return yield* Run.parse(yield* InputFile.decode(file, bytes), name)
})

const connected = <A, E, R>(flags: Flags, use: (client: RaftClient["Service"]) => Effect.Effect<A, E, R>) =>
  Client.withClient(flags, Effect.flatMap(RaftClient, use), flags.timeoutMs)

/** Loads the import code on demand, because only an import needs SQLite in this process. */
const loadImport = Effect.promise(() => import("./Import.ts"))

/**
 * Tries to import the script as a dump, that is, a script that only creates and fills its own
 * tables. Returns false if the caller must run it as ordinary statements instead.
 */
const runAsDump = Effect.fnUntraced(function*(flags: Flags, file: string, input: DumpText.Input, options: Run.Options) {
  const isPlain = options.values === undefined && flags.consistency === "linearizable"
  if (!isPlain || orUndefined(() => DumpText.beginsLikeDump(input)) !== true) return false
  if (process.getBuiltinModule("node:sqlite") === undefined) return false
  const { openDump, runDump } = yield* loadImport
  const dump = yield* openDump(InputFile.describeFile(file), input)
  if (dump === undefined || !(yield* connected(flags, (client) => runDump(client, flags.name, dump)))) return false
  if (options.format === "table") yield* Console.log(`ran ${counted(dump.statements, "statement")}`)
  return true
}, Effect.scoped)

const runFile = Effect.fnUntraced(function*(flags: Flags, file: string, options: Run.Options) {
  // A regular file is passed on by its path. Anything else is read into memory, because the text
  // may be needed twice and a pipe can be read only once.
  const isRegular = file !== "-" && orUndefined(() => statSync(file).isFile()) === true
  const input = isRegular ? file : yield* InputFile.read(file, "statements")
  if (yield* runAsDump(flags, file, input, options)) return
  const pieces = yield* readFile(file, input)
  yield* connected(flags, (client) => Run.run(client, flags.name, pieces, options))
})

const runStatements = Effect.fnUntraced(function*(flags: Flags, minIndex: { readonly minIndex?: number }) {
  const { consistency, file, name, sql } = flags
  const options: Run.Options = {
    format: flags.json ? "json" : flags.csv ? "csv" : "table",
    reading: { consistency, ...minIndex },
    values: yield* Effect.mapError(Effect.fromResult(parseValues(flags)), (problem) => usageError(`--${problem}`))
  }
  if (Option.isNone(sql) && Option.isNone(file) && options.values === undefined && process.stdin.isTTY) {
    const terminal = { input: process.stdin, output: process.stdout.isTTY ? process.stdout : process.stderr }
    return yield* connected(flags, (client) => Repl.run(Database.make(client, name), options, terminal))
  }
  if (Option.isNone(sql) || sql.value === "-") return yield* runFile(flags, Option.getOrElse(file, () => "-"), options)
  const pieces = yield* Run.parse(sql.value, "SQL")
  yield* connected(flags, (client) => Run.run(client, name, pieces, options))
})

const exportTo = Effect.fnUntraced(function*(flags: Flags, file: string) {
  const path = yield* Export.checkTarget(file, flags.overwrite)
  if (Option.isNone(flags.archive)) {
    return yield* connected(flags, (client) => Export.run(client, flags.name, path, flags.overwrite))
  }
  const moment = yield* Moment.parse(flags)
  const { run } = yield* Effect.promise(() => import("./ArchiveExport.ts"))
  return yield* run({ location: flags.archive.value, moment, name: flags.name, path, mayOverwrite: flags.overwrite })
})

const importFrom = Effect.fnUntraced(function*(flags: Flags, file: string) {
  const { open, run } = yield* loadImport
  const opened = yield* open({ file, extensions: flags.extensions.map((path) => resolve(path)) })
  return yield* connected(flags, (client) => run(client, flags.name, opened, flags.overwrite))
}, Effect.scoped)

export const command = Command.make("sql", parameters, (flags) =>
  Effect.gen(function*() {
    const problem = usageProblem(flags)
    if (problem !== undefined) return yield* usageError(problem)
    const minIndex = yield* Client.parseMinIndex(flags)
    const file = Option.getOrUndefined(Option.orElse(flags.import, () => flags.export))
    if (file === undefined) return yield* runStatements(flags, minIndex)
    yield* Signals.stopOnHangUps
    const { json, text } = Option.isSome(flags.import) ? yield* importFrom(flags, file) : yield* exportTo(flags, file)
    yield* Client.print(flags, json, text)
  })).pipe(
    Command.withDescription(
      "Run statements in a SQL database, or import or export a SQLite file. Several statements take effect together or not at all. " +
        "--json prints a line for each, as the HTTP API does. Exit code 3: the database has refused a statement or a file"
    ),
    Command.withExamples([
      { command: `titan sql shop "select * from orders where item = ?" tea`, description: "Print rows as a table" },
      { command: "titan sql shop --export shop.db", description: "Save a copy that sqlite3 can open" },
      {
        command: `titan sql shop --export before.db --archive s3://bucket/prefix --at "10 minutes ago"`,
        description: "Save the rows of an earlier moment, without a running cluster"
      }
    ])
  )
