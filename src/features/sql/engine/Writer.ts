/**
 * Runs writes on the leader, before their changed pages are appended to the Raft log. The writer
 * opens the server's main database file under a second name. So it has a WAL of its own, which no
 * reader sees and no checkpoint copies. The leader's database gets the pages only when the log
 * entry is applied, as on every other server.
 */
import { closeSync, openSync, truncateSync, writeSync } from "node:fs"
import { dirname } from "node:path"
import { pathToFileURL } from "node:url"
import { bytes, count, flag, list, struct, type TypeOf, union } from "../../../layers/wire/Encoding.ts"
import { GroupChanges, type Recorded, toPieces } from "../model/Changes.ts"
import { resultBytesMax } from "../model/Limits.ts"
import {
  codecOf,
  decodeWork,
  groups,
  noResult,
  oldClient,
  orUndefined,
  type Outcome,
  replies,
  version,
  type Work
} from "../model/Messages.ts"
import { codeOf, keywordOf } from "../model/SqlText.ts"
import type { Stamp } from "../pages/PageLedger.ts"
import { Authorizer } from "./Authorizer.ts"
import { ChangeRecorder } from "./ChangeRecorder.ts"
import { Connection } from "./Connection.ts"
import type { Executed } from "./Execution.ts"
import { toFailure } from "./Failures.ts"
import { forLog, goesOnAfter, largeCommit, toOutcome, withDigest } from "./Outcomes.ts"
import { PageDiff } from "./PageDiff.ts"
import { SeededFunctions } from "./SeededFunctions.ts"
import { canShareCommit, inSharedCommit } from "./SharedCommit.ts"
import { budget, SpaceLimit } from "./SpaceLimit.ts"
import * as ThreadTimeLimit from "./ThreadTimeLimit.ts"
import { type Parts, Transaction } from "./Transaction.ts"
import type { Additions, WithOptions } from "./UserFunctions.ts"
import { findDifference } from "./WriterProof.ts"

const task = struct(
  { work: bytes },
  {
    /** Continues the open transaction. The first `skip` statements of `work` have already run. */
    skip: count,
    /** Leaves the transaction open. The reply carries `turn`, the leader's id for it. */
    open: struct(
      { turn: version, revision: count, isHeld: flag },
      {
        outlastsRefusal: flag,
        /**
         * Tries to commit. The transaction then stays open only if a constraint makes the commit
         * fail.
         */
        commits: flag
      }
    ),
    hasStorePart: flag,
    /** The budget of disk space, for this task and the later ones. */
    budget,
    /** `work` is a group of writes. The writer begins none of them after this many milliseconds. */
    groupMs: count
  }
)
export type Task = TypeOf<typeof task>

const answer = union({
  /** The transaction has ended without a change. */
  Unchanged: struct({ reply: bytes }, { lacksRoom: flag }),
  /** The transaction's statements have only read, so the log needs no record of them. */
  Read: struct({ reply: bytes }),
  Open: struct({ reply: bytes, isHeld: flag }),
  /**
   * The transaction has committed, and `part` has its changed pages. With `hasMore`, `Writer.next`
   * returns further parts.
   */
  Committed: struct({ part: bytes, hasMore: flag })
})
export type Answer = TypeOf<typeof answer>

export const tasks = codecOf(1, list(task))

/**
 * `isWorn` means that the writer's WAL has grown large, and the server should give it a new one.
 */
export const answers = codecOf(1, struct({ answers: list(answer), isWorn: flag }))

export interface Options {
  readonly path: string
  /** The number of pages in the database. */
  readonly size: number
  readonly freePages: number
  readonly bytesMax: number
  readonly isRecorded: boolean
  /**
   * If true, the time and the random numbers come from each request, so that a second run of it has
   * the same results.
   */
  readonly isSeeded: boolean
  /** False in simulations, where nothing may depend on how long a statement takes. */
  readonly isTimed: boolean
}

/**
 * One call of `run` starts no further task once it has taken `callMs` milliseconds, or its answers
 * exceed `callBytes`.
 */
const callMs = 10
const callBytes = 1 << 20

/**
 * An open transaction that has taken this many milliseconds gets the write lock. Otherwise another
 * write could roll it back, and replaying it would take as long again.
 */
const slowMs = 100

/**
 * The writer's WAL is replaced once it has grown by this many bytes plus its initial size, or
 * earlier if disk space is short.
 */
const wornBytes = 128 << 20

const unreadable = Uint8Array.of(1)

const isVacuum = ({ statements: [first, second] }: Work): boolean =>
  first !== undefined && second === undefined && first.isScript !== true && keywordOf(first.sql) === "vacuum"
  && /^[\s;]*vacuum(?:\s+main)?[\s;]*$/i.test(codeOf(first.sql))

