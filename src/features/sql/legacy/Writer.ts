/**
 * Applies the commands of logs up to feature level 3, whose statements every server runs.
 *
 * A command can also have operations for the key-value store ("the store"), which take effect
 * together with its statements. The database file has two internal tables: the journal keeps the
 * results of recent commands, and the history keeps recent changes of rows for watches.
 */
import { rmSync, statfsSync, statSync } from "node:fs"
import type { Committed } from "../../../services/StateMachine.ts"
import { Authorizer, ownPrefix } from "../engine/Authorizer.ts"
import { ChangeRecorder } from "../engine/ChangeRecorder.ts"
import { Connection } from "../engine/Connection.ts"
import type { Executed } from "../engine/Execution.ts"
import { codeOf, fullCode, syncCodes } from "../engine/Failures.ts"
import type { Head } from "../engine/Reader.ts"
import { SeededFunctions } from "../engine/SeededFunctions.ts"
import { resultBytesMax } from "../model/Limits.ts"
import {
  type Command,
  decodeCommand,
  orUndefined,
  type Outcome,
  replies,
  storeCommandOf,
  type Work
} from "../model/Messages.ts"
import type { Position } from "../pages/PageLedger.ts"
import { StatementAuthorizer } from "./Authorizer.ts"
import { CommandExecution } from "./Execution.ts"
import { History } from "./History.ts"
import { type Entry, Journal, nextSchema } from "./Journal.ts"
import { isOlder } from "./OlderSqlite.ts"
import { checkLoss } from "./Rules.ts"
import { listCountersLast, setInMemory } from "./Settings.ts"

export interface State extends Head {
  /**
   * The size of the pages in use, not counting the journal and the history, because users can't
   * shrink those.
   */
  readonly bytes: number
  /** The first entry since this writer's start whose result may differ from an older SQLite's. */
  readonly doubtfulIndex?: number | undefined
}

/** The reply of the store to its part of a command. */
export interface StoreReply {
  readonly isDone: boolean
  readonly reply: Uint8Array
}

export type Progress =
  /** The statements of this command have succeeded, and wait for the reply of the store. */
  | { readonly _tag: "Store"; readonly index: number }
  | { readonly _tag: "Applied"; readonly replies: ReadonlyArray<Uint8Array>; readonly state: State }

/** This server must stop, because trying again won't help. */
export class Fatal extends Error {
  override readonly name = "Fatal"
}

class FailedSync extends Error {
  override readonly name = "FailedSync"
  override readonly message =
    "a sync has failed with an I/O error, so the contents of the file are unknown. Check the disk, and start the server again, which rebuilds the file"
}

type Write = Extract<Command, { readonly _tag: "Write" }>

type Applying<A> = Generator<number, A, StoreReply>

const unreadable = Uint8Array.of(1)
const conflict = replies.encode({ _tag: "Conflict" })

/** The most commands, and bytes of their results, that share one SQLite transaction. */
const groupCommandsMax = 256
const groupBytesMax = resultBytesMax

/** The write-ahead log is copied into the main file once it has this many pages. */
const checkpointPages = 4000

/** The number of transactions between two trims of the journal. */
const trimEvery = 64

/**
 * If the disk has fewer free bytes than this, SQLite's error "database or disk is full" is blamed
 * on the disk, and not on the statement.
 */
const roomBytesMin = 1 << 20

const savepoint = `${ownPrefix}_command`

const sqlite = (process.versions["sqlite"] ?? "").split(".").reduce((number, part) => 1000 * number + Number(part), 0)

const foreign = (): Fatal =>
  new Fatal("the file does not belong to this server's log. Delete it and start the server again, which rebuilds it")

const tooOld = (index: number, message: string): Fatal =>
  new Fatal(
    `the statement of entry ${index} was accepted by a newer version of SQLite than this server's ${
      process.versions["sqlite"]
    }, which says: ${message}. Start this server with the newest version of Node that the cluster has`
  )

const tooNew = (index: number, difference: string): Fatal =>
  new Fatal(
    `the statement of entry ${index} was accepted by an older version of SQLite, but this server's version ${difference}. `
      + "Start Titan with a Node whose SQLite is older than 3.54, such as Node 26.1. Each server then converts the "
      + "database and takes a snapshot, after which any Node works (docs/operations/change.md#databases-below-level-4)"
  )

