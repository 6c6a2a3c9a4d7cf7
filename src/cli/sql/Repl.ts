/** The interactive prompt of `titan sql`, which runs statements as a person types them. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import { createInterface } from "node:readline"
import { beginDeferred } from "../../features/sql/client/Transactions.ts"
import type { Database, OpenTransaction } from "../../features/sql/Database.ts"
import { codeOf, keywordOf } from "../../features/sql/model/SqlText.ts"
import * as StatementSplitter from "../../features/sql/model/StatementSplitter.ts"
import * as Client from "../Client.ts"
import { usageError } from "../ExitCodes.ts"
import * as ResultFormats from "./ResultFormats.ts"
import type { Options } from "./Run.ts"

const help = `End each statement with a semicolon. begin, commit and rollback make a transaction.
It reads a snapshot. From its first write, or from begin immediate, other writes wait.
.tables         list the tables and views
.schema [NAME]  show how everything was created, or one table with its indexes and triggers
.quit           leave, as does Ctrl-D
Ctrl-C drops the input, or stops waiting for a statement.`

/**
 * Matches a line that is a command such as `.tables`, and not SQL. It also matches the commands of
 * other SQL shells, such as `\q` and `exit`, which would otherwise be taken for the start of a
 * statement and wait for a semicolon.
 */
const command = /^[.\\]|^(?:help|quit|exit);?$/

const ofUsers = "from sqlite_schema where name not glob 'sqlite_*' and name not glob '_titan*'"

class Session {
  readonly #database: Database
  readonly #options: Options
  transaction: OpenTransaction | undefined
  /** The lines of a statement that has no semicolon yet. */
  pending = ""
  isOver = false

  constructor(database: Database, options: Options) {
    this.#database = database
    this.#options = options
  }

  get prompt(): string {
    const prompt = `${this.#database.name}${this.transaction === undefined ? "" : "*"}> `
    return this.pending === "" ? prompt : "…> ".padStart(prompt.length)
  }

  #execute(sql: string, values: ReadonlyArray<string | null> = []) {
    return this.transaction?.execute(sql, values) ?? this.#database.execute(sql, values, this.#options.reading)
  }

  #statement(sql: string): Effect.Effect<void, Client.Refusal> {
    // `readline` replaces invalid bytes, which would silently change the statement.
    const problem = Client.argumentProblem(sql)
    if (problem !== undefined) return Effect.fail(usageError(`the statement ${problem}; set your terminal to UTF-8`))
    const control = StatementSplitter.controlOf(codeOf(sql))
    const { transaction } = this
    if (control === undefined) {
      return Effect.flatMap(this.#execute(sql), (result) => ResultFormats.print(this.#options.format, [result]))
    }
    if (control === "begin") {
      const takesLock = /immediate|exclusive/i.test(codeOf(sql))
      return transaction === undefined
        ? Effect.map(
          takesLock ? this.#database.begin : beginDeferred(this.#database),
          (begun) => void (this.transaction = begun)
        )
        : Effect.fail(usageError("a transaction is open; end it with commit or rollback"))
    }
    if (transaction === undefined) return Effect.fail(usageError("no transaction is open"))
    this.transaction = undefined
    return control === "commit" ? transaction.commit : transaction.rollback
  }

  #list(sql: string, values: ReadonlyArray<string | null>, none: string): Effect.Effect<void, Client.Refusal> {
    return Effect.flatMap(this.#execute(sql, values), ({ rows }) => {
      const lines = rows.flatMap(([text]) => String(text).replaceAll("\t", "  ").split(/\r?\n/))
      return Console.log(lines.length === 0 ? none : lines.map(ResultFormats.visible).join("\n"))
    })
  }

  #command(line: string): Effect.Effect<void, Client.Refusal> {
    const [, word, name = null] = /^(\S+?)(?:\s+(.+?))?;?$/.exec(line) ?? []
    switch (word) {
      case "help":
      case ".help":
        return Console.log(help)
      case ".tables":
        return this.#list(`select name ${ofUsers} and type in ('table', 'view') order by name`, [], "no tables")
      case ".schema": {
        const chosen = "sql is not null and (?1 is null or ?1 collate nocase in (name, tbl_name))"
        return this.#list(`select sql || ';' ${ofUsers} and ${chosen} order by rowid`, [name], "nothing found")
      }
      case "quit":
      case "exit":
      case "\\q":
      case ".quit":
      case ".exit":
        this.isOver = true
        return Effect.void
      default:
        return Effect.fail(usageError(`there is no command ${word}; see .help`))
    }
  }

  /** Runs the statements that a line completes, up to the first that fails. */
  take(line: string): Effect.Effect<void, Client.Refusal> {
    if (this.pending === "" && command.test(line.trim())) return this.#command(line.trim())
    const pieces = StatementSplitter.split(`${this.pending}${line}\n`)
    this.pending = pieces.at(-1)?.isEnded === false ? pieces.pop()?.sql ?? "" : ""
    return Effect.forEach(pieces, ({ sql }) => Effect.onInterrupt(this.#statement(sql), () => this.#stopped(sql)), {
      discard: true
    })
  }

  #stopped(sql: string): Effect.Effect<void> {
    const isHarmless = this.transaction !== undefined || keywordOf(sql) === "select"
    return Console.error(
      isHarmless
        ? "stopped"
        : "stopped waiting; the outcome is unknown, and the statement may still be applied. Repeat it only if a unique column or a condition keeps it from applying twice"
    )
  }
}

