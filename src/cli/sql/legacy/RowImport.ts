/**
 * Imports a SQLite file row by row, for a cluster of feature level 4, which accepts no upload of a
 * whole file. The import takes many commands and can stop halfway, so it first checks everything
 * that the cluster could refuse.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Access from "../../../features/sql/client/Access.ts"
import * as Writes from "../../../features/sql/client/Writes.ts"
import * as Database from "../../../features/sql/Database.ts"
import { nameTaken } from "../../../features/sql/engine/FileSchema.ts"
import { encodeWork, type Statement } from "../../../features/sql/model/Messages.ts"
import { quoted } from "../../../features/sql/model/SqlText.ts"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import { counted } from "../../../services/text/Wording.ts"
import { propertiesOf } from "../../../support/Properties.ts"
import type * as Client from "../../Client.ts"
import { CommandFailed } from "../../ExitCodes.ts"
import * as StandardError from "../../text/StandardError.ts"
import { reading, refusal } from "../ImportErrors.ts"
import * as ResultFormats from "../ResultFormats.ts"
import { type Definition, plain, SourceFile } from "./SourceFile.ts"

/** Opens and checks a file, which stays open until the scope closes. */
export const open = Effect.fnUntraced(function*(file: string, path: string, extensions: ReadonlyArray<string>) {
  const source = yield* Effect.acquireRelease(
    reading(file, () => new SourceFile(path, extensions)),
    (opened) => Effect.sync(() => opened.close())
  )
  const problem = yield* reading(file, () => source.problem())
  return problem === undefined ? source : yield* refusal(file, problem)
})

const create = ({ sql }: Definition): Statement => plain(sql)

/**
 * Options for a write that skips the check of foreign keys. A row may refer to a row that is
 * imported later, so only the last step of the import checks them.
 */
const unchecked = { isMigration: true, isUnchecked: true } as const

const progressMs = 5000

export class RowImport {
  readonly #file: string
  readonly #source: SourceFile
  readonly #database: Database.Database
  readonly #access: Access.Access
  readonly #write: Writes.Write
  #rows = 0
  /** Names the current step for messages. It is `undefined` while the database is unchanged. */
  #step: string | undefined

  constructor(client: Access.Client, name: string, file: string, source: SourceFile) {
    this.#file = file
    this.#source = source
    this.#database = Database.make(client, name)
    this.#access = Access.make(client, name)
    this.#write = Writes.make(this.#access)
  }

