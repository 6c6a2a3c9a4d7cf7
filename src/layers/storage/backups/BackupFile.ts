/**
 * A backup is one file, outside any server's directory, with the whole state of a cluster at one
 * index of its log.
 *
 * ```
 * backup   = head · sessions · state · trailer          the bytes of a snapshot as a server has it on its disk
 * head     = magic "TITANSNP" · version · CRC · cluster id, server, index, term and configuration           `SnapshotFormat.ts`
 * sessions = format · log time · each session with the answers that it keeps                     `SessionContent.ts`
 * state    = "tkv" · format · last revision · each key with value, revision and version                     `store/Content.ts`
 * trailer  = length of the content · CRC of every byte before it                                         `SnapshotFormat.ts`
 * ```
 *
 * A `.snapshot` file from the directory of a lost server is a backup, too. If the snapshot has SQL
 * databases, it needs the file `pages` from the same directory. A file that an etcd client has
 * saved from Titan, as with `etcdctl snapshot save`, contains a backup (`EtcdFile.ts`).
 *
 * A backup is written as `FILE.partial`, synced, checked and renamed, and then the directory is
 * synced. FILE is therefore always complete, and an existing FILE stays until the new one replaces
 * it. A crash can leave a `.partial` file, which the next backup to the same FILE replaces.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { createReadStream, existsSync, statSync } from "node:fs"
import { type FileHandle, mkdtemp, open as openFile, rename, rm, stat } from "node:fs/promises"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import { StorageError } from "../../../services/Storage.ts"
import { propertiesOf } from "../../../support/Properties.ts"
import * as EtcdFile from "../../wire/EtcdFile.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import { fileName as pagesName } from "../pages/PageStore.ts"
import * as SnapshotReading from "../snapshots/SnapshotReading.ts"
import { checkPath, failed } from "../snapshots/SnapshotRecovery.ts"
import * as BackupTarget from "./BackupTarget.ts"

/** A complete, verified backup. */
export interface Backup {
  readonly path: string
  readonly head: SnapshotFormat.Head
  readonly snapshot: Snapshot
  readonly contentBytes: number
  /** The sessions and the state. The stream fails if the file has changed since it was verified. */
  readonly content: Stream.Stream<Uint8Array, StorageError>
}

const pieceBytes = 1 << 18

/**
 * Runs a system call, and converts its error to a `StorageError`. `doing` is the verb for the
 * message, as in "could not read PATH".
 */
export const attempt = <A>(doing: string, path: string, run: () => Promise<A>): Effect.Effect<A, StorageError> =>
  Effect.uninterruptible(Effect.tryPromise({
    try: run,
    catch: (cause) => {
      const { code, message } = cause as NodeJS.ErrnoException
      const isFull = code === "ENOSPC" || code === "EDQUOT"
      return new StorageError({
        reason: isFull ? "DiskFull" : "Failed",
        path,
        message: `could not ${doing} ${path}: ${isFull ? "the disk is full" : message}`
      })
    }
  }))

const unsupported = (path: string, what: string, version: number): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path,
    message:
      `${what} of format version ${version}; this program reads versions up to ${SnapshotFormat.version}. Use the version of Titan that wrote ` +
      "it, or a later one"
  })

type Invalid = Exclude<SnapshotFormat.Checked, { readonly _tag: "Whole" }>

/** The error for source data that is not a valid backup. */
const invalidBackup = (path: string, checked: Invalid): StorageError =>
  checked._tag === "Unsupported"
    ? unsupported(path, "the received data is a backup", checked.version)
    : new StorageError({
      reason: "Corrupt",
      path,
      message: `the received backup is incomplete or damaged at byte ${checked.at}: ${checked.problem}`
    })

interface PartialFile {
  readonly path: string
  readonly file: FileHandle
  isNamed: boolean
}

const begin = (path: string): Effect.Effect<PartialFile, StorageError> =>
  attempt("write", path, async () => {
    await rm(path, { force: true })
    return { path, file: await openFile(path, "wx", 0o600), isNamed: false }
  })

const end = ({ file, isNamed, path }: PartialFile): Effect.Effect<void> =>
  Effect.promise(async () => {
    await file.close()
    if (!isNamed) await rm(path, { force: true })
  })

/**
 * Returns true if `path` still names the file that this process has opened. Another process that
 * writes a backup to the same name replaces the `.partial` file with its own.
 */
const isOurs = async ({ file, path }: PartialFile): Promise<boolean> => {
  const there = await stat(path).catch(() => undefined)
  return there?.ino === (await file.stat()).ino
}

const publish = (growing: PartialFile, path: string): Effect.Effect<void, StorageError> =>
  Effect.uninterruptible(Effect.gen(function*() {
    yield* attempt("sync", growing.path, () => growing.file.sync())
    if (!(yield* attempt("find", growing.path, () => isOurs(growing)))) {
      growing.isNamed = true
      return yield* failed(
        path,
        `another process is writing ${path} too, so this backup was abandoned. Use another file name`
      )
    }
    yield* attempt("rename to", path, () => rename(growing.path, path))
    growing.isNamed = true
    yield* attempt("sync the directory of", path, () => BackupTarget.syncName(path))
  }))

