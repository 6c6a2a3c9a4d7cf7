/**
 * Refuses transactions that would exceed the database's size limit, or the free disk space. They
 * run on the writer, the leader's connection for writes, which has a WAL of its own. A "task" is
 * one request to the writer, and a "snapshot" is a Raft snapshot.
 */
import { statfsSync } from "node:fs"
import { count, flag, struct, type TypeOf } from "../../../layers/wire/Encoding.ts"
import { noRows, type Recorded } from "../model/Changes.ts"
import type { Work } from "../model/Messages.ts"
import { phrases } from "../model/ReleasedTexts.ts"
import { codeOf } from "../model/SqlText.ts"
import { pageBytes } from "../pages/ChangedPages.ts"
import type { Connection } from "./Connection.ts"
import { exhausted, Refusal } from "./Failures.ts"
import type { PageDiff } from "./PageDiff.ts"

export const diskFull =
  "the leader's disk has no room for this write; delete rows in smaller steps, drop tables, or free some space on every server"

/**
 * The disk space that the node holds back, and the sizes of the database from which it was
 * computed. Every write must leave `heldBytes` free for snapshots and the log. A write that adds
 * data must also leave `reserveBytes`, so that deletes still work.
 */
export const budget = struct({
  heldBytes: count,
  reserveBytes: count,
  isFull: flag,
  isOverdrawn: flag,
  fileBytes: count,
  usedBytes: count
})
type Budget = TypeOf<typeof budget>

/** The largest reserve for deletes. A database that needs more must be emptied in several steps. */
const reserveBytesMax = 384 << 20

/**
 * Returns the disk space to reserve for deletes. A delete that changes every page needs three
 * copies of the pages (see `copies`), and a fourth in SQLite's statement journal. The reserve
 * covers three, because one copy can borrow the space that is held for the snapshot. Free pages in
 * the file lower the reserve, so that deleting rows makes room for new ones.
 */
export const reserveOf = (usedBytes: number, fileBytes: number): number =>
  Math.min(3 * usedBytes, Math.max(reserveBytesMax - (fileBytes - usedBytes), reserveBytesMax / 2))

/**
 * A transaction may exceed the size limit by this much, because even a delete can split a few
 * pages.
 */
const slackBytes = 64 << 10

/**
 * The disk space that every transaction, even a delete, must leave free for the server's own copy
 * of the database and for the key-value store.
 */
const spareBytes = 2 << 20

/**
 * With less room than this, SQLite's cache is made small. The checks of space count the changed
 * pages in the WAL, and miss those that are still only in the cache.
 */
const tightBytes = 128 << 20
const tightCachePages = 128

/** Each changed page is written three times: to the writer's WAL, the log and the server's WAL. */
const copies = 3

/**
 * With more room than this, a quick transaction skips the checks, because it can't write that much.
 */
const ampleBytes = 512 << 20

/**
 * SQLite's `max_page_count` is set this far beyond the available room, as a hard stop for a
 * statement that is still running. It is more than SQLite's cache holds.
 */
const overrunBytes = 64 << 20

const growing = /\b(?:insert|update|create|analyze|replace\s+into)\b/i

/**
 * Returns true if the statements may add data. Those that only read, delete or drop don't.
 * Migrations never count as adding, so that they may still grow the database a little.
 */
const isAdding = ({ isMigration, statements }: Work): boolean =>
  isMigration !== true && statements.some(({ sql }) => growing.test(codeOf(sql)))

/**
 * The refusal for a database that has reached its size limit. The client writes the message for the
 * user, because it knows the name of the database.
 */
const overLimit = (): Refusal => new Refusal("Full", phrases.overLimit, "OverLimit")

export class SpaceLimit {
  readonly #folder: string
  readonly #bytesMax: number
  readonly #connection: Connection
  readonly #differences: PageDiff
  /** True if the free disk space allows a smaller database than `bytesMax` does. */
  readonly #isDiskTighter: boolean
  readonly #usualCache: number
  #budget: Budget | undefined
  #isTight = false
  /**
   * The disk space that remains after the open transaction's pages, for its record of changed rows.
   */
  #leftBytes = Infinity
  #freeBytes = 0
  /** True if the disk had no room for the present task. */
  hasRefused = false

  constructor(folder: string, bytesMax: number, connection: Connection, differences: PageDiff) {
    this.#folder = folder
    this.#bytesMax = bytesMax
    this.#connection = connection
    this.#differences = differences
    const fileBytes = differences.size * pageBytes
    const byLimit = Math.max(fileBytes, bytesMax)
    const byDisk = fileBytes + this.measure() / (copies + 1)
    this.#usualCache = this.#pragma("cache_size")
    this.#isDiskTighter = byDisk < byLimit
    const pagesMax = Math.ceil((Math.min(byLimit, byDisk) + overrunBytes) / pageBytes)
    connection.database.exec(`pragma max_page_count = ${pagesMax}`)
  }