export interface Terminal {
  readonly input: NodeJS.ReadableStream
  readonly output: NodeJS.WritableStream
}

export const run = Effect.fnUntraced(function*(database: Database, options: Options, terminal: Terminal) {
  // Run a test query, so that a wrong database name or server address ends the command before it
  // shows a prompt.
  yield* Effect.mapError(database.execute("select 1", [], options.reading), (error) => ResultFormats.toFailed(error))
  const session = new Session(database, options)
  const lines = yield* Queue.unbounded<string | undefined>()
  const editor = yield* Effect.acquireRelease(
    Effect.sync(() => createInterface({ ...terminal, terminal: true, historySize: 1000 })),
    (opened) => Effect.sync(() => opened.close())
  )
  let running: Fiber.Fiber<void> | undefined
  let isClosed = false
  const prompt = (): void => {
    editor.setPrompt(session.prompt)
    if (!isClosed) editor.prompt(true)
  }
  editor.on("line", (line) => Queue.offerUnsafe(lines, line)).on("close", () => {
    isClosed = true
    Queue.offerUnsafe(lines, undefined)
  }).on("SIGINT", () => {
    session.pending = ""
    editor.write(null, { ctrl: true, name: "e" })
    terminal.output.write("^C\n")
    editor.write(null, { ctrl: true, name: "u" })
    if (running === undefined) prompt()
    else running.interruptUnsafe()
  })
  yield* Console.log("End statements with a semicolon. See .help for more, and leave with Ctrl-D.")
  while (!session.isOver) {
    if (Queue.sizeUnsafe(lines) === 0) prompt()
    const line = yield* Queue.take(lines)
    if (line === undefined) break
    // Clear the prompt while the statements run. Otherwise readline would show the prompt again if
    // the user types in the meantime.
    editor.setPrompt("")
    running = yield* Effect.forkChild(
      Effect.catch(session.take(line), (error) => Console.error(`error: ${ResultFormats.toFailed(error).message}`))
    )
    const exit = yield* Fiber.await(running)
    running = undefined
    if (Exit.hasInterrupts(exit)) session.isOver = (yield* Queue.clear(lines)).includes(undefined)
    else yield* exit
  }
  if (isClosed) terminal.output.write("\n")
  if (session.pending !== "") yield* Console.error("the last statement had no semicolon, and was not run")
  if (session.transaction === undefined) return
  yield* Effect.andThen(session.transaction.rollback, Console.error("the open transaction was rolled back"))
}, Effect.scoped)