  /** Makes the leader run statements and roll them back, to see whether they would succeed. */
  #try(statements: ReadonlyArray<Statement>) {
    return Effect.flatMap(
      this.#access.circumstances,
      (given) =>
        this.#access.run(
          { work: encodeWork({ ...given, ...unchecked, statements }), skip: 0, holdMs: 0, isLong: true },
          "shared"
        )
    )
  }

  /** Returns the statements that drop the database's objects whose names the file also uses. */
  readonly #drops = Effect.fnUntraced(function*(this: RowImport, mayOverwrite: boolean) {
    const names = new Set(
      [...this.#source.ofType("table"), ...this.#source.ofType("view")].map(({ name }) => name.toLowerCase())
    )
    const present = yield* this.#database.all<Definition>(
      "select type, name from sqlite_schema where type in ('table', 'view') order by rowid desc"
    )
    const taken = present.filter(({ name }) => names.has(name.toLowerCase()))
    const first = taken.at(-1)
    if (first === undefined || mayOverwrite) {
      return taken.map(({ name, type }) => plain(`drop ${type} if exists ${quoted(name)}`))
    }
    return yield* refusal(this.#file, nameTaken(first))
  })

  /**
   * Makes the leader create the whole schema and roll it back. Fails if the leader refuses a
   * definition.
   */
  readonly #checkSchema = Effect.fnUntraced(function*(this: RowImport, drops: ReadonlyArray<Statement>) {
    const definitions = (["table", "index", "view", "trigger"] as const).flatMap((type) => this.#source.ofType(type))
    const statements = [...drops, ...definitions.map(create)]
    const tried = yield* this.#try(statements)
    const outcome = tried._tag === "Failed" ? tried : tried._tag === "Open" ? tried.failure : undefined
    if (outcome === undefined) return
    const failed = definitions[outcome.position - drops.length]
    return yield* refusal(
      this.#file,
      `${failed === undefined ? "" : `${failed.type} ${failed.name}: `}${outcome.message}`
    )
  })

  /**
   * Checks that the largest rows fit into a command. Only the leader knows the size limit, so this
   * sends the leader a trial insert of a table's largest row, which is rolled back. Tables with
   * only small rows are skipped.
   */
  readonly #checkSizes = Effect.fnUntraced(function*(this: RowImport) {
    let acceptedBytes = 0
    for (const table of this.#source.ofType("table")) {
      const [largest] = yield* reading(this.#file, () => [...this.#source.inserts(table, true)])
      if (largest === undefined || largest[2] <= acceptedBytes) continue
      // Only the error `TooLarge` matters here. The insert itself may fail because its table
      // doesn't exist yet, but such a failure is part of the result, which is ignored.
      const proposed = this.#try([largest[0]])
      yield* Effect.catchTag(proposed, "TooLarge", ({ limitBytes, sizeBytes }) =>
        refusal(
          this.#file,
          `a row of ${table.name} needs ${sizeBytes} bytes, and the servers accept ${limitBytes}; raise their --value-bytes-max`
        ))
      acceptedBytes = largest[2]
    }
  })

  /**
   * Copies the rows of a table. Reads the next rows from the file while the servers apply the
   * previous ones.
   */
  readonly #copy = Effect.fnUntraced(function*(this: RowImport, table: Definition) {
    this.#step = `the rows of ${table.name}`
    const inserts = this.#source.inserts(table)
    const read = reading(this.#file, () => inserts.next())
    for (let next = yield* read; next.done !== true;) {
      const [statement, rows] = next.value
      const inserted = Effect.map(this.#write([statement], unchecked), () => this.#rows += rows)
      next = (yield* Effect.all([inserted, Effect.delay(read, 1)], { concurrency: 2 }))[1]
    }
  })

  readonly #change = Effect.fnUntraced(function*(this: RowImport, drops: ReadonlyArray<Statement>) {
    const source = this.#source
    const tables = source.ofType("table")
    this.#step = "the tables"
    // Create the views with the tables, because a full-text table can have a view as its content.
    yield* Effect.tapError(
      this.#write([...drops, ...[...tables, ...source.ofType("view")].map(create)], unchecked),
      (error) =>
        Effect.sync(() => void (this.#step = propertiesOf(error).outcome === "not-applied" ? undefined : this.#step))
    )
    for (const table of tables) yield* this.#copy(table)
    for (const one of [...tables, ...source.ofType("index")]) {
      this.#step = `the index ${one.name}`
      const statements = one.type === "index" ? [create(one)] : yield* reading(this.#file, () => source.fullText(one))
      if (statements.length > 0) yield* this.#write(statements, unchecked)
    }
    this.#step = "the triggers and the check of foreign keys"
    const last = [...yield* reading(this.#file, () => source.counters()), ...source.ofType("trigger").map(create)]
    yield* this.#write([...last, plain("select 1")], { isMigration: true })
  })

  #state(): string {
    return ResultFormats.visible(
      `The import has stopped at ${this.#step}, after ${
        counted(this.#rows, "row")
      }. The database keeps the tables so far, ` +
        "which may lack rows, indexes and triggers. Run the command again with --overwrite, or drop them"
    )
  }

  #failed(error: Client.Refusal): CommandFailed {
    const { exitCode, message, tag = "Failed" } = ResultFormats.toFailed(error)
    return this.#step === undefined
      ? ResultFormats.toFailed(error)
      : new CommandFailed({ exitCode, tag, message: `${withoutOutcome(message)}. ${this.#state()}` })
  }

  run(mayOverwrite: boolean) {
    const progress = Effect.suspend(() =>
      this.#step === undefined || !process.stderr.isTTY
        ? Effect.void
        : Console.error(ResultFormats.visible(`${counted(this.#rows, "row")} so far; now at ${this.#step}`))
    )
    return Effect.gen({ self: this }, function*() {
      const drops = yield* this.#drops(mayOverwrite)
      yield* this.#checkSchema(drops)
      yield* this.#checkSizes()
      yield* Effect.forkScoped(Effect.forever(Effect.delay(progress, progressMs)))
      yield* this.#change(drops)
      return { tables: this.#source.ofType("table").length, rows: this.#rows }
    }).pipe(
      Effect.scoped,
      Effect.mapError((error) => this.#failed(error)),
      Effect.onInterrupt(() => this.#step === undefined ? Effect.void : StandardError.warn(this.#state()))
    )
  }
}
