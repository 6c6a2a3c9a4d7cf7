/**
 * Runs writes on the leader, before the log. It opens the server's main file under a second name,
 * so it has a WAL of its own, which no reader sees and no checkpoint copies. The server's own copy
 * gets the pages from the log, like all others.
 */
import { closeSync, openSync, statfsSync, truncateSync, writeSync } from "node:fs"
import { dirname } from "node:path"
import { pathToFileURL } from "node:url"
import { bytes, count, flag, list, struct, type TypeOf, union } from "../../kv/v2/Encoding.ts"
import { toPieces } from "../model/Changes.ts"
import { digestOf } from "../model/Digests.ts"
import { answerBytesMax, resultBytesMax } from "../model/Limits.ts"
import { codecOf, decodeWork, type Outcome, replies, version, type Work } from "../model/Messages.ts"
import { lacksRoom, mayGrow } from "../model/Size.ts"
import { codeOf, keywordOf } from "../model/SqlText.ts"
import { pageBytes } from "../pages/Parts.ts"
import { walBytes } from "../pages/Wal.ts"
import type { Additions, WithOptions } from "./Additions.ts"
import { Connection, tooMuch } from "./Connection.ts"
import { Differences } from "./Differences.ts"
import { Refusal, toFailure } from "./Failures.ts"
import { Functions } from "./Functions.ts"
import { Guard } from "./Guard.ts"
import { Recorder } from "./Recorder.ts"
import { type Parts, Transaction } from "./Transaction.ts"

const task = struct({ work: bytes }, {
  /** Continues the open transaction, after so many statements of `work`. */
  skip: count,
  /** Leaves the transaction open, and names this turn in the reply. */
  open: struct({ turn: version, revision: count, isHeld: flag }),
  /** Takes the statements back, and replies as servers of level 3 do. */
  isRehearsal: flag,
  hasStorePart: flag
})
export type Task = TypeOf<typeof task>

const answer = union({
  /** The transaction has ended without a change. */
  Unchanged: struct({ reply: bytes }),
  /** Its statements only read, so the log needs no record of them. */
  Read: struct({ reply: bytes }),
  Open: struct({ reply: bytes, isHeld: flag }),
  /** With `hasMore`, `next` returns the further parts. */
  Committed: struct({ part: bytes, hasMore: flag })
})
export type Answer = TypeOf<typeof answer>

export const tasks = codecOf(1, list(task))

/** With `isWorn`, the server should give the writer a new WAL. */
export const answers = codecOf(1, struct({ answers: list(answer), isWorn: flag }))

export interface Options {
  readonly path: string
  /** The pages that the database has. */
  readonly size: number
  readonly freePages: number
  readonly bytesMax: number
  readonly isRecorded: boolean
  /** Takes the time and the random numbers from each request, so that a second run equals it. */
  readonly isSeeded: boolean
  /** False in simulations, where nothing may depend on how long a statement takes. */
  readonly isTimed: boolean
}

/** A call begins no further task after so many milliseconds, or bytes of answers. */
const [callMs, callBytes] = [10, 1 << 20]

/** A transaction keeps its turn once it has taken so long, because a second run would too. */
const slowMs = 100

/** The WAL is replaced when it has grown by so much, or by an eighth of the free space. */
const wornBytes = 128 << 20

/** Writes leave so much of the disk to the server's copy and to the store. */
const spareBytes = 8 << 20

/** A transaction can't use so much room within `callMs`, so it needs no check. */
const ampleBytes = 512 << 20

/** The log, the server's WAL and its main file each get a changed page. */
const copies = 3

export const diskFull = "the leader's disk has no room for this write; free some space on every server"

const unreadable = Uint8Array.of(1)

const isVacuum = ({ statements: [first, second] }: Work): boolean =>
  first !== undefined && second === undefined && first.isScript !== true && keywordOf(first.sql) === "vacuum"
  && /^[\s;]*vacuum(?:\s+main)?[\s;]*$/i.test(codeOf(first.sql))

const unchanged = (outcome: Outcome): Answer => ({ _tag: "Unchanged", reply: replies.encode(outcome) })

export class Writer {
  readonly #options: Options
  readonly #parts: Parts
  readonly #differences: Differences
  /** Has the position of the running task, so that the server knows which one was too slow. */
  readonly #progress: number
  readonly #firstBytes: number
  #open: Transaction | undefined
  #more: Iterator<Uint8Array, Uint8Array> | undefined
  #freeBytes = 0

