/**
 * Simulates a power loss on real files: undoes the operations of a killed process that were not
 * durable, as recorded by `faultyDisk.ts`.
 */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { bytesOf, cut, type Data, Journal, keptDirectory, type Name, pieceLength } from "./diskJournal.ts"

/** The faults of a disk. */
export interface Faults {
  /** Delay of each sync and of each synchronous write. */
  readonly syncDelayMs?: number
  /** No change begins. */
  readonly stall?: boolean
  /** No space is left: growing a file or creating one fails with ENOSPC. */
  readonly full?: boolean
  /** Syncs and synchronous writes fail with EIO, and their data never becomes durable. */
  readonly failSync?: boolean
  /** Each write writes only half of its data. */
  readonly shortWrites?: boolean
  /** Reading from files fails with EIO. */
  readonly failRead?: boolean
}

export const controlName = "control.json"
export const rootName = "root"
const sectorBytes = 512

/** Returns the file that exists once the disk has given this process an error. */
export const errorMark = (control: string, pid: number): string => Path.join(control, `error-${pid}`)

/** Replaces all faults of the disk with this control directory. */
export const setFaults = (control: string, faults: Faults): void => {
  const path = Path.join(control, controlName)
  Fs.mkdirSync(control, { recursive: true })
  Fs.writeFileSync(`${path}.new`, JSON.stringify(faults))
  Fs.renameSync(`${path}.new`, path)
}

/** Options and environment variables that start a process with a faulty disk. */
export const faultyDisk = (control: string) => ({
  nodeOptions: ["--import", Path.join(import.meta.dirname, "faultyDisk.ts")],
  env: { FAULTY_DISK: control }
})

export interface Taken {
  /** Number of writes that were undone or torn. */
  readonly writes: number
  /** Number of creations, renames and deletions that were undone. */
  readonly names: number
}

/** Returns a number from 0 up to but not including `below`, as the seed decides. */
type Choose = (below: number) => number

const chooser = (seed: number): Choose => {
  let state = seed >>> 0
  return (below) => {
    // mulberry32
    state = (state + 0x6d2b79f5) >>> 0
    let t = Math.imul(state ^ (state >>> 15), state | 1)
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61)
    return Math.floor((((t ^ (t >>> 14)) >>> 0) / 0x100000000) * below)
  }
}

/** Returns the paths of all files below a directory, by inode number. */
const filesBelow = (directory: string): ReadonlyArray<readonly [number, string]> =>
  Fs.existsSync(directory)
    ? Fs.readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
      const path = Path.join(directory, entry.name)
      return entry.isDirectory() ? filesBelow(path) : [[Fs.statSync(path).ino, path] as const]
    })
    : []

const undo = (fd: number, data: Data, isLost: (sector: number) => boolean, size: number): void => {
  for (const piece of data.before) {
    const end = piece.at + pieceLength(piece)
    for (let sector = Math.floor(piece.at / sectorBytes); sector * sectorBytes < end; sector++) {
      if (!isLost(sector)) continue
      for (const part of cut(piece, sector * sectorBytes, (sector + 1) * sectorBytes)) {
        Fs.writeSync(fd, bytesOf(part), 0, pieceLength(part), part.at)
      }
    }
  }
  Fs.ftruncateSync(fd, size)
}

/**
 * Undoes writes of one file, the latest first: all of them, or those after a chosen one and perhaps
 * some sectors of that one.
 */
const undoData = (path: string, all: ReadonlyArray<Data>, choose: Choose | undefined): number => {
  const kept = choose === undefined ? 0 : choose(all.length + 1)
  const fd = Fs.openSync(path, "r+")
  for (const data of all.slice(kept).toReversed()) {
    const isTorn = choose !== undefined && data === all[kept] && choose(2) === 0
    const size = isTorn && choose(2) === 0 ? data.sizeAfter : Math.max(data.sizeBefore, data.sizeMin)
    undo(fd, data, isTorn ? () => choose(2) === 0 : () => true, size)
  }
  Fs.closeSync(fd)
  return all.length - kept
}

/** Undoes a change of names; returns false if a later change has replaced it. */
const undoName = (control: string, { from, kept, kind, path }: Name): boolean => {
  const isThere = Fs.existsSync(path)
  const bringBack = () => kept !== undefined && Fs.renameSync(Path.join(keptDirectory(control), kept), path)
  if (kind === "Delete") {
    if (!isThere) bringBack()
    return !isThere
  }
  if (!isThere) return false
  if (kind === "Rename" && from !== undefined) {
    Fs.renameSync(path, from)
    bringBack()
  } else Fs.rmSync(path, { recursive: true })
  return true
}

/**
 * Leaves the data directory as a power loss could. Call it only after the process has ended.
 * Without a seed, undoes all operations that were not durable. With a seed, undoes a random choice
 * of them:
 *
 * - of each file's writes, those after some point, with perhaps some sectors of the write at that
 *   point
 * - of creations and renames, those after some point
 * - of deletions, any
 */
export const losePower = (control: string, { seed }: { readonly seed?: number } = {}): Taken => {
  const root = Fs.readFileSync(Path.join(control, rootName), "utf8")
  const journal = new Journal(control)
  const choose = seed === undefined ? undefined : chooser(seed)
  const places = new Map([...filesBelow(keptDirectory(control)), ...filesBelow(root)])
  let writes = 0
  const data = [...journal.data.values()].toSorted((a, b) => a.n - b.n)
  for (const inode of new Set(data.map((one) => one.inode))) {
    const path = places.get(inode)
    if (path !== undefined) writes += undoData(path, data.filter((one) => one.inode === inode), choose)
  }
  const all = [...journal.names.values()].toSorted((a, b) => a.n - b.n)
  const kept = choose === undefined ? 0 : choose(all.length + 1)
  let names = 0
  for (const [i, name] of [...all.entries()].toReversed()) {
    const stays = choose !== undefined && (name.kind === "Delete" ? choose(2) === 0 : i < kept)
    if (!stays && undoName(control, name)) names++
  }
  journal.forget()
  journal.close()
  return { writes, names }
}
