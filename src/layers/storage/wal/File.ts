/**
 * The file operations that the write-ahead log and snapshots need, as Effects that fail with
 * `StorageError`.
 *
 * They wrap the callback API of node:fs, because promises on a FileHandle cost 10-30 % more, and
 * the platform's FileSystem has neither positional writes nor fdatasync. None of them can be
 * interrupted: if a file were closed while the kernel still works on a call, the call could hit the
 * next file with the same descriptor.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { StorageError } from "../../../services/Storage.ts"
import { shellWord } from "../../../services/text/Wording.ts"

type Failure = NodeJS.ErrnoException | null

const advice = "The node must stop: the contents of the disk are unknown until the next start reads them"

/**
 * Returns the message of a failed system call, followed by `advice`. Deno's error for a missing
 * permission already says what to do, so no advice is added to it. That error may quote the address
 * of the lock socket, which contains a NUL character, so NUL is replaced by `@`.
 */
const explain = ({ message, name }: Error): string =>
  name === "NotCapable" ? `Deno denies it: ${message.replaceAll("\0", "@")}` : `${message}. ${advice}`

/**
 * Converts the error of a system call to a `StorageError`. `doing` is the verb for the message, as
 * in "could not read PATH".
 */
export const failure = (doing: string, path: string, error: NodeJS.ErrnoException): StorageError =>
  error.code === "ENOSPC" || error.code === "EDQUOT"
    ? new StorageError({
      reason: "DiskFull",
      path,
      message:
        `could not ${doing} ${path}: the disk is full (${error.code}). Free space, then restart this server if it has stopped`
    })
    : new StorageError({ reason: "Failed", path, message: `could not ${doing} ${path}: ${explain(error)}` })

/** Returns the error for work that was refused before it changed any file. */
export const refused = (path: string, message: string): StorageError =>
  new StorageError({ reason: "Failed", path, message: `${message}. Nothing was changed` })

/** Returns the reason why this process may not sync files, if there is one. */
export const permissionProblem = (): string | undefined => {
  try {
    // Probe with a descriptor that no file has. Node checks the permission before the descriptor,
    // so the error code shows whether syncs are allowed.
    if (process.permission !== undefined) Fs.fsyncSync(2 ** 31 - 1)
    return undefined
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ERR_ACCESS_DENIED"
      ? "servers do not run under node --permission, which forbids syncing files whatever else is allowed. Start Node " +
        "without that option, also in NODE_OPTIONS; clients can keep it"
      : undefined
  }
}

const call = <A>(
  doing: string,
  path: string,
  run: (done: (error: Failure, value: A) => void) => void
): Effect.Effect<A, StorageError> =>
  Effect.uninterruptible(
    Effect.callback<A, StorageError>((resume) =>
      run((error, value) => resume(error === null ? Effect.succeed(value) : Effect.fail(failure(doing, path, error))))
    )
  )

const command = (
  doing: string,
  path: string,
  run: (done: (error: Failure) => void) => void
): Effect.Effect<void, StorageError> => call<void>(doing, path, (done) => run((error) => done(error ?? null)))

/** Only the server's own user may read its data. */
const modeOfFiles = 0o600
const modeOfDirectories = 0o700

/** Opens `path` with the flags of `fs.open`. */
export const open = (path: string, flags: string | number): Effect.Effect<number, StorageError> =>
  call("open", path, (done) => Fs.open(path, flags, modeOfFiles, done))

/**
 * A file descriptor whose writes are durable, together with the metadata for reading them, once
 * they return. With O_DSYNC, one system call and one trip to the thread pool replace a write and an
 * fdatasync. Only Linux uses it: macOS accepts O_DSYNC but leaves the bytes in the drive's cache,
 * whereas Node's fdatasync flushes that cache.
 */
export type SynchronousFd = number & { readonly [synchronous]: true }
declare const synchronous: unique symbol

const { O_CREAT, O_DSYNC, O_EXCL, O_RDWR } = Fs.constants
const isSynchronous = process.platform === "linux"
const synchronously = O_RDWR | (isSynchronous ? O_DSYNC : 0)

/** Opens a new or an existing file for durable writes. */
export const openSynchronous = (path: string, which: "new" | "existing"): Effect.Effect<SynchronousFd, StorageError> =>
  Effect.map(
    call<number>(
      "open",
      path,
      (done) => Fs.open(path, which === "new" ? synchronously | O_CREAT | O_EXCL : synchronously, modeOfFiles, done)
    ),
    (fd) => fd as SynchronousFd
  )

/** Closes a descriptor. Errors are ignored, because everything that matters was synced before. */
export const close = (fd: number): Effect.Effect<void> =>
  Effect.uninterruptible(Effect.callback<void>((resume) => Fs.close(fd, () => resume(Effect.void))))

export const fileSize = (fd: number, path: string): Effect.Effect<number, StorageError> =>
  Effect.map(call<Fs.Stats>("examine", path, (done) => Fs.fstat(fd, done)), (stats) => stats.size)