export class Writer {
  readonly #path: string
  readonly #connection: Connection
  readonly #functions: SeededFunctions
  readonly #journal: Journal
  readonly #history: History
  readonly #recorder: ChangeRecorder
  #head: Head
  #applying: Applying<Array<Uint8Array>> | undefined
  #groups = 0
  #pageBytes: number | undefined
  /** The size of the pages in use at `head`. */
  #size: { readonly head: Head; readonly bytes: number } | undefined
  /** True if the open transaction has run a statement that may change the schema. */
  #mayChangeSchema = false
  #isFrozen: boolean
  #isInMemory = false
  #hasFailedSync = false
  #doubtfulIndex: number | undefined

  constructor({ isFrozen, path }: { readonly path: string; readonly isFrozen: boolean }) {
    this.#path = path
    // `synchronous = normal` is enough: a power loss can at worst drop the last commands from the
    // file, and the Raft log still has them. Automatic checkpoints are off, because SQLite ignores
    // their errors. `#checkpointIfDue` runs checkpoints instead.
    const settings = `pragma journal_mode = wal; pragma synchronous = normal; pragma journal_size_limit = ${
      32 << 20
    }; pragma cache_size = -32768; pragma wal_autocheckpoint = 0`
    this.#connection = this.#syncing(() => new Connection(path, new StatementAuthorizer(), settings))
    this.#functions = new SeededFunctions(this.#connection.database, false)
    this.#isFrozen = isFrozen
    this.#journal = this.#syncing(() => new Journal(this.#connection))
    this.#history = this.#syncing(() => new History(this.#connection))
    this.#recorder = new ChangeRecorder(this.#connection)
    this.#recorder.onLoss = (table) => checkLoss(this.#connection, table)
    listCountersLast(this.#connection)
    this.#head = this.#journal.head()
  }

  #run(sql: string): void {
    this.#connection.own(sql).run()
  }

  #pragma(name: string): number {
    return Number(this.#connection.own(`pragma ${name}`).get()?.[name])
  }

