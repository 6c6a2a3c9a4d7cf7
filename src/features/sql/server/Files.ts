/**
 * Reads, writes and removes the files of a database. Up to feature level 3, a snapshot contains
 * these files byte for byte:
 *
 * ```
 * content = format u8 · index f64 · term f64 · main size f64 · main file · write-ahead log
 * ```
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Fs from "node:fs"
import { dirname } from "node:path"
import { orUndefined } from "../model/Messages.ts"
import type { Position } from "../pages/PageLedger.ts"

const format = 1
const headerBytes = 25
const pieceBytes = 256 << 10

/**
 * A restore syncs after this many bytes, because one long sync at its end would delay the syncs of
 * the Raft log.
 */
const unsyncedBytesMax = 16 << 20

/** The disk space that must stay free for the Raft log when a database is copied. */
export const spareBytes = 256 << 20

const retired = ".retired"

export class FileError extends Data.TaggedError("FileError")<{ readonly message: string; readonly isFatal: boolean }> {}

const afterFailedSync = "Check the disk, and start the server again, which rebuilds the file"

type Operation = "open" | "close" | "read" | "write" | "fsync" | "rename" | "rm" | "link" | "copyFile" | "truncate"

export interface Header extends Position {
  readonly mainBytes: number
}

const encodeHeader = ({ index, mainBytes, term }: Header): Uint8Array => {
  const header = Buffer.alloc(headerBytes, format)
  for (const [i, number] of [index, term, mainBytes].entries()) header.writeDoubleBE(number, 1 + 8 * i)
  return header
}

const decodeHeader = (header: Buffer): Header => {
  if (header[0] !== format) {
    throw new Error(
      `a database of the snapshot has format ${header[0]}, and this version of Titan reads formats 1 to 4`
    )
  }
  return { index: header.readDoubleBE(1), term: header.readDoubleBE(9), mainBytes: header.readDoubleBE(17) }
}

/** Returns the path of the temporary copy from which a leader converts a database to pages. */
export const convertedCopyOf = (path: string): string => `${path}-converted`

/** Removes that copy, which stays behind if the server crashes. */
export const removeConvertedCopy = (path: string): void => {
  for (const end of ["", "-journal"]) Fs.rmSync(convertedCopyOf(path) + end, { force: true })
}

/** Runs a file operation until it succeeds, or its error is fatal. */
export type Persist = <A>(operation: Effect.Effect<A, FileError>) => Effect.Effect<A>

export class Files {
  readonly path: string
  readonly #isBlocking: boolean
  readonly #persist: Persist

  /** With `isBlocking`, all file operations are synchronous, so that simulations repeat exactly. */
  constructor(path: string, isBlocking: boolean, persist: Persist) {
    this.path = path
    this.#isBlocking = isBlocking
    this.#persist = persist
  }

  #call(name: Operation, ...values: ReadonlyArray<unknown>): Effect.Effect<number, FileError> {
    // Never retry a failed sync. A second one can succeed without the pages that the first has
    // lost.
    const isFatal = name === "fsync"
    const failed = (error: unknown): FileError =>
      new FileError({ message: isFatal ? `${error}. ${afterFailedSync}` : String(error), isFatal })
    if (this.#isBlocking) return Effect.try({ try: () => Reflect.apply(Fs[`${name}Sync`], Fs, values), catch: failed })
    // Don't allow interruption, because a finalizer could then close the descriptor while the
    // operation still uses it.
    return Effect.uninterruptible(Effect.callback((resume) => {
      const done = (error: unknown, result: number): void =>
        resume(error ? Effect.fail(failed(error)) : Effect.succeed(result))
      Reflect.apply(Fs[name], Fs, [...values, done])
    }))
  }

  #open(path: string, flags: string): Effect.Effect<number, never, Scope.Scope> {
    return Effect.acquireRelease(
      this.#persist(this.#call("open", path, flags, 0o600)),
      (file) => Effect.ignore(this.#call("close", file)),
      { interruptible: true }
    )
  }

  #syncDirectory(): Effect.Effect<void> {
    // Windows can't open a directory.
    if (process.platform === "win32") return Effect.void
    return Effect.scoped(
      Effect.flatMap(this.#open(dirname(this.path), "r"), (it) => this.#persist(this.#call("fsync", it)))
    )
  }

  #pieces(file: number, size: number): Stream.Stream<Uint8Array> {
    return Stream.unfold(0, (at) => {
      if (at >= size) return Effect.undefined
      const piece = Buffer.allocUnsafe(Math.min(pieceBytes, size - at))
      return Effect.flatMap(
        Effect.orDie(this.#call("read", file, piece, 0, piece.length, at)),
        (length) =>
          length === 0
            ? Effect.die(new Error(`${this.path} has become shorter`))
            : Effect.succeed([piece.subarray(0, length), at + length] as const)
      )
    })
  }

  /**
   * Returns the files as the content of a snapshot. It opens them before the stream runs, so that
   * the stream can still read them after a restore has replaced them.
   */
  readonly copy = Effect.fnUntraced(
    function*(this: Files, position: Position, [mainBytes, logBytes]: readonly [number, number]) {
      const main = this.#pieces(yield* this.#open(this.path, "r"), mainBytes)
      const log = logBytes === 0 ? Stream.empty : this.#pieces(yield* this.#open(`${this.path}-wal`, "r"), logBytes)
      return Stream.succeed(encodeHeader({ ...position, mainBytes })).pipe(Stream.concat(main), Stream.concat(log))
    }
  )

