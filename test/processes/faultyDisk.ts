/**
 * Injects disk faults into a process without its knowledge: `node --import …/faultyDisk.ts
 * dist/main.js serve --data-dir D …`, with FAULTY_DISK set to a control directory. Does nothing
 * without FAULTY_DISK.
 *
 * The module replaces the calls of node:fs that change files in D. `control.json` in the control
 * directory contains the faults (`Faults`). They apply to every call that begins after the file was
 * written; calls that a stall holds continue soon after it ends. Operations that are not durable
 * yet are recorded in the control directory (`diskJournal.ts`), so that `powerLoss.ts` can undo
 * them after the process was killed.
 *
 * A control directory belongs to one data directory. If you delete one, delete the other as well.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import * as Path from "node:path"
import { Journal, keptDirectory, type Piece } from "./diskJournal.ts"
import { controlName, errorMark, type Faults, rootName } from "./powerLoss.ts"

type Failure = NodeJS.ErrnoException | null
type Done<A extends ReadonlyArray<unknown> = []> = (error: Failure, ...rest: A) => void

/** An open file or directory of the data directory. */
interface Opened {
  readonly path: string
  readonly inode: number
  readonly isDirectory: boolean
  readonly isSynchronous: boolean
}

const { O_CREAT, O_DSYNC, O_EXCL, O_RDWR, O_SYNC, O_TRUNC, O_WRONLY } = Fs.constants
const pollMs = 10

const flagsOf = (flags: unknown): number => {
  if (typeof flags === "number") return flags
  const named: Record<string, number> = {
    "r": 0,
    "r+": O_RDWR,
    "w": O_WRONLY | O_CREAT | O_TRUNC,
    "wx": O_WRONLY | O_CREAT | O_EXCL | O_TRUNC,
    "wx+": O_RDWR | O_CREAT | O_EXCL | O_TRUNC
  }
  const found = named[String(flags)]
  if (found === undefined) throw new Error(`the faulty disk does not know how to open a file with ${String(flags)}`)
  return found
}

const dataDirectory = (): string | undefined => {
  const { argv, env } = process
  const i = argv.findIndex((word) => word === "--data-dir" || word.startsWith("--data-dir="))
  const named = argv[i]?.includes("=") === true ? argv[i].slice("--data-dir=".length) : argv[i + 1]
  const found = i === -1 ? env["FAULTY_DISK_DATA"] ?? env["TITAN_DATA_DIR"] : named
  return found === undefined ? undefined : Path.resolve(found)
}

