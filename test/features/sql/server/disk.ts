/**
 * Follows the files of a database, and tells what a power loss could leave of them. It sees the
 * calls of node:fs. For a checkpoint it assumes SQLite's documented order: a sync of the WAL, the
 * writes to the main file, and a sync of that.
 */
import { Buffer } from "node:buffer"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"

const sectorBytes = 512

/** The files by the end of their names. */
export type Image = ReadonlyMap<string, Buffer>

interface File {
  /** Keeps the number of the inode from being used again. */
  readonly descriptor: number
  /** The content at the last sync, and each one since. */
  versions: Array<Buffer>
}

type Below = (max: number) => number

/** Takes runs of sectors from any of the versions. */
const torn = (versions: ReadonlyArray<Buffer>, below: Below): Buffer => {
  // The synced version and the latest are the most likely ones.
  const draw = (): Buffer => versions.at([0, -1, below(versions.length)][below(3)] ?? 0) ?? Buffer.alloc(0)
  const left = Buffer.alloc(draw().length)
  // A truncation happens as a whole or not at all, so it leaves no zeros in a longer file.
  versions[0]?.copy(left)
  const runMax = [1, 16, 200, 10_000][below(4)] ?? 1
  for (let at = 0, end = 0; at < left.length; at = end) {
    end = at + sectorBytes * (1 + below(runMax))
    draw().subarray(at, end).copy(left, at)
  }
  return left
}

export class Disk {
  readonly #path: string
  readonly #files = new Map<number, File>()
  /** The names at the last sync of the directory, and after each change since. */
  #listings: Array<ReadonlyMap<string, File>> = []
  #isLooking = false

  constructor(path: string) {
    this.#path = path
  }

  #look(): void {
    const listing = new Map<string, File>()
    for (const end of ["", "-wal", ".new", ".new-wal", ".retired"]) {
      const inode = Fs.statSync(this.#path + end, { throwIfNoEntry: false })?.ino
      if (inode === undefined) continue
      const file = this.#files.get(inode) ?? { descriptor: Fs.openSync(this.#path + end, "r"), versions: [Buffer.of()] }
      const bytes = Fs.readFileSync(this.#path + end)
      if (file.versions.at(-1)?.equals(bytes) !== true) file.versions.push(bytes)
      this.#files.set(inode, file)
      listing.set(end, file)
    }
    this.#listings.push(listing)
  }

  #sync(stats: Fs.Stats): void {
    const file = this.#files.get(stats.ino)
    if (file !== undefined) file.versions = file.versions.slice(-1)
    if (stats.isDirectory()) this.#listings = this.#listings.slice(-1)
  }

  cut(below: Below): Image {
    const listing = this.#listings[below(this.#listings.length)] ?? new Map<string, File>()
    return new Map([...listing].map(([end, { versions }]) => [end, torn(versions, below)]))
  }

  /** Calls `onMoment` after each change, until the result is called. */
  follow(onMoment: (name: string) => void): () => void {
    const moment = (name: string): void => {
      if (this.#isLooking) return
      this.#isLooking = true
      this.#look()
      onMoment(name)
      this.#isLooking = false
    }
    const spies = (["writeSync", "renameSync", "rmSync", "fsyncSync"] as const).map((name) => {
      const original = Fs[name]
      return vi.spyOn(Fs, name).mockImplementation((...values: ReadonlyArray<unknown>) => {
        const result = Reflect.apply(original, Fs, values)
        moment(name)
        if (name === "fsyncSync") this.#sync(Fs.fstatSync(values[0] as number))
        return result
      })
    })
    const { exec } = DatabaseSync.prototype
    const sync = (end: string): void => this.#sync(Fs.statSync(this.#path + end))
    const spy = vi.spyOn(DatabaseSync.prototype, "exec").mockImplementation(function(this: DatabaseSync, sql) {
      if (sql.includes("wal_checkpoint(passive)")) sync("-wal")
      exec.call(this, sql)
      if (!sql.includes("wal_checkpoint")) return
      moment("checkpoint")
      sync("")
    })
    syncBuiltinESMExports()
    return () => {
      for (const one of [...spies, spy]) one.mockRestore()
      syncBuiltinESMExports()
      for (const { descriptor } of this.#files.values()) Fs.closeSync(descriptor)
    }
  }
}