  /** Reads from the offset `at`. If the file ends early, the rest of `into` stays unchanged. */
  read(file: number, into: Uint8Array, at: number): Effect.Effect<unknown> {
    return this.#persist(this.#call("read", file, into, 0, into.length, at))
  }

  sync(file: number): Effect.Effect<unknown> {
    return this.#persist(this.#call("fsync", file))
  }

  /**
   * Makes a second database at the path `name`: a hard link to the main file, and a copy of the
   * first `walBytes` of the WAL. On a file system without hard links, the main file is copied too.
   */
  fork(name: string, walBytes: number): Effect.Effect<void, FileError> {
    const copied = (end: string) => this.#call("copyFile", this.path + end, name + end, Fs.constants.COPYFILE_FICLONE)
    return Effect.catch(this.#call("link", this.path, name), () => copied("")).pipe(
      Effect.andThen(copied("-wal")),
      Effect.andThen(this.#call("truncate", `${name}-wal`, walBytes))
    )
  }

  exists(): boolean {
    return Fs.existsSync(this.path)
  }

  /** Deletes the database. The main file goes first, because SQLite ignores a WAL without it. */
  remove(): Effect.Effect<void> {
    return Effect.andThen(this.unlink(this.path, ["", "-wal", "-shm", retired]), this.#syncDirectory())
  }

  /** Records that the database must not be used again, not even after a restart. */
  retire(): Effect.Effect<void> {
    return Effect.andThen(Effect.scoped(this.#open(this.path + retired, "w")), this.#syncDirectory())
  }

  isRetired(): boolean {
    return Fs.existsSync(this.path + retired)
  }

  /**
   * Returns true if a second file of this size fits on the disk, and still leaves the space that
   * the node reserves for a database.
   */
  hasRoomFor(bytes: number): boolean {
    const disk = orUndefined(() => Fs.statfsSync(dirname(this.path)))
    return disk !== undefined && disk.bavail * disk.bsize >= 3 * bytes + spareBytes
  }

  unlink(name: string, ends: ReadonlyArray<string>): Effect.Effect<unknown> {
    return Effect.forEach(ends, (end) => this.#persist(this.#call("rm", name + end, { force: true })))
  }

  #write(file: number, bytes: Uint8Array, at: number): Effect.Effect<void> {
    if (bytes.length === 0) return Effect.void
    return Effect.flatMap(
      this.#persist(this.#call("write", file, bytes, 0, bytes.length, at)),
      (length) => this.#write(file, bytes.subarray(length), at + length)
    )
  }

  /**
   * Prepares to receive a database into temporary files. `write` puts the first `mainBytes` into
   * the main file and the rest into the WAL. `finish` renames both files to their final names.
   */
  readonly incoming = Effect.fnUntraced(function*(this: Files, mainBytes: number) {
    const mainPath = `${this.path}.new`
    const logPath = `${this.path}.new-wal`
    const main = yield* this.#open(mainPath, "w")
    const log = yield* this.#open(logPath, "w")
    let at = 0
    const write = (piece: Uint8Array): Effect.Effect<void> => {
      const from = at
      const inMain = Math.max(0, Math.min(piece.length, mainBytes - at))
      at += piece.length
      const isDue = Math.floor(at / unsyncedBytesMax) > Math.floor(from / unsyncedBytesMax)
      return this.#write(main, piece.subarray(0, inMain), from).pipe(
        Effect.andThen(this.#write(log, piece.subarray(inMain), from + inMain - mainBytes)),
        Effect.andThen(isDue ? this.#persist(this.#call("fsync", inMain > 0 ? main : log)) : Effect.void)
      )
    }
    const install = (file: number, from: string, to: string) =>
      this.#persist(this.#call("fsync", file)).pipe(
        Effect.andThen(this.#persist(this.#call("rename", from, to))),
        Effect.andThen(this.#syncDirectory())
      )
    return {
      write,
      finish: Effect.andThen(install(log, logPath, `${this.path}-wal`), install(main, mainPath, this.path))
    }
  })

  /**
   * Writes the files from a snapshot's content, and returns the snapshot's log position. It first
   * calls `makeRoom`, which either removes the present files and returns true, or returns false to
   * keep them. In that case nothing is written.
   */
  restore<E>(
    content: Stream.Stream<Uint8Array, E>,
    makeRoom: (position: Position) => Effect.Effect<boolean>
  ): Effect.Effect<Position, E> {
    return Effect.scoped(Effect.gen({ self: this }, function*() {
      let beginning = Buffer.alloc(0)
      let header: Header | undefined
      let target: { write: (piece: Uint8Array) => Effect.Effect<void>; finish: Effect.Effect<void> } | undefined
      const scope = yield* Effect.scope
      const begin = Effect.gen({ self: this }, function*() {
        header = decodeHeader(beginning)
        if (!(yield* makeRoom(header))) return
        target = yield* Scope.provide(this.incoming(header.mainBytes), scope)
        yield* target.write(beginning.subarray(headerBytes))
      })
      const take = (piece: Uint8Array): Effect.Effect<void> => {
        if (header !== undefined) return target?.write(piece) ?? Effect.void
        beginning = Buffer.concat([beginning, piece])
        return beginning.length < headerBytes ? Effect.void : begin
      }
      const isWanted = (): boolean => header === undefined || target !== undefined
      yield* Stream.runForEachWhile(content, (piece) => Effect.map(take(piece), isWanted))
      if (target !== undefined) yield* target.finish
      return header ?? (yield* Effect.die(new Error("a database of the snapshot is empty")))
    }))
  }
}