  /**
   * Deletes the file if `error` is a failed sync. The operating system may have discarded the
   * unwritten pages while reads still return them. The next sync would succeed without them, even
   * after a restart of the server.
   */
  #checkSync(error: unknown): void {
    if (!syncCodes.has(codeOf(error))) return
    this.#hasFailedSync = true
    orUndefined(() => rmSync(this.#path))
    throw new FailedSync()
  }

  /** Runs a call that may sync, unless a sync has failed. */
  #syncing<A>(call: () => A): A {
    if (this.#hasFailedSync) throw new FailedSync()
    try {
      return call()
    } catch (error) {
      this.#checkSync(error)
      throw error
    }
  }

  /**
   * Returns the size of the pages in use. It caches the page size, because SQLite compiles a pragma
   * anew for each use, which takes as long as a short statement.
   */
  #usedBytes(): number {
    this.#pageBytes ??= this.#pragma("page_size")
    return (this.#pragma("page_count") - this.#pragma("freelist_count")) * this.#pageBytes
  }

  #committedBytes(): number {
    if (this.#size?.head !== this.#head) this.#size = { head: this.#head, bytes: this.#usedBytes() }
    return this.#size.bytes
  }

  state(): State {
    const bytes = this.#committedBytes()
    return {
      ...this.#head,
      bytes: Math.max(0, bytes - this.#journal.bytesAt(this.#head.revision) - this.#history.bytes),
      doubtfulIndex: this.#doubtfulIndex
    }
  }

  /**
   * Returns the position of the last command in the file. Refuses a file that has tables but no
   * command of Titan, because it may be the only copy of somebody's data.
   */
  last(): Position {
    const others = this.#connection.own(`select 1 from sqlite_schema where tbl_name not glob '${ownPrefix}*'`)
    if (this.#head.revision === 0 && others.get() !== undefined) {
      throw new Fatal(
        "Titan has not written this file. Move it out of the data directory, and load it with titan sql NAME --import FILE"
      )
    }
    return this.#journal.last()
  }

  continues(position: Position): boolean {
    return this.#journal.continues(position)
  }

  /**
   * Lets a snapshot copy the files: until `thaw`, the main file stays unchanged and the write-ahead
   * log only grows. Returns the number of bytes to copy from each of the two. Throws if the
   * database has not reached `revision`.
   */
  freeze(revision: number): readonly [number, number] {
    if (this.#head.revision < revision) throw foreign()
    this.#isFrozen = true
    const { checkpointed, log } = this.checkpoint()
    if (log < 0) throw new Error("another program is using the file")
    // The snapshot needs the write-ahead log only if a long read has kept the checkpoint from
    // copying all of it into the main file.
    const logBytes = log === checkpointed ? 0 : 32 + log * (24 + this.#pragma("page_size"))
    return [statSync(this.#path).size, logBytes]
  }

  thaw(): void {
    this.#isFrozen = false
  }

  /** Copies the write-ahead log into the main file, as far as reads allow. */
  checkpoint(): { readonly log: number; readonly checkpointed: number } {
    return this.#syncing(() => this.#connection.own("pragma wal_checkpoint(passive)").get() as never)
  }

  #checkpointIfDue(): void {
    try {
      if (Number(this.#connection.own("pragma wal_checkpoint(noop)").get()?.["log"]) >= checkpointPages) {
        this.checkpoint()
      }
    } catch (error) {
      // After other errors, such as a full disk, the next checkpoint writes the same pages again.
      if (error instanceof FailedSync) throw error
    }
  }

  #begin(isMigration: boolean): void {
    if (isMigration) this.#connection.database.exec("pragma foreign_keys = off")
    this.#run("begin immediate")
  }

  /** Takes back a transaction that is still open. */
  #end(isMigration: boolean): void {
    if (this.#connection.database.isTransaction) this.#run("rollback")
    if (isMigration) this.#connection.database.exec("pragma foreign_keys = on")
    if (this.#mayChangeSchema) this.#connection.reload()
    this.#mayChangeSchema = false
  }

  #execute(execution: CommandExecution, work: Work, version: number): Executed {
    try {
      return execution.runCommand(work, isOlder(version) && !isOlder(sqlite))
    } finally {
      this.#mayChangeSchema ||= execution.mayChangeSchema
    }
  }

  /**
   * Prepares a retry after the error "database or disk is full", which a statement can also cause,
   * for example by using up a table's rowids. If the disk has room, this makes SQLite keep all
   * changes in memory. If the retry then gets the same error, the statement is at fault, and fails
   * on every server. Rethrows `error` if it is another error, or if the disk is nearly full.
   */
  #suspectStatement(error: unknown): void {
    this.#checkSync(error)
    if (codeOf(error) !== fullCode) throw error
    const { bavail, bsize } = statfsSync(this.#path)
    if (bavail * bsize < roomBytesMin) throw error
    setInMemory(this.#connection, this.#isInMemory = true)
  }

  /** Applies one command. Returns its entry, and whether it has changed the schema. */
  *#write(committed: Committed, { proof, work }: Write, head: Head): Applying<readonly [Entry, boolean]> {
    const { index, term } = committed
    if (proof.schema !== head.schema || (proof.revision ?? head.revision) !== head.revision) {
      return [{ index, term, reply: conflict, usedStore: false }, false]
    }
    this.#run(`savepoint ${savepoint}`)
    const execution = new CommandExecution(this.#connection, this.#functions, this.#recorder, this.#isInMemory)
    const ran = this.#execute(execution, work, proof.sqlite)
    const executed = ran._tag === "Ran" && ran.failure !== undefined ? { _tag: "Failed" as const, ...ran.failure } : ran
    // The client's dry run of this command compiled the same statements with the same schema. If
    // that run used a newer SQLite, and a statement doesn't compile here, this server's SQLite is
    // too old.
    if (execution.uncompiled !== undefined && proof.sqlite > sqlite) throw tooOld(index, execution.uncompiled)
    if (execution.difference !== undefined) throw tooNew(index, execution.difference)
    if (execution.computesFormat) this.#doubtfulIndex ??= index
    const stored = executed._tag === "Ran" && storeCommandOf(committed.command) !== undefined ? yield index : undefined
    const outcome: Outcome = executed._tag !== "Ran"
      ? executed
      : stored?.isDone === false
      ? { _tag: "StoreRefused", reply: stored.reply }
      : { _tag: "Done", revision: index, results: executed.results }
    if (this.#connection.database.isTransaction) {
      if (outcome._tag !== "Done") this.#run(`rollback to ${savepoint}`)
      else this.#history.add(index, this.#recorder.end())
      this.#run(`release ${savepoint}`)
    }
    const hasNewSchema = outcome._tag === "Done" && this.#mayChangeSchema
    return [{ index, term, reply: replies.encode(outcome), usedStore: stored !== undefined }, hasNewSchema]
  }

  /**
   * Applies as many of `commands` as can share one SQLite transaction, and returns their journal
   * entries. Returns no entries if a command has rolled back the whole transaction, as
   * `or rollback` does. That command's entry is then added to `failed`, so that the next call
   * doesn't run it again.
   */
  *#group(commands: ReadonlyArray<Committed>, failed: Map<number, Entry>, trimTo: number): Applying<Array<Entry>> {
    const entries: Array<Entry> = []
    let head = this.#head
    let bytes = 0
    let isMigration = false
    this.#history.begin()
    try {
      for (const committed of commands) {
        const { index, term } = committed
        const decoded = decodeCommand(committed.command)
        const command = decoded?._tag === "Write" ? decoded : undefined
        const isAlone = command?.work.isMigration === true
        if (entries.length === 0) this.#begin(isMigration = isAlone)
        else if (isAlone || isMigration || this.#mayChangeSchema || bytes > groupBytesMax) break
        const [entry, hasNewSchema] = command === undefined || failed.has(index)
          ? [failed.get(index) ?? { index, term, reply: unreadable, usedStore: false }, false]
          : yield* this.#write(committed, command, head)
        if (!this.#connection.database.isTransaction) {
          failed.set(index, entry)
          return []
        }
        entries.push(entry)
        bytes += entry.reply.length
        head = {
          revision: index,
          schema: hasNewSchema && command ? nextSchema(head.schema, command.work) : head.schema
        }
        // End the group after a command that has rolled back before. The earlier commands have now
        // run twice, and a rollback by a later command would make them run a third time.
        if (failed.has(index)) break
      }
      this.#history.flush(head.revision)
      this.#journal.append(this.#head.revision, head, entries)
      if (++this.#groups % trimEvery === 0) this.#journal.trim(trimTo)
      this.#run("commit")
      this.#history.commit()
      this.#head = head
      return entries
    } finally {
      this.#end(isMigration)
    }
  }

  *#groupOrFull(
    commands: ReadonlyArray<Committed>,
    failed: Map<number, Entry>,
    trimTo: number
  ): Applying<Array<Entry>> {
    try {
      return yield* this.#group(commands, failed, trimTo)
    } catch (error) {
      this.#suspectStatement(error)
      return yield* this.#group(commands, failed, trimTo)
    } finally {
      if (this.#isInMemory) setInMemory(this.#connection, this.#isInMemory = false)
    }
  }

  *#all(commands: ReadonlyArray<Committed>, after: number, trimTo: number): Applying<Array<Uint8Array>> {
    const results: Array<Uint8Array> = []
    for (const committed of commands) {
      if (committed.index > this.#head.revision) break
      const entry = this.#journal.find(committed)
      if (entry === undefined) throw foreign()
      if (entry.usedStore) yield committed.index
      results.push(entry.reply)
    }
    const previous = commands[results.length - 1]?.index ?? after
    if (results.length < commands.length && previous !== this.#head.revision) throw foreign()
    const failed = new Map<number, Entry>()
    while (results.length < commands.length) {
      const next = commands.slice(results.length, results.length + groupCommandsMax)
      for (const { reply } of yield* this.#groupOrFull(next, failed, trimTo)) results.push(reply)
      if (!this.#isFrozen) this.#checkpointIfDue()
    }
    return results
  }

  #progress(step: IteratorResult<number, Array<Uint8Array>>): Progress {
    return step.done === true
      ? { _tag: "Applied", replies: step.value, state: this.state() }
      : { _tag: "Store", index: step.value }
  }

  /**
   * Begins to apply the commands that follow entry `after`. If the result is `Store`, the caller
   * must pass the store's reply to `resume`. The same command's reply may be requested several
   * times. The journal may forget the commands before `trimTo`.
   */
  apply(commands: ReadonlyArray<Committed>, after: number, trimTo: number): Progress {
    this.#applying?.return([])
    const applying = this.#applying = this.#all(commands, after, trimTo)
    return this.#progress(this.#syncing(() => applying.next()))
  }

  resume(reply: StoreReply): Progress {
    const applying = this.#applying
    if (applying === undefined) throw new Error("no command waits for the store")
    return this.#progress(this.#syncing(() => applying.next(reply)))
  }

  /**
   * Closes without changing the files, as if the process had died. A snapshot may be reading them.
   */
  close(): void {
    // SQLite copies the WAL into the main file when the last connection closes, unless that one is
    // read-only. So close a read-only connection last.
    const last = orUndefined(() => new Connection(this.#path, new Authorizer(false)))
    orUndefined(() => last?.own("pragma schema_version").get())
    this.#functions.close()
    this.#connection.database.close()
    last?.database.close()
  }
}