type Whole = Extract<SnapshotFormat.Checked, { readonly _tag: "Whole" }>

/**
 * The error for a pipe or a device that may have received part of a backup. The write can't be
 * undone or retried.
 */
const incompleteSend = (path: string, reason: string): StorageError =>
  failed(path, `${path} received an incomplete backup: ${reason}. Discard it`)

const describeError = (error: unknown): string => {
  const { message, reason } = propertiesOf(error) as { readonly message?: unknown; readonly reason?: unknown }
  return typeof reason === "string" && reason !== "Failed" ? reason : String(message)
}

/** Sends the bytes to a pipe or a device, and returns once all of them are written. */
const send = <E>(
  path: string,
  sizeBytes: number,
  bytes: Stream.Stream<Uint8Array, E>
): Effect.Effect<Whole, StorageError> =>
  Effect.acquireUseRelease(
    Effect.interruptible(Effect.tryPromise({
      try: (signal) => BackupTarget.openSink(path, signal),
      catch: (error) => failed(path, `could not open ${path}: ${describeError(error)}`)
    })),
    Effect.fnUntraced(function*(sink) {
      const checker = SnapshotFormat.checker(sizeBytes)
      yield* Stream.runForEach(bytes, (piece) => {
        checker.add(piece)
        return attempt("write to", path, () => sink.write(piece))
      }).pipe(Effect.mapError((error) => incompleteSend(path, describeError(error))))
      const checked = checker.end()
      return checked._tag === "Whole" ? checked : yield* incompleteSend(path, invalidBackup(path, checked).message)
    }),
    (sink) => Effect.ignore(Effect.tryPromise(sink.close))
  )

/**
 * Writes a backup to `path` and returns once it is durable. If the write fails, an existing file at
 * `path` is unchanged. If `path` is a symbolic link, the link stays and its target is replaced.
 * Pipes, devices and standard output (`-`) receive the bytes as they arrive.
 */
export const write = <E>(
  path: string,
  sizeBytes: number,
  bytes: Stream.Stream<Uint8Array, E>
): Effect.Effect<Whole, E | StorageError> =>
  Effect.gen(function*() {
    if (yield* attempt("write", path, () => BackupTarget.isStream(path))) return yield* send(path, sizeBytes, bytes)
    return yield* writeFile(yield* attempt("find", path, () => BackupTarget.fileAt(path)), sizeBytes, bytes)
  })

const writeFile = <E>(
  path: string,
  sizeBytes: number,
  bytes: Stream.Stream<Uint8Array, E>
): Effect.Effect<Whole, E | StorageError> =>
  Effect.acquireUseRelease(
    begin(`${path}.partial`),
    Effect.fnUntraced(function*(growing) {
      const checker = SnapshotFormat.checker(sizeBytes)
      yield* Stream.runForEach(bytes, (piece) => {
        checker.add(piece)
        return attempt("write to", growing.path, () => growing.file.writeFile(piece))
      })
      const checked = checker.end()
      if (checked._tag !== "Whole") return yield* invalidBackup(path, checked)
      yield* publish(growing, path)
      return checked
    }),
    end
  )

const readAt = (file: FileHandle, path: string, at: number, length: number): Effect.Effect<Uint8Array, StorageError> =>
  attempt("read", path, async () => {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(length), 0, length, at)
    return buffer.subarray(0, bytesRead)
  })

/** The part of a file that is the backup. */
interface Part {
  readonly file: FileHandle
  readonly path: string
  readonly offset: number
  /** Infinity if the backup ends with the file. */
  readonly length: number
}

/** Streams the backup piece by piece to its end, and passes each piece to `checker`. */
const readPieces = ({ file, length, offset, path }: Part, checker: Pick<SnapshotFormat.Checker, "add">) =>
  Stream.unfold(0, (at) =>
    Effect.map(readAt(file, path, offset + at, Math.min(pieceBytes, length - at)), (bytes) => {
      checker.add(bytes)
      return bytes.length === 0 ? undefined : [{ at, bytes }, at + bytes.length] as const
    }))

const ofEtcd = (path: string): string =>
  `${path} is a backup of etcd, which Titan can't read. Restore it with etcd, and copy the keys with etcdctl make-mirror`

/**
 * Returns the offset and length of the backup in a file. That is the whole file, unless a client of
 * etcd has saved it, which wraps the backup in a database (`EtcdFile.ts`).
 */
const find = Effect.fnUntraced(function*(whole: Part, fileBytes: number) {
  if (!EtcdFile.mayBe(fileBytes)) return { offset: 0, length: fileBytes }
  const finder = EtcdFile.finder(fileBytes)
  yield* Stream.runDrain(readPieces(whole, finder))
  return finder.place() ?? (yield* failed(whole.path, ofEtcd(whole.path)))
})

