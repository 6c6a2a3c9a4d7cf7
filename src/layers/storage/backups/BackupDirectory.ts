/**
 * A directory with the automatic backups of a server.
 *
 * ```
 * titan-n1-20261225T030000Z-3fa94c07-128.snapshot      server · time · disk · number
 * ```
 *
 * The number orders the backups, because the clock can be set back. The part "disk" is the first
 * characters of the data directory's id. A server deletes only files whose names have its own
 * server id and disk. So servers can share the directory. A server that starts on an empty or
 * restored data directory has a new disk id, so it keeps all earlier backups.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { open, readdir, rm } from "node:fs/promises"
import * as Path from "node:path"
import type { Identity, StorageError } from "../../../services/Storage.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import { makeDirectory } from "../wal/File.ts"
import * as BackupFile from "./BackupFile.ts"
import * as DiskRoom from "./DiskRoom.ts"

export interface Options {
  readonly directory: string
  /** The number of backups to keep. Older ones are deleted. */
  readonly keep: number
  readonly dataDirectory: string
  readonly identity: Pick<Identity, "nodeId" | "diskId">
}

/** A backup that was read back from the directory. */
export interface Verified {
  readonly path: string
  /** The time in its name, in milliseconds since 1970. */
  readonly timeMs: number
  readonly sizeBytes: number
}

interface OwnFile extends Omit<Verified, "sizeBytes"> {
  readonly number: number
  readonly isPartial: boolean
}

const namePattern = /^titan-(.+)-(\d{8}T\d{6}Z)-([0-9a-f]{8})-(\d{1,15})\.snapshot(\.partial)?$/

const diskOf = ({ identity }: Options): string => identity.diskId.slice(0, 8)

const formatTime = (timeMs: number): string => new Date(timeMs).toISOString().replaceAll(/[-:]|\.\d+/g, "")

const parseTime = (text: string): number => Date.parse(text.replace(/^(....)(..)(..T..)(..)/, "$1-$2-$3:$4:"))

/** Returns the files of this server, the latest first. Creates the directory if it is missing. */
const list = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<ReadonlyArray<OwnFile>, StorageError> {
  const { directory, identity: { nodeId } } = options
  yield* makeDirectory(directory)
  const names = yield* BackupFile.attempt("list", directory, () => readdir(directory))
  return names.flatMap((name) => {
    const [, node, time = "", disk, number, partial] = namePattern.exec(name) ?? []
    if (node !== nodeId || disk !== diskOf(options)) return []
    const path = Path.join(directory, name)
    return [{ path, timeMs: parseTime(time), number: Number(number), isPartial: partial !== undefined }]
  }).toSorted((a, b) => b.number - a.number)
})

const remove = (path: string): Effect.Effect<void, StorageError> =>
  BackupFile.attempt("delete", path, () => rm(path, { force: true }))

const verify = ({ path, timeMs }: Omit<Verified, "sizeBytes">): Effect.Effect<Verified, StorageError> =>
  Effect.scoped(Effect.map(BackupFile.open(path), ({ snapshot: { sizeBytes } }) => ({ path, timeMs, sizeBytes })))

/**
 * A stopping server waits at most this many milliseconds for a file operation in the backup
 * directory to end.
 */
const stopMsMax = 2000

/**
 * Runs `effect`. When interrupted, waits at most `stopMsMax` for `effect` to end, and then leaves
 * it behind. A system call on a hanging network share can't be interrupted, and would keep the
 * server from stopping.
 */
const abandonable = <A, E>(
  effect: Effect.Effect<A, E>,
  { directory }: Pick<Options, "directory">
): Effect.Effect<A, E> =>
  Effect.acquireUseRelease(
    Effect.forkDetach(effect),
    Fiber.join,
    (fiber) =>
      Effect.timeoutOrElse(Fiber.interrupt(fiber), {
        duration: stopMsMax,
        orElse: () => Effect.logWarning(`${directory} does not answer, so the server stops without it; check its mount`)
      })
  )

/** Returns the latest backup that is not damaged. */
export const findLatest = Effect.fnUntraced(function*(options: Options) {
  for (const file of yield* list(options)) {
    if (file.isPartial) continue
    const found = yield* Effect.catch(verify(file), ({ message }) => Effect.as(Effect.logWarning(message), undefined))
    if (found !== undefined) return found
  }
  return undefined
}, abandonable)

const clusterOf = async (path: string): Promise<string | undefined> => {
  const file = await open(path, "r")
  const reading = file.read(Buffer.allocUnsafe(SnapshotFormat.headBytesMax))
  const { buffer, bytesRead } = await reading.finally(() => file.close())
  const opening = SnapshotFormat.decodeHead(buffer.subarray(0, bytesRead))
  return opening?._tag === "Head" ? opening.head.clusterId : undefined
}

/**
 * Returns the path of the latest backup that any server of the cluster has saved in `directory`.
 * Skips the files that this user can't read, because other clusters may share the directory.
 */
export const findOfCluster = (directory: string, clusterId: string): Effect.Effect<string | undefined, StorageError> =>
  abandonable(
    BackupFile.attempt("list", directory, async () => {
      const names = await readdir(directory).catch((error: NodeJS.ErrnoException) => {
        if (error.code === "ENOENT") return []
        throw error
      })
      const files = names.flatMap((name) => {
        const [, , time, , , partial] = namePattern.exec(name) ?? []
        return time === undefined || partial !== undefined ? [] : [{ name, timeMs: parseTime(time) }]
      })
      for (const { name } of files.toSorted((a, b) => b.timeMs - a.timeMs)) {
        const path = Path.join(directory, name)
        if (await clusterOf(path).catch(() => undefined) === clusterId) return path
      }
      return undefined
    }),
    { directory }
  )

/**
 * Deletes partial files that a crash has left, and all but the latest `keep` backups. `good`, a
 * verified backup, is always among those kept.
 */
export const prune = Effect.fnUntraced(function*(options: Options, good: Verified | undefined) {
  const files = yield* list(options)
  const others = files.filter(({ isPartial, path }) => !isPartial && path !== good?.path)
  // Without a verified backup, delete no complete one. A backup that can't be read now may be
  // readable later.
  const surplus = good === undefined ? [] : others.slice(options.keep - 1)
  for (const { path } of [...files.filter(({ isPartial }) => isPartial), ...surplus]) yield* remove(path)
}, (pruning, options) => abandonable(pruning, options))

/** Writes the next backup, and reads it back. Leaves no file if it fails. */
export const add = Effect.fnUntraced(function*<E>(
  options: Options,
  sizeBytes: number,
  bytes: Stream.Stream<Uint8Array, E>
): Effect.fn.Return<Verified, E | StorageError> {
  const [latest] = yield* list(options)
  const snapshotRoomBytes = Effect.succeed(2 * sizeBytes)
  yield* DiskRoom.check({
    ...options,
    sizeBytes,
    snapshotRoomBytes,
    subject: "the backup",
    advice: "keep fewer backups"
  })
  const timeMs = yield* Clock.currentTimeMillis
  const parts = [options.identity.nodeId, formatTime(timeMs), diskOf(options), (latest?.number ?? 0) + 1]
  const path = Path.join(options.directory, `titan-${parts.join("-")}.snapshot`)
  const saved = Effect.andThen(BackupFile.write(path, sizeBytes, bytes), verify({ path, timeMs }))
  return yield* Effect.tapError(saved, () => Effect.ignore(remove(path)))
}, (adding, options) => abandonable(adding, options))