const install = (control: string, root: string): void => {
  const real = { ...Fs }
  real.mkdirSync(keptDirectory(control), { recursive: true })
  real.writeFileSync(Path.join(control, rootName), root)
  const journal = new Journal(control)
  const opened = new Map<number, Opened>()
  /** Operations that the kernel has not finished. A sync that begins now does not cover them. */
  const underWay = new Set<number>()
  const held: Array<() => void> = []

  const failure = (code: string, call: string): NodeJS.ErrnoException => {
    real.writeFileSync(errorMark(control, process.pid), code)
    return Object.assign(new Error(`${code}: injected disk fault, ${call}`), { code, syscall: call })
  }

  let faults: Faults = {}
  let seen = ""
  const refresh = (): Faults => {
    const path = Path.join(control, controlName)
    const stat = real.statSync(path, { bigint: true, throwIfNoEntry: false })
    const version = stat === undefined ? "" : `${stat.ino} ${stat.mtimeNs} ${stat.size}`
    if (version === seen) return faults
    try {
      faults = stat === undefined ? {} : JSON.parse(real.readFileSync(path, "utf8"))
      seen = version
    } catch {
      // The file is being written; the next call reads it.
    }
    return faults
  }

  const timer = setInterval(() => {
    if (refresh().stall === true) return
    timer.unref()
    for (const go of held.splice(0)) go()
  }, pollMs).unref()

  /** Starts a change unless the disk stalls, in which case it waits. */
  const begin = (go: () => void): void => {
    if (refresh().stall !== true && held.length === 0) return go()
    held.push(go)
    timer.ref()
  }

  /** Starts an operation that waits for the physical disk, after the injected delay. */
  const beginSync = (go: () => void): void =>
    begin(() => {
      const delayMs = faults.syncDelayMs ?? 0
      if (delayMs > 0) setTimeout(go, delayMs)
      else go()
    })

  const isWatched = (path: string): boolean => path === root || path.startsWith(root + Path.sep)
  const settledOf = (is: (one: { readonly n: number }) => boolean, all: Iterable<{ readonly n: number }>) =>
    [...all].filter((one) => is(one) && !underWay.has(one.n) && !journal.lost.has(one.n)).map(({ n }) => n)
  const unsynced = ({ inode, isDirectory, path }: Opened): ReadonlyArray<number> =>
    isDirectory
      ? settledOf(({ n }) => journal.names.get(n)?.directory === path, journal.names.values())
      : settledOf(({ n }) => journal.data.get(n)?.inode === inode, journal.data.values())

  /** Records a change of data before it is made; returns its number. */
  const noteData = (fd: number, inode: number, at: number, length: number, sizeAfter: number | undefined): number => {
    const sizeBefore = real.fstatSync(fd).size
    const there = Math.max(0, Math.min(length, sizeBefore - at))
    const n = journal.next()
    underWay.add(n)
    const zeros: ReadonlyArray<Piece> = length > there ? [{ at: at + there, zeros: length - there }] : []
    journal.note({
      _tag: "Data",
      n,
      inode,
      at,
      length,
      sizeBefore,
      sizeAfter: sizeAfter ?? Math.max(sizeBefore, at + length),
      sizeMin: 0,
      before: [...there > 0 ? [pieceOf(inode, fd, at, there)] : [], ...zeros]
    })
    return n
  }

  const pieceOf = (inode: number, fd: number, at: number, length: number): Piece => {
    const bytes = Buffer.alloc(length)
    // Opens the file again for reading, because `fd` may be write-only.
    const readable = real.openSync(`/proc/self/fd/${fd}`, "r")
    try {
      if (real.fstatSync(readable).ino !== inode) throw new Error("not the same file")
      real.readSync(readable, bytes, 0, length, at)
    } finally {
      real.closeSync(readable)
    }
    return bytes.some((byte) => byte !== 0) ? { at, bytes: bytes.toString("base64") } : { at, zeros: length }
  }

  /** Keeps the file at `path`, which is about to lose its name. */
  const keep = (n: number, path: string): string | undefined => {
    if (real.lstatSync(path, { throwIfNoEntry: false })?.isFile() !== true) return undefined
    const kept = Path.join(keptDirectory(control), String(n))
    try {
      real.linkSync(path, kept)
    } catch {
      real.copyFileSync(path, kept)
    }
    return String(n)
  }

  /** Records a change of names and makes it; removes the record if the change fails. */
  const changeNames = (
    kind: "Create" | "MakeDirectory" | "Rename" | "Delete",
    path: string,
    from: string | undefined,
    make: (done: Done<ReadonlyArray<never>>) => void,
    done: Done
  ): void => {
    const n = journal.next()
    const kept = kind === "Delete" || kind === "Rename" ? keep(n, path) : undefined
    underWay.add(n)
    journal.note({
      _tag: "Name",
      n,
      kind,
      directory: Path.dirname(path),
      path,
      ...from === undefined ? {} : { from },
      ...kept === undefined ? {} : { kept }
    })
    make((error) => {
      underWay.delete(n)
      if (error !== null) journal.note({ _tag: "Dropped", of: [n] })
      done(error)
    })
  }

  const remember = (fd: number, path: string, flags: number): Opened => {
    const stat = real.fstatSync(fd)
    const isSynchronous = (flags & (O_DSYNC | O_SYNC)) !== 0
    const found: Opened = { path, inode: stat.ino, isDirectory: stat.isDirectory(), isSynchronous }
    opened.set(fd, found)
    return found
  }

  const open = (path: string, flags: number, mode: number, done: Done<[number?]>): void => {
    const isNew = (flags & O_CREAT) !== 0 && !real.existsSync(path)
    if (isNew && refresh().full === true) return done(failure("ENOSPC", "open"))
    // Truncation is recorded as a change of its own.
    const truncates = !isNew && (flags & O_TRUNC) !== 0 && (flags & O_EXCL) === 0
    let fd = -1
    const then = (error: Failure) => {
      if (error !== null) return done(error)
      const { inode } = remember(fd, path, flags)
      if (isNew) journal.note({ _tag: "Born", inode })
      if (!truncates) return done(null, fd)
      truncate(fd, inode, 0, (failed) => done(failed, fd))
    }
    const make = (made: Done<ReadonlyArray<never>>) =>
      real.open(path, truncates ? flags & ~O_TRUNC : flags, mode, (error, found) => {
        fd = found
        made(error)
      })
    if (isNew) begin(() => changeNames("Create", path, undefined, make, then))
    else make(then)
  }

  const truncate = (fd: number, inode: number, length: number, done: Done): void => {
    const n = noteData(fd, inode, length, Math.max(0, real.fstatSync(fd).size - length), length)
    real.ftruncate(fd, length, (error) => {
      underWay.delete(n)
      done(error)
    })
  }

  const write = (fd: number, file: Opened, bytes: Uint8Array, position: number, done: Done<[number]>): void => {
    const { failSync, full, shortWrites } = refresh()
    const room = full === true ? Math.max(0, real.fstatSync(fd).size - position) : Infinity
    if (room === 0 && bytes.length > 0) return done(failure("ENOSPC", "write"), 0)
    const length = Math.min(room, shortWrites === true ? Math.max(1, bytes.length >> 1) : bytes.length)
    const n = noteData(fd, file.inode, position, length, undefined)
    real.write(fd, bytes, 0, length, position, (error, count) => {
      underWay.delete(n)
      if (error !== null || !file.isSynchronous) return done(error, count)
      journal.note({ _tag: failSync === true ? "Lost" : "Durable", of: [n] })
      if (failSync === true) done(failure("EIO", "write"), 0)
      else done(null, count)
    })
  }

  const sync = (name: "fsync" | "fdatasync", fd: number, file: Opened, done: Done): void => {
    const of = unsynced(file)
    if (refresh().failSync === true) {
      if (!file.isDirectory) journal.note({ _tag: "Lost", of })
      return done(failure("EIO", name))
    }
    real[name](fd, (error) => {
      if (of.length > 0) journal.note({ _tag: error === null ? "Durable" : "Lost", of })
      done(error)
    })
  }

  const lastOf = <A>(args: ReadonlyArray<unknown>): A => args[args.length - 1] as A
  Object.assign(Fs, {
    open: (...args: Parameters<typeof Fs.open>) => {
      const path = Path.resolve(String(args[0]))
      if (!isWatched(path)) return real.open(...args)
      const [, flags, mode] = args as ReadonlyArray<unknown>
      open(path, flagsOf(flags), typeof mode === "number" ? mode : 0o666, lastOf(args))
    },
    close: (fd: number, done: Done) => {
      opened.delete(fd)
      real.close(fd, done)
    },
    write: (...args: [number, Uint8Array, number, number, number, Done<[number]>]) => {
      const [fd, bytes, from, length, position, done] = args
      const file = opened.get(fd)
      if (file === undefined) return real.write(...args)
      const start = file.isSynchronous ? beginSync : begin
      start(() => write(fd, file, bytes.subarray(from, from + length), position, done))
    },
    writev: (...args: [number, ReadonlyArray<Uint8Array>, number, Done<[number]>]) => {
      const [fd, pieces, position, done] = args
      if (!opened.has(fd)) return real.writev(...args)
      const bytes = Buffer.concat(pieces)
      Fs.write(fd, bytes, 0, bytes.length, position, done)
    },
    ftruncate: (fd: number, length: number, done: Done) => {
      const file = opened.get(fd)
      if (file === undefined) return real.ftruncate(fd, length, done)
      begin(() => truncate(fd, file.inode, length, done))
    },
    read: (...args: Parameters<typeof Fs.read>) => {
      const isFailing = opened.get(args[0])?.isDirectory === false && refresh().failRead === true
      if (!isFailing) return real.read(...args)
      setImmediate(lastOf<Done>(args), failure("EIO", "read"))
    },
    rename: (from: string, to: string, done: Done) => {
      const source = Path.resolve(from)
      const target = Path.resolve(to)
      if (!isWatched(target)) return real.rename(from, to, done)
      begin(() => changeNames("Rename", target, source, (made) => real.rename(from, to, made), done))
    },
    unlink: (path: string, done: Done) => {
      const target = Path.resolve(path)
      if (!isWatched(target)) return real.unlink(path, done)
      begin(() => changeNames("Delete", target, undefined, (made) => real.unlink(path, made), done))
    },
    mkdir: (path: string, options: Fs.MakeDirectoryOptions, done: Done) => {
      const target = Path.resolve(path)
      if (!isWatched(target) || real.existsSync(target)) return real.mkdir(path, options, (error) => done(error))
      if (refresh().full === true) return done(failure("ENOSPC", "mkdir"))
      const make = (made: Done<ReadonlyArray<never>>) => real.mkdir(path, options, (error) => made(error))
      begin(() => changeNames("MakeDirectory", target, undefined, make, done))
    }
  })
  for (const name of ["fsync", "fdatasync"] as const) {
    Object.assign(Fs, {
      [name]: (fd: number, done: Done) => {
        const file = opened.get(fd)
        if (file === undefined) {
          // The parent directory is synced to make the name of the data directory durable.
          if (!real.fstatSync(fd).isDirectory()) return real[name](fd, done)
          const path = real.readlinkSync(`/proc/self/fd/${fd}`)
          const above = { path, inode: 0, isDirectory: true, isSynchronous: false }
          return beginSync(() => sync(name, fd, above, done))
        }
        beginSync(() => sync(name, fd, file, done))
      }
    })
  }
  syncBuiltinESMExports()
}

const control = process.env["FAULTY_DISK"]
const root = dataDirectory()
if (control !== undefined && root !== undefined) install(Path.resolve(control), root)
