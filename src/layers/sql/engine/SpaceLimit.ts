/** Keeps the transactions of the writer within the limit of the database, and the free space. */
import { statfsSync } from "node:fs"
import type { Work } from "../model/Messages.ts"
import { codeOf } from "../model/SqlText.ts"
import { pageBytes } from "../pages/ChangedPages.ts"
import type { Connection } from "./Connection.ts"
import { exhausted, Refusal } from "./Failures.ts"
import type { PageDiff } from "./PageDiff.ts"

export const diskFull = "the leader's disk has no room for this write; free some space on every server"

/** Statements may exceed the limit by this much, because any change can split a few pages. */
const slackBytes = 64 << 10

/** Writes leave so much of the disk to the server's copy and to the store. */
const spareBytes = 8 << 20

/** The log, the server's WAL and its main file each get a changed page. */
const copies = 3

/** A quick transaction can't use so much room, so it needs no check. */
const ampleBytes = 512 << 20

/** SQLite itself stops a statement so far beyond the room, which is more than its cache holds. */
const overrunBytes = 64 << 20

const growing = /\b(?:insert|update|create|analyze|replace\s+into)\b/i

/** Returns false for statements that only read, delete or drop. A migration may add a little. */
const isAdding = ({ isMigration, statements }: Work): boolean =>
  isMigration !== true && statements.some(({ sql }) => growing.test(codeOf(sql)))

/** The client has the words for this failure, because it knows the name of the database. */
const overLimit = (): Refusal => new Refusal("Full", "")

export class SpaceLimit {
  readonly #folder: string
  readonly #bytesMax: number
  readonly #connection: Connection
  readonly #differences: PageDiff
  /** True if the disk stops a statement before the limit does. */
  readonly #isDiskTighter: boolean
  freeBytes = 0

  constructor(folder: string, bytesMax: number, connection: Connection, differences: PageDiff) {
    this.#folder = folder
    this.#bytesMax = bytesMax
    this.#connection = connection
    this.#differences = differences
    const fileBytes = differences.size * pageBytes
    const [byLimit, byDisk] = [Math.max(fileBytes, bytesMax), fileBytes + this.measure() / (copies + 1)]
    this.#isDiskTighter = byDisk < byLimit
    const pagesMax = Math.ceil((Math.min(byLimit, byDisk) + overrunBytes) / pageBytes)
    connection.database.exec(`pragma max_page_count = ${pagesMax}`)
  }

  measure(): number {
    const { bavail, bsize } = statfsSync(this.#folder)
    return this.freeBytes = bavail * bsize
  }

  #pragma(name: string): number {
    return Number(this.#connection.own(`pragma ${name}`).get()?.[name])
  }

  /** Throws if the open transaction doesn't fit. */
  check(work: Work, isQuick: boolean): void {
    const { usedBytes } = this.#differences
    const roomBytes = this.#bytesMax - usedBytes
    if (isQuick && Math.min(roomBytes, this.freeBytes) > ampleBytes) return
    const growth = (this.#pragma("page_count") - this.#pragma("freelist_count")) * pageBytes - usedBytes
    if (growth > slackBytes ? growth > roomBytes : roomBytes <= 0 && isAdding(work)) throw overLimit()
    this.#checkDisk(copies * Math.max(growth, this.#differences.uncommittedBytes))
  }

  /** The temporary file of `vacuum` and the writer's WAL are two further copies. */
  checkVacuum(): void {
    this.#checkDisk((copies + 2) * this.#differences.usedBytes)
  }

  #checkDisk(neededBytes: number): void {
    if (this.measure() < spareBytes + neededBytes) throw new Refusal("Full", diskFull)
  }

  /** Explains SQLite's error "database or disk is full", after which temporary files are gone. */
  readonly explainFull = (): Refusal => {
    const isOverrun = this.#differences.uncommittedBytes >= overrunBytes / 4
    if (isOverrun && !this.#isDiskTighter && this.measure() >= ampleBytes) return overLimit()
    return isOverrun || this.measure() < ampleBytes
      ? new Refusal("Full", diskFull)
      : new Refusal("Limit", `temporary files have filled the leader's disk, or ${exhausted}`)
  }
}