  measure(): number {
    const { bavail, bsize } = statfsSync(this.#folder)
    return this.#freeBytes = bavail * bsize
  }

  #pragma(name: string): number {
    return Number(this.#connection.own(`pragma ${name}`).get()?.[name])
  }

  /** The free disk space into which the database may grow: all but what the budget holds back. */
  get #roomBytes(): number {
    return this.#freeBytes - (this.#budget?.heldBytes ?? 0) - (this.#budget?.reserveBytes ?? 0)
  }

  /**
   * The writer's WAL is replaced once it has grown by this many bytes, because it then takes too
   * much of the free space.
   */
  get walBytesMax(): number {
    return Math.max(this.#roomBytes / 8, spareBytes / 2)
  }

  /** Called before each task. */
  begin(given: Budget | undefined): void {
    this.#budget = given ?? this.#budget
    this.#leftBytes = Infinity
    this.hasRefused = false
    const isTight = this.#roomBytes < tightBytes
    if (isTight === this.#isTight) return
    this.#isTight = isTight
    this.#connection.database.exec(`pragma cache_size = ${isTight ? tightCachePages : this.#usualCache}`)
  }

  /** True if the database is far from both its size limit and a full disk. */
  get isAmple(): boolean {
    return Math.min(this.#bytesMax - this.#differences.usedBytes, this.#roomBytes) > ampleBytes
  }

  /** Throws if the open transaction doesn't fit. */
  check(work: Work, isQuick: boolean): void {
    const before = this.#differences
    const roomBytes = this.#bytesMax - before.usedBytes
    if (isQuick && this.isAmple) return
    const fileBytes = this.#pragma("page_count") * pageBytes
    const usedBytes = fileBytes - this.#pragma("freelist_count") * pageBytes
    const growth = usedBytes - before.usedBytes
    if (growth > slackBytes ? growth > roomBytes : roomBytes <= 0 && isAdding(work)) throw overLimit()
    const isGrowing = growth > slackBytes || (growth > 0 && isAdding(work))
    this.#checkDisk({ fileBytes, usedBytes }, Math.max(growth, before.uncommittedBytes), isGrowing)
  }

  /**
   * Throws if the disk has no room for `vacuum`. Its temporary file needs no room of its own,
   * because that file is deleted before the log gets the pages.
   */
  checkVacuum(): void {
    const { usedBytes } = this.#differences
    this.#checkDisk({ fileBytes: usedBytes, usedBytes }, usedBytes, false)
  }

  /**
   * Throws if the disk is too small for the transaction. The transaction must fit at the peak,
   * while it is written. Afterwards, the space that the budget holds back must still be free.
   */
  #checkDisk(after: Pick<Budget, "fileBytes" | "usedBytes">, changedBytes: number, isGrowing: boolean): void {
    const given = this.#budget
    const freeBytes = this.measure() + this.#differences.uncommittedBytes
    const addedBytes = after.fileBytes - (given?.fileBytes ?? this.#differences.size * pageBytes)
    const atPeak = freeBytes - spareBytes - copies * changedBytes - Math.max(0, addedBytes)
    // The space that stays free afterwards. The log keeps a copy of each changed page, and each
    // added page is also stored in the file and in the next snapshot.
    const afterwards = freeBytes - (given?.heldBytes ?? 0) - changedBytes - 2 * addedBytes
    this.#leftBytes = Math.min(atPeak, afterwards)
    if (atPeak < 0) throw this.#refusal()
    if (given === undefined) return
    const addedReserve = reserveOf(after.usedBytes, after.fileBytes) - reserveOf(given.usedBytes, given.fileBytes)
    const fits = isGrowing
      ? !given.isFull && afterwards >= given.reserveBytes + addedReserve
      : afterwards >= 0 || given.isOverdrawn
    if (!fits) throw this.#refusal()
  }

  #refusal(): Refusal {
    this.hasRefused = true
    return new Refusal("Full", diskFull)
  }

  /**
   * Returns the recorded rows of the transaction that `check` has accepted. If the disk has no room
   * for them as well, returns an empty record for each table, which marks its changes as lost.
   */
  fitting(recorded: ReadonlyArray<Recorded>): ReadonlyArray<Recorded> {
    if (this.#leftBytes === Infinity) return recorded
    const bytes = recorded.reduce((sum, { rows }) => sum + rows.length, 0)
    // The rows are stored three times: in the log, the file that keeps recent changes for watches,
    // and the next snapshot.
    if (bytes <= slackBytes || copies * bytes <= this.#leftBytes) return recorded
    const tables = new Set(recorded.map(({ shape }) => shape.table))
    return [...tables].map((table) => ({ shape: { table, columns: [] }, rows: noRows }))
  }

  /**
   * Returns the refusal for SQLite's error "database or disk is full". It has to infer the cause,
   * because SQLite has already deleted the temporary files that may have filled the disk.
   */
  readonly explainFull = (): Refusal => {
    const isOverrun = this.#differences.uncommittedBytes >= overrunBytes / 4
    if (isOverrun && !this.#isDiskTighter && this.measure() >= ampleBytes) return overLimit()
    return isOverrun || this.measure() < ampleBytes
      ? this.#refusal()
      : new Refusal("Limit", `temporary files have filled the leader's disk, or ${exhausted}`)
  }
}