const notDirectory = (path: string): StorageError =>
  new StorageError({ reason: "Failed", path, message: `${path} is a file; give a directory` })

/** Returns the names in a directory, sorted. */
export const list = (directory: string): Effect.Effect<ReadonlyArray<string>, StorageError> =>
  Effect.flatMap(
    call<Array<string> | undefined>(
      "list",
      directory,
      (done) =>
        Fs.readdir(directory, (error, names) => error?.code === "ENOTDIR" ? done(null, undefined) : done(error, names))
    ),
    (names) => names === undefined ? Effect.fail(notDirectory(directory)) : Effect.succeed(names.toSorted())
  )

/**
 * Fills `into` with the file's bytes from `position` on. Returns the part that was filled, which is
 * shorter if the file ends earlier.
 */
export const readInto = Effect.fnUntraced(function*(fd: number, path: string, into: Buffer, position: number) {
  let at = 0
  while (at < into.length) {
    const count = yield* call<number>(
      "read",
      path,
      (done) => Fs.read(fd, into, at, into.length - at, position + at, done)
    )
    if (count === 0) break
    at += count
  }
  return into.subarray(0, at)
})

/**
 * Reads the first `length` bytes of the file, or all of it if it is shorter. The caller must limit
 * `length`.
 */
export const read = (fd: number, path: string, length: number): Effect.Effect<Buffer, StorageError> =>
  Effect.suspend(() => readInto(fd, path, Buffer.allocUnsafeSlow(length), 0))

/**
 * Writes all of `bytes` at `position`. After a short write, it continues with the rest. Calls
 * `done` at the end, or at the first error.
 */
export const writeThen = (fd: number, bytes: Uint8Array, position: number, done: (error: Failure) => void): void =>
  Fs.write(fd, bytes, 0, bytes.length, position, (error, count) => {
    if (error !== null) return done(error)
    if (count === bytes.length) return done(null)
    writeThen(fd, bytes.subarray(count), position + count, done)
  })

/** Returns the pieces without their first `count` bytes. */
const after = (pieces: ReadonlyArray<Uint8Array>, count: number): ReadonlyArray<Uint8Array> => {
  let from = count
  return pieces.flatMap((piece) => {
    const left = piece.subarray(from)
    from = Math.max(0, from - piece.length)
    return left.length > 0 ? [left] : []
  })
}

/** Like `writeThen`, for consecutive pieces, which one system call writes without copying them. */
const writeAllThen = (
  fd: number,
  pieces: ReadonlyArray<Uint8Array>,
  position: number,
  done: (error: Failure) => void
): void =>
  Fs.writev(fd, pieces, position, (error, count) => {
    if (error !== null) return done(error)
    const left = after(pieces, count)
    if (left.length === 0) return done(null)
    writeAllThen(fd, left, position + count, done)
  })

/**
 * Writes all of `bytes`, which may be given in consecutive pieces, at `position`. Calls `done` once
 * they are durable.
 */
export const writeDurablyThen = (
  fd: SynchronousFd,
  bytes: Uint8Array | ReadonlyArray<Uint8Array>,
  position: number,
  done: (error: Failure) => void
): void => {
  const written = (error: Failure): void => {
    if (error !== null || isSynchronous) return done(error)
    Fs.fdatasync(fd, done)
  }
  if (bytes instanceof Uint8Array) writeThen(fd, bytes, position, written)
  else writeAllThen(fd, bytes, position, written)
}

export const write = (fd: number, path: string, bytes: Uint8Array, position: number) =>
  command("write to", path, (done) => writeThen(fd, bytes, position, done))

export const writeDurably = (fd: SynchronousFd, path: string, bytes: Uint8Array, position: number) =>
  command("write to", path, (done) => writeDurablyThen(fd, bytes, position, done))

export const sync = (fd: number, path: string) => command("sync", path, (done) => Fs.fsync(fd, done))

/** Makes written data durable, and only the metadata that is needed to read it. */
export const syncData = (fd: number, path: string) => command("sync", path, (done) => Fs.fdatasync(fd, done))

export const truncate = (path: string, length: number) =>
  Effect.acquireUseRelease(
    open(path, "r+"),
    (fd) => command("shorten", path, (done) => Fs.ftruncate(fd, length, done)),
    close
  )

export const rename = (from: string, to: string) => command("rename to", to, (done) => Fs.rename(from, to, done))

/** Resolves the symbolic links in `path`. Returns `undefined` if nothing exists there. */
export const realPath = (path: string): Effect.Effect<string | undefined, StorageError> =>
  call<string | undefined>(
    "find",
    path,
    (done) => Fs.realpath(path, (error, found) => error?.code === "ENOENT" ? done(null, undefined) : done(error, found))
  )

/**
 * Returns the target of a symbolic link, whether the target exists or not. Returns `undefined` if
 * `path` is not a link.
 */