/**
 * Returns true for a step of an import by rows, as the command line of 0.2.0 sends it. Such a step
 * relies on a later one to check its foreign keys, which no longer happens.
 */
const isRowImport = ({ isUnchecked, statements, stream }: Work): boolean =>
  isUnchecked === true && stream === undefined && statements[0]?.upload === undefined

const unchanged = (outcome: Outcome): Answer => ({ _tag: "Unchanged", reply: replies.encode(outcome) })

/**
 * The result of a transaction that has ended. A `Done` outcome has the revision 0, because the real
 * one is known only when the command is applied.
 */
interface Ended {
  readonly outcome: Outcome
  readonly changes: ReadonlyArray<Recorded> | undefined
}

interface EndedGroup {
  readonly all: ReadonlyArray<Uint8Array>
  readonly changes: GroupChanges
}

export class Writer {
  readonly #options: Options
  readonly #parts: Parts
  readonly #differences: PageDiff
  /**
   * The descriptor of a file that holds the index of the running task within its call. After a
   * timeout, the server reads it to learn which task took too long.
   */
  readonly #progress: number
  readonly #firstBytes: number
  #open: Transaction | undefined
  #more: Iterator<Uint8Array, Uint8Array> | undefined

  constructor(options: Options, additions?: Additions) {
    this.#options = options
    const { bytesMax, freePages, isRecorded, isSeeded, path, size } = options
    // Open the file without file locks. This connection needs none, and the readers hold locks on
    // the same file.
    const url = Object.assign(pathToFileURL(path), {
      search: `vfs=${process.platform === "win32" ? "win32" : "unix"}-none`
    })
    const connection = new Connection(
      url,
      new Authorizer(true),
      `
      pragma locking_mode = exclusive; pragma synchronous = off; pragma wal_autocheckpoint = 0;
      pragma cache_size = -16384; pragma temp.journal_mode = memory; pragma schema_version`,
      additions
    )
    const committed = (): number => Number(connection.own("pragma wal_checkpoint(noop)").get()?.["log"])
    this.#differences = new PageDiff(path, size, freePages, committed)
    this.#firstBytes = this.#differences.walBytes
    this.#progress = openSync(`${path}-task`, "w")
    this.#parts = {
      connection,
      functions: isSeeded ? new SeededFunctions(connection.database, true) : undefined,
      recorder: isRecorded ? new ChangeRecorder(connection) : undefined,
      room: new SpaceLimit(dirname(path), bytesMax, connection, this.#differences)
    }
  }