/**
 * Creates a temporary folder. Falls back to the folder `spare`, because a container with a
 * read-only root can't write to the system's temporary folder.
 */
const makeTemporary = (spare: string | undefined): Promise<string> =>
  mkdtemp(Path.join(tmpdir(), "titan-backup-")).catch(({ message }: Error) => {
    if (spare !== undefined) return mkdtemp(Path.join(spare, ".titan-backup-"))
    throw new Error(`there is no folder for a temporary copy (${message}). Set TMPDIR to a folder that can be written`)
  })

/**
 * Opens a backup so that it can be read more than once. Standard input and pipes are first copied
 * to a temporary file without a name, which disappears when it is closed.
 */
const openRereadable = async (path: string, spare: string | undefined): Promise<FileHandle> => {
  if (path !== "-" && !(await BackupTarget.isStream(path))) return openFile(path, "r")
  const directory = await makeTemporary(spare)
  try {
    const kept = await openFile(Path.join(directory, "backup"), "wx+", 0o600)
    try {
      const from = path === "-" ? process.stdin : createReadStream(path)
      for await (const piece of from) await kept.writeFile(piece)
      return kept
    } catch (error) {
      await kept.close()
      throw error
    }
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

const repair = "Start its server, which repairs it from its database or from the leader, or use another backup"

/**
 * Opens a snapshot from a server's data directory, whose database pages are in the file `pages`
 * beside it.
 */
const openShared = Effect.fnUntraced(function*(path: string): Effect.fn.Return<Backup, StorageError, Scope.Scope> {
  const pages = path === "-" ? undefined : Path.join(Path.dirname(path), pagesName)
  if (pages === undefined || !existsSync(pages)) {
    const advice = pages === undefined ? "Give its path instead" : `But ${pages} is missing`
    const message = `${path} is a snapshot of a data directory, and needs the file ${pagesName} from there. ${advice}`
    return yield* failed(path, message)
  }
  const identify = (): number | undefined => statSync(path, { throwIfNoEntry: false })?.ino
  const inode = identify()
  // If the directory's server is running, it may replace the snapshot and overwrite the old pages
  // while this process reads them. So report a bad page as damage only if the snapshot file is
  // still the same one.
  const unusable = (problem: string): StorageError =>
    identify() === inode
      ? new StorageError({ reason: "Corrupt", path, message: `${problem}. ${repair}` })
      : failed(path, `a running server has replaced ${path} meanwhile. Try again with its latest snapshot`)
  const found = yield* checkPath(path)
  if (typeof found === "string") return yield* unusable(found)
  const { snapshot, ...reader } = yield* SnapshotReading.open(path, found)
  const content = Stream.mapError(reader.content, () => unusable(`${path} or ${pages} changed while it was being read`))
  const contentBytes = snapshot.sizeBytes - (found.layout?.contentAt ?? 0) - SnapshotFormat.trailerBytes
  return { path, head: found.head, snapshot, contentBytes, content }
})

/**
 * Reads the file at `path`, or standard input (`-`), to its end, and fails unless it is a complete
 * backup. A pipe is first copied into the system's temporary folder, or into the folder `spare` if
 * that fails.
 */
export const open = Effect.fnUntraced(
  function*(path: string, spare?: string): Effect.fn.Return<Backup, StorageError, Scope.Scope> {
    const file = yield* Effect.acquireRelease(
      attempt("open", path, () => openRereadable(path, spare)),
      (opened) => Effect.promise(() => opened.close())
    )
    const { size: fileBytes } = yield* attempt("examine", path, () => file.stat())
    const whole = { file, path, offset: 0, length: Infinity }
    const place = yield* find(whole, fileBytes)
    const { length: size } = place
    const part = size === fileBytes ? whole : { ...whole, ...place }
    const first = SnapshotFormat.checker(size)
    yield* Stream.runDrain(readPieces(part, first))
    const checked = first.end()
    if (checked._tag === "Unsupported" && checked.version === SnapshotFormat.sharedVersion) {
      return yield* openShared(path)
    }
    if (checked._tag === "Unsupported") return yield* unsupported(path, `${path} is a backup`, checked.version)
    if (checked._tag === "Damaged") {
      const message =
        `${path} is damaged at byte ${checked.at}, or not a backup: ${checked.problem}. Use another backup`
      return yield* new StorageError({ reason: "Corrupt", path, message })
    }
    const { contentAt, contentBytes, head, snapshot } = checked
    const content = Stream.suspend(() => {
      const again = SnapshotFormat.checker(size)
      const isSame = Effect.suspend(() =>
        again.end()._tag === "Whole"
          ? Effect.void
          : Effect.fail(failed(path, `${path} changed while it was being read`))
      )
      return readPieces(part, again).pipe(
        Stream.map(({ at, bytes }) =>
          bytes.subarray(Math.max(0, contentAt - at), Math.max(0, contentAt + contentBytes - at))
        ),
        Stream.concat(Stream.fromEffectDrain(isSame))
      )
    })
    return { path, head, snapshot, contentBytes, content }
  }
)