  constructor(options: Options, additions?: Additions) {
    this.#options = options
    const { freePages, isRecorded, isSeeded, path, size } = options
    // The readers have locks on the same file, and this connection needs none.
    const url = Object.assign(pathToFileURL(path), {
      search: `vfs=${process.platform === "win32" ? "win32" : "unix"}-none`
    })
    const connection = new Connection(
      url,
      new Guard(true),
      `
      pragma locking_mode = exclusive; pragma synchronous = off; pragma wal_autocheckpoint = 0;
      pragma cache_size = -32768; pragma temp.journal_mode = memory; pragma schema_version`,
      additions
    )
    const committed = (): number => Number(connection.own("pragma wal_checkpoint(noop)").get()?.["log"])
    this.#differences = new Differences(path, size, freePages, committed)
    this.#firstBytes = this.#differences.walBytes
    this.#progress = openSync(`${path}-task`, "w")
    this.#parts = {
      connection,
      functions: isSeeded ? new Functions(connection.database, true) : undefined,
      recorder: isRecorded ? new Recorder(connection) : undefined,
      isDiskFull: () => this.#measureDisk() < spareBytes
    }
  }

  #measureDisk(): number {
    const { bavail, bsize } = statfsSync(dirname(this.#options.path))
    return this.#freeBytes = bavail * bsize
  }

  #pragma(name: string): number {
    return Number(this.#parts.connection.own(`pragma ${name}`).get()?.[name])
  }

  /** Throws if the open transaction doesn't fit into the database's limit, or onto the disk. */
  #checkRoom(work: Work, spentMs: number): void {
    const { frames, freePages, size } = this.#differences
    const roomBytes = this.#options.bytesMax - (size - freePages) * pageBytes
    if (spentMs < callMs && Math.min(roomBytes, this.#freeBytes) > ampleBytes) return
    const growth = (this.#pragma("page_count") - this.#pragma("freelist_count") - size + freePages) * pageBytes
    // The client has the words for this failure, because it knows the name of the database.
    if (lacksRoom(growth, roomBytes, work.isMigration !== true && mayGrow(work))) throw new Refusal("Full", "")
    this.#checkDisk(Math.max(growth, this.#differences.walBytes - walBytes(frames)))
  }

  #checkDisk(changedBytes: number): void {
    if (this.#measureDisk() < spareBytes + copies * changedBytes) throw new Refusal("Full", diskFull)
  }

  #end(): void {
    this.#open?.end()
    this.#open = undefined
  }

  #committed(changes: ReadonlyArray<Uint8Array>, outcome: Outcome): Answer {
    const end = { reply: replies.encode(outcome), ...(this.#options.isRecorded ? {} : { isUnrecorded: true }) }
    const parts = this.#differences.parts(changes, end)
    const { done = false, value } = parts.next()
    this.#more = done ? undefined : parts
    return { _tag: "Committed", part: value, hasMore: !done }
  }

  /** Runs outside of a transaction and of the guard, because it attaches a temporary file. */
  #vacuum(): Answer {
    const { connection } = this.#parts
    try {
      // The temporary file and the writer's WAL are two further copies.
      this.#checkDisk(2 * (this.#differences.size - this.#differences.freePages) * pageBytes)
      connection.database.exec("vacuum")
    } catch (error) {
      return unchanged({ _tag: "Failed", ...toFailure(error, 0) })
    }
    connection.reload()
    return this.#committed([], {
      _tag: "Done",
      revision: 0,
      results: [{ columns: [], rows: [], changes: 0, lastInsertRowid: 0 }]
    })
  }

  #perform({ hasStorePart = false, isRehearsal = false, open, skip }: Task, work: Work): Answer {
    const isLast = open === undefined && !isRehearsal
    if (skip === undefined) {
      this.#end()
      if (isLast && isVacuum(work)) return this.#vacuum()
      const [first, second] = work.statements
      const isSingle = isLast && second === undefined && first?.isScript !== true && first?.seen === undefined
      this.#open = new Transaction(this.#parts, work, isSingle)
      this.#parts.functions?.begin(work)
    }
    const transaction = this.#open
    if (transaction === undefined) return unchanged({ _tag: "Again" })
    const [beganMs, statements] = [performance.now(), work.statements.slice(skip)]
    let changes: ReadonlyArray<Uint8Array> = []
    const executed = transaction.run(statements, answerBytesMax, (resultBytes) => {
      transaction.spentMs += performance.now() - beganMs
      if (open !== undefined) return
      if (transaction.mayWrite) this.#checkRoom(work, transaction.spentMs)
      if (isRehearsal || !(transaction.mayWrite || hasStorePart)) return
      if (resultBytes > resultBytesMax) throw tooMuch(`${resultBytesMax} bytes`)
      changes = toPieces(this.#parts.recorder?.end() ?? [])
      transaction.commit(work)
    })
    const { isTransaction } = this.#parts.connection.database
    const { failure, results = [] } = executed._tag === "Ran" ? executed : {}
    // A program can catch the error of its last statement, and go on.
    const isCaught = failure?.position === statements.length - 1 && /^(?:Constraint|Statement)$/.test(failure.reason)
    if (open !== undefined && executed._tag === "Ran" && isTransaction && (failure === undefined || isCaught)) {
      const isHeld = open.isHeld || (this.#options.isTimed && transaction.spentMs > slowMs)
      const outcome = { ...open, isHeld, results, isWrite: transaction.mayWrite, ...(failure && { failure }) }
      return { _tag: "Open", isHeld, reply: replies.encode({ _tag: "Open", ...outcome }) }
    }
    this.#end()
    if (executed._tag === "Conflict") return unchanged(executed)
    if (failure !== undefined) return unchanged({ _tag: "Failed", ...failure })
    const done = { _tag: "Done", revision: 0, results } as const
    if (isLast) {
      return transaction.mayWrite || hasStorePart
        ? this.#committed(changes, done)
        : { _tag: "Read", reply: replies.encode(done) }
    }
    const hashed = results.map((one, i) =>
      one.columns.length === 0 ? one : { ...one, digest: digestOf(statements[i]?.sql ?? "", one.rows) }
    )
    const isBrief = transaction.mayWrite && !transaction.mayChangeSchema && work.isMigration !== true &&
      transaction.spentMs < callMs
    return unchanged({
      _tag: "Rehearsed",
      results: hashed,
      proof: { schema: 0, sqlite: 0 },
      isBrief,
      isWrite: transaction.mayWrite
    })
  }

  /** Runs the first tasks, at least one. It stops after a task whose transaction others wait for. */
  run(encoded: Uint8Array): Uint8Array {
    const [all, endMs] = [[] as Array<Answer>, performance.now() + callMs]
    let size = 0
    this.#measureDisk()
    for (const one of tasks.decode(encoded)) {
      if (all.length > 0) writeSync(this.#progress, Uint32Array.of(all.length), 0, 4, 0)
      const work = decodeWork(one.work)
      const last: Answer = work === undefined ? { _tag: "Unchanged", reply: unreadable } : this.#perform(one, work)
      all.push(last)
      size += last._tag === "Committed" ? last.part.length : last.reply.length
      if (last._tag === "Open" ? last.isHeld : this.#more !== undefined) break
      if (size > callBytes || (this.#options.isTimed && performance.now() > endMs)) break
    }
    writeSync(this.#progress, Uint32Array.of(0), 0, 4, 0)
    const growth = this.#differences.walBytes - this.#firstBytes
    return answers.encode({
      answers: all,
      isWorn: growth > Math.min(wornBytes + this.#firstBytes, this.#freeBytes / 8)
    })
  }

  /** Returns the next part of a large transaction. */
  next(): { readonly part: Uint8Array; readonly hasMore: boolean } {
    const { done = false, value } = this.#more?.next() ?? { value: new Uint8Array() }
    if (done) this.#more = undefined
    return { part: value, hasMore: !done }
  }

  close(): void {
    this.#differences.close()
    closeSync(this.#progress)
    this.#parts.functions?.close()
    this.#parts.connection.database.close()
  }
}

/** Keeps one process for the writers of a leader, which follow each other. */
export class Writers {
  readonly #additions: Additions | undefined
  #present: Writer | undefined

  constructor({ additions }: WithOptions["options"]) {
    this.#additions = additions
  }

  open(options: Options): void {
    this.close()
    try {
      this.#present = new Writer(options, this.#additions)
    } catch (error) {
      // The garbage collector closes the connection, which then must find nothing to copy.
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
    return this.#writer().next()
  }

  close(): void {
    const present = this.#present
    this.#present = undefined
    present?.close()
  }
}