export const linkTarget = (path: string): Effect.Effect<string | undefined, StorageError> =>
  call<string | undefined>(
    "find",
    path,
    (done) =>
      Fs.readlink(
        path,
        (error, target) =>
          error?.code === "ENOENT" || error?.code === "EINVAL" ? done(null, undefined) : done(error, target)
      )
  )

/** Returns the free bytes that the file system reports for this process. */
export const freeBytes = (directory: string): Effect.Effect<number, StorageError> =>
  Effect.map(
    call<Fs.StatsFs>("examine", directory, (done) => Fs.statfs(directory, done)),
    ({ bavail, bsize }) => bavail * bsize
  )

const findDevice = (path: string): Effect.Effect<number, StorageError> =>
  Effect.map(call<Fs.Stats>("examine", path, (done) => Fs.stat(path, done)), ({ dev }) => dev)

/** Returns true if the directory is on another file system than its parent. */
export const isMountPoint = (directory: string): Effect.Effect<boolean, StorageError> =>
  Effect.zipWith(findDevice(directory), findDevice(Path.dirname(directory)), (one, other) => one !== other)

/** Deletes an empty directory. */
export const removeDirectory = (path: string) => command("delete", path, (done) => Fs.rmdir(path, done))

export const unlink = (path: string) => command("delete", path, (done) => Fs.unlink(path, done))

/** The errors of `syncDirectory` after which the names in the directory may be lost. */
const failedDirectorySyncs = new WeakSet<StorageError>()

export const isFailedDirectorySync = (error: StorageError): boolean => failedDirectorySyncs.has(error)

/**
 * Makes created, renamed and deleted names in a directory durable. A failed sync never has the
 * reason "DiskFull", because callers would then retry it, and a second sync can report success
 * although the names never reached the disk.
 */
export const syncDirectory = (directory: string): Effect.Effect<void, StorageError> =>
  Effect.acquireUseRelease(
    open(directory, "r"),
    (fd) =>
      Effect.mapError(sync(fd, directory), ({ message, path }) => {
        const error = new StorageError({ reason: "Failed", path, message })
        failedDirectorySyncs.add(error)
        return error
      }),
    close
  )

/**
 * Makes the name of a directory durable by syncing its parent, in case an earlier process crashed
 * right after creating it. Does nothing if the directory is a mount point, or if its parent can't
 * be opened, because in those cases no server can have created the directory.
 */
export const syncOwnName = (directory: string): Effect.Effect<void, StorageError> =>
  isMountPoint(directory).pipe(
    Effect.flatMap((isMounted) => isMounted ? Effect.void : syncDirectory(Path.dirname(directory))),
    Effect.catchIf((error) => !isFailedDirectorySync(error), () => Effect.void)
  )

const mkdir = (path: string): Effect.Effect<"made" | "exists" | "no parent", StorageError> =>
  Effect.uninterruptible(Effect.callback((resume) =>
    Fs.mkdir(path, { mode: modeOfDirectories }, (error) => {
      if (error === null) return resume(Effect.succeed("made"))
      if (error.code === "EEXIST") return resume(Effect.succeed("exists"))
      if (error.code === "ENOENT") return resume(Effect.succeed("no parent"))
      const message =
        `could not create the directory ${path}: ${error.message}. Choose another, or correct its permissions`
      resume(Effect.fail(new StorageError({ reason: "Failed", path, message })))
    })
  ))

/**
 * Warns if other users of this machine can access a directory. Earlier versions of Titan, and other
 * programs, create such directories.
 */
export const warnIfOpen = (directory: string): Effect.Effect<void, StorageError> =>
  Effect.flatMap(call<Fs.Stats>("examine", directory, (done) => Fs.stat(directory, done)), ({ mode }) => {
    if (process.platform === "win32" || (mode & 0o077) === 0) return Effect.void
    const text = `other users can access the data directory (mode ${
      (mode & 0o777).toString(8).padStart(4, "0")
    }): chmod -R go= ${shellWord(directory)}`
    return Effect.annotateLogs(Effect.logWarning(text), { directory })
  })

/**
 * Creates a directory and its missing parents, durably. It does not use the recursive option of
 * mkdir, which loops forever on file systems that answer ENOENT for a directory that can never be
 * created, as /proc does.
 */
export const makeDirectory = Effect.fnUntraced(function*(directory: string): Effect.fn.Return<void, StorageError> {
  const parent = Path.dirname(directory)
  let outcome = yield* mkdir(directory)
  if (outcome === "no parent" && parent !== directory) {
    yield* makeDirectory(parent)
    outcome = yield* mkdir(directory)
  }
  if (outcome === "made") return yield* syncDirectory(parent)
  const stats = yield* call<Fs.Stats | undefined>(
    "examine",
    directory,
    (done) => Fs.stat(directory, (error, found) => done(null, error === null ? found : undefined))
  )
  if (stats?.isDirectory() === true) return
  if (stats !== undefined) return yield* notDirectory(directory)
  return yield* new StorageError({
    reason: "Failed",
    path: directory,
    message: `${directory} cannot be created: choose another data directory`
  })
})