  #end(): void {
    this.#open?.end()
    this.#open = undefined
  }

  #committed(changes: ReadonlyArray<Recorded>, reply: Uint8Array, hasSeveral = false): Answer {
    const end = { reply, ...(this.#options.isRecorded ? {} : { isUnrecorded: true }) }
    this.#more = this.#differences.parts(toPieces(changes), end, hasSeveral)
    return { _tag: "Committed", ...this.next() }
  }

  /**
   * Runs `vacuum`. It runs outside of a transaction and without the authorizer, because SQLite
   * attaches a temporary file for it.
   */
  #vacuum(): Answer {
    const { connection, room } = this.#parts
    this.#end()
    try {
      room.checkVacuum()
      connection.database.exec("vacuum")
    } catch (error) {
      return unchanged({ _tag: "Failed", ...toFailure(error, 0) })
    }
    connection.reload()
    return this.#committed([], replies.encode({ _tag: "Done", revision: 0, results: [noResult] }))
  }

  /** Runs statements in the open transaction, and then `finish` unless one has failed. */
  #execute(transaction: Transaction, work: Work, skip = 0, finish?: (resultBytes: number) => void): Executed {
    const beganMs = performance.now()
    return transaction.run(work.statements.slice(skip), this.#parts.connection.bytesMax, (resultBytes) => {
      transaction.spentMs += performance.now() - beganMs
      if (transaction.mayWrite) this.#parts.room.check(work, transaction.spentMs < callMs)
      finish?.(resultBytes)
    })
  }

  /** Rolls the transaction back, after a conflict or a failure. */
  #abandon(executed: Executed, work: Work, skip = 0): Answer {
    this.#end()
    return unchanged(toOutcome(executed, work, skip))
  }

  #step(transaction: Transaction, work: Work, open: NonNullable<Task["open"]>, skip = 0): Answer {
    transaction.undoesLargeResults = open.outlastsRefusal === true || work.keepsResults === true
    const executed = this.#execute(transaction, work, skip)
    if (executed._tag === "Conflict" || !this.#parts.connection.database.isTransaction) {
      return this.#abandon(executed, work, skip)
    }
    const { failure } = executed
    // Hash the rows here if the request comes from a libSQL client. A Titan server keeps that
    // client's transaction, and hashing many rows in that server's thread would delay its
    // heartbeats.
    const results = executed.results.map((one, i) => work.stream ? withDigest(one, work.statements[skip + i]) : one)
    // Keep the transaction open if only the statement has failed, because the program may catch the
    // error and go on.
    if (failure !== undefined && !goesOnAfter(failure, transaction)) return this.#abandon(executed, work, skip)
    const skipped = failure === undefined ? 0 : work.statements.length - skip - 1 - failure.position
    const isHeld = open.isHeld || (this.#options.isTimed && transaction.spentMs > slowMs)
    const outcome = { ...open, isHeld, results, isWrite: transaction.mayWrite, ...(failure && { failure }) }
    return {
      _tag: "Open",
      isHeld,
      reply: replies.encode({ _tag: "Open", ...outcome, ...(skipped > 0 && { skipped }) })
    }
  }

  /**
   * Runs the remaining statements, commits, and ends the transaction. The result has `changes` only
   * if it has committed.
   */
  #commit(transaction: Transaction, work: Work, { hasStorePart = false, skip }: Partial<Task> = {}): Ended {
    let changes: Ended["changes"]
    const executed = this.#execute(transaction, work, skip, (resultBytes) => {
      if (!transaction.mayWrite && !hasStorePart) return
      if (resultBytes > resultBytesMax) throw largeCommit()
      const recorded = this.#parts.room.fitting(this.#parts.recorder?.end() ?? [])
      transaction.commit(work)
      changes = recorded
    })
    this.#end()
    return { outcome: forLog(toOutcome(executed, work, skip)), changes }
  }

  /**
   * Commits, but keeps the transaction open if a constraint fails the commit. Because the
   * transaction may go on, this ends the record of changed rows only after a successful commit,
   * unlike `#commit`.
   */
  #tryCommit(transaction: Transaction, work: Work, open: NonNullable<Task["open"]>): Answer {
    const { connection, recorder, room } = this.#parts
    const executed = this.#execute(transaction, work, 0, () => transaction.commit(work))
    if (executed._tag === "Conflict") return this.#abandon(executed, work)
    const { failure } = executed
    if (failure === undefined) {
      const changes = room.fitting(recorder?.end() ?? [])
      this.#end()
      return this.#committed(changes, replies.encode({ _tag: "Done", revision: 0, results: [] }))
    }
    if (failure.reason !== "Constraint" || !connection.database.isTransaction) return this.#abandon(executed, work)
    const reply = replies.encode({ _tag: "Open", ...open, results: [], isWrite: true, failure })
    return { _tag: "Open", isHeld: true, reply }
  }

  #begin(work: Work, isLast: boolean, sharesCommit = false): Transaction {
    this.#end()
    const [first, second] = work.statements
    const isSingle = isLast && second === undefined && first?.isScript !== true && first?.seen === undefined
    this.#open = new Transaction(this.#parts, work, isSingle, sharesCommit)
    this.#parts.functions?.begin(work)
    return this.#open
  }

  #commitEach(works: ReadonlyArray<Work>, endMs: number, sharesCommit: boolean): EndedGroup {
    const { database } = this.#parts.connection
    const all: Array<Uint8Array> = []
    const changes = new GroupChanges()
    for (const work of works) {
      if (performance.now() > endMs || (sharesCommit && !database.isTransaction)) break
      const { changes: own = [], outcome } = this.#commit(this.#begin(work, true, sharesCommit), work)
      changes.add(own)
      // Only a violated constraint is a final failure. Another failure may be caused by the group,
      // or by a migration that is still pending. Such a write gets an empty reply, so that the
      // client sends it again alone.
      const isFinal = !("reason" in outcome) || outcome.reason === "Constraint"
      all.push(isFinal ? replies.encode(outcome) : new Uint8Array())
    }
    return { all, changes }
  }

  /**
   * Runs a group of writes. Each succeeds or fails by itself, but the log gets their pages
   * together.
   */
  #performGroup(encoded: ReadonlyArray<Uint8Array>, groupMs: number): Answer {
    const { connection, room } = this.#parts
    const endMs = this.#options.isTimed ? performance.now() + groupMs : Infinity
    const works: Array<Work> = []
    for (const work of encoded.map(decodeWork)) {
      if (work === undefined) break
      works.push(work)
    }
    const shared = room.isAmple && canShareCommit(connection, works)
      ? inSharedCommit(connection, () => this.#commitEach(works, endMs, true))
      : undefined
    const { all, changes } = shared ?? this.#commitEach(works, endMs, false)
    return this.#committed(changes.all, replies.encode({ _tag: "Several", revision: 0, replies: all }), true)
  }

  #perform(task: Task): Answer {
    const { groupMs, open, skip } = task
    if (groupMs !== undefined) {
      this.#end()
      return this.#performGroup(orUndefined(() => groups.decode(task.work)) ?? [], groupMs)
    }
    const work = decodeWork(task.work)
    if (work === undefined) return { _tag: "Unchanged", reply: unreadable }
    if (isRowImport(work)) return { _tag: "Unchanged", reply: oldClient }
    const isLast = open === undefined
    if (skip === undefined && isLast && isVacuum(work) && task.hasStorePart !== true) return this.#vacuum()
    // If the client turns its open transaction into a migration, it sends all its statements again.
    // Start over without foreign keys then. The client keeps its lock.
    const restarts = work.isMigration === true && this.#open?.isMigration === false
    const transaction = skip === undefined || restarts ? this.#begin(work, isLast) : this.#open
    if (transaction === undefined) return unchanged({ _tag: "Again" })
    if (open?.commits === true) return this.#tryCommit(transaction, work, open)
    if (open !== undefined) return this.#step(transaction, work, open, skip)
    const { changes, outcome } = this.#commit(transaction, work, task)
    if (outcome._tag !== "Done") return unchanged(outcome)
    const reply = replies.encode(outcome)
    return changes === undefined ? { _tag: "Read", reply } : this.#committed(changes, reply)
  }

  /**
   * Runs as many of the tasks as fit into one call, and at least one. It stops after a task that
   * leaves its transaction open and makes other writes wait.
   */
  run(encoded: Uint8Array): Uint8Array {
    const all = [] as Array<Answer>
    const endMs = performance.now() + callMs
    let size = 0
    const { room } = this.#parts
    room.measure()
    for (const one of tasks.decode(encoded)) {
      if (all.length > 0) writeSync(this.#progress, Uint32Array.of(all.length), 0, 4, 0)
      room.begin(one.budget)
      ThreadTimeLimit.restart()
      const last = this.#perform(one)
      all.push(last._tag === "Unchanged" && room.hasRefused ? { ...last, lacksRoom: true } : last)
      size += last._tag === "Committed" ? last.part.length : last.reply.length
      if (last._tag === "Open" ? last.isHeld : this.#more !== undefined) break
      if (size > callBytes || (this.#options.isTimed && performance.now() > endMs)) break
    }
    if (all.length > 1) writeSync(this.#progress, Uint32Array.of(0), 0, 4, 0)
    const growth = this.#differences.walBytes - this.#firstBytes
    return answers.encode({
      answers: all,
      isWorn: growth > Math.min(wornBytes + this.#firstBytes, room.walBytesMax)
    })
  }

  /** Returns the next part of a large transaction. */
  next(): { readonly part: Uint8Array; readonly hasMore: boolean } {
    const next = this.#more?.next()
    if (next?.done !== false) this.#more = undefined
    return { part: next?.value ?? new Uint8Array(), hasMore: this.#more !== undefined }
  }

  check(): void {
    this.#differences.check()
  }

  close(): void {
    this.#differences.close()
    closeSync(this.#progress)
    this.#parts.functions?.close()
    this.#parts.connection.database.close()
  }
}

/**
 * Holds the current `Writer`, and replaces it on request. This lets a leader's successive writers
 * use the same process.
 */
export class Writers {
  readonly #additions: Additions | undefined
  #present: Writer | undefined

  constructor({ additions }: WithOptions["options"]) {
    this.#additions = additions
  }

  /**
   * Opens a new writer. `stamp` identifies the expected state of the database by its last log entry
   * and a checksum. If the files don't match it, this opens no writer, and returns a text that says
   * why.
   */
  open(options: Options, stamp: Stamp): string | undefined {
    this.close()
    try {
      const difference = findDifference(options.path, stamp)
      if (difference === undefined) this.#present = new Writer(options, this.#additions)
      return difference
    } catch (error) {
      // The garbage collector will close the connection, and SQLite then copies the WAL into the
      // main file. So empty the WAL first.
      truncateSync(`${options.path}-wal`)
      throw error
    }
  }

  #writer(): Writer {
    if (this.#present === undefined) throw new Error("the process of SQLite has ended")
    return this.#present
  }

  run(encoded: Uint8Array): Uint8Array {
    return this.#writer().run(encoded)
  }

  next(): ReturnType<Writer["next"]> {
    const writer = this.#writer()
    return writer.next()
  }

  check(): void {
    this.#writer().check()
  }

  close(): void {
    const present = this.#present
    this.#present = undefined
    present?.close()
  }
}
