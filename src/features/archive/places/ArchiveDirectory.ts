/**
 * An archive in a directory, which several servers may share. An object is a file, which may be in
 * a subfolder (`Subfolders.ts`).
 *
 * Each file is written as `NAME~RANDOM.partial`, synced and renamed, and then its folder is synced.
 * A crash can leave such a partial file behind. Lists skip it, because a valid object name has no
 * `~`, and a later write to the same folder deletes it.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { randomUUID } from "node:crypto"
import { mkdir, open, opendir, readdir, rename, rmdir, stat, unlink } from "node:fs/promises"
import * as Path from "node:path"
import { attempt } from "../../../layers/storage/backups/BackupFile.ts"
import * as BackupTarget from "../../../layers/storage/backups/BackupTarget.ts"
import * as DiskRoom from "../../../layers/storage/backups/DiskRoom.ts"
import { Archive, type ArchiveError, type Listed } from "../Archive.ts"
import * as Objects from "../Objects.ts"
import * as DirectoryCalls from "./DirectoryCalls.ts"
import * as Subfolders from "./Subfolders.ts"

export interface Options {
  /**
   * The server's data directory. If the archive is on the same disk, uploads leave enough free
   * space for the server's next snapshot.
   */
  readonly dataDirectory?: string | undefined
  /** The most names that a listing keeps in memory from one pass over a folder. */
  readonly namesPerPass?: number
}

const pieceBytes = 1 << 20

/** A large file is synced in steps, because one long sync would delay all other writes. */
const unsyncedBytesMax = 8 << 20

/** A partial file that has not changed for this long counts as abandoned, and is deleted. */
const leftoverMs = 3_600_000

/**
 * A listing gets the sizes of this many files at a time. Other operations on the directory can run
 * in between (`DirectoryCalls.ts`).
 */
const statsPerCall = 100

/** A listing reads this many names at a time. Other operations can run in between. */
const namesPerCall = 4096

/**
 * A directory returns its names unsorted. To limit memory, a listing keeps only this many names
 * from each pass over the directory, and reads the whole directory again for the next ones.
 */
const namesPerPassDefault = 200_000

/** The most attempts to list one page. A page is read again if one of its files has vanished. */
const listRoundsMax = 3

const moveAttemptsMax = 3

const partialPattern = /~[0-9a-f-]{36}\.partial$/

const unlessMissing = <A>(call: Promise<A>): Promise<A | undefined> =>
  call.catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return undefined
    throw error
  })

/** Creates a folder and its parents, durably. Other servers may create them at the same time. */
const makeFolder = async (path: string): Promise<void> => {
  if (await unlessMissing(stat(path)) !== undefined) return
  if (Path.dirname(path) !== path) await makeFolder(Path.dirname(path))
  await mkdir(path, 0o700).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "EEXIST") throw error
  })
  await BackupTarget.syncName(path)
}

/**
 * Renames a partial file to its final name, durably. Retries if the folder is missing, because
 * another server may remove a folder while it is empty.
 */
const move = async (partial: string, path: string, round = 1): Promise<void> => {
  try {
    await makeFolder(Path.dirname(path))
    await rename(partial, path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT" || round === moveAttemptsMax) throw error
    return move(partial, path, round + 1)
  }
  await BackupTarget.syncName(path)
}

/** Deletes a file in a subfolder, and the subfolders that become empty. */
const removeNested = async (path: string): Promise<void> => {
  await unlessMissing(unlink(path))
  let folder = path
  for (let level = 0; level < Subfolders.depth; level++) {
    folder = Path.dirname(folder)
    if (await rmdir(folder).then(() => false, () => true)) return
  }
}

/** Returns the bytes of all files below `folder`, except those in `skipped`. */
const sizeOf = async (folder: string, skipped: string): Promise<number> => {
  let sum = 0
  // Skip folders that can't be read, such as the `lost+found` of a mount point.
  for (const entry of await readdir(folder, { withFileTypes: true }).catch(() => [])) {
    const path = Path.join(folder, entry.name)
    if (entry.isFile()) sum += (await unlessMissing(stat(path)))?.size ?? 0
    else if (entry.isDirectory() && path !== skipped) sum += await sizeOf(path, skipped)
  }
  return sum
}

interface Place {
  readonly location: string
  readonly calls: DirectoryCalls.DirectoryCalls
  /**
   * Calls `run` once the earlier operations on this directory have ended. `doing` is the verb for
   * the error message, as in "could not list".
   */
  readonly call: <A>(doing: string, path: string, run: () => Promise<A>) => Effect.Effect<A, ArchiveError>
}

const pathOf = ({ location }: Place, name: string): Effect.Effect<string, ArchiveError> =>
  Effect.as(Objects.checkName(name), Path.join(location, name))

/** Opens a file until the scope ends. `end` runs after the file is closed. */
const opened = Effect.fnUntraced(function*<A extends { close(): Promise<void> } | undefined>(
  { call, calls }: Place,
  doing: string,
  path: string,
  begin: () => Promise<A>,
  end?: () => Promise<unknown>
): Effect.fn.Return<A, ArchiveError, Scope.Scope> {
  // The caller may be interrupted while the file is still being opened. So keep the promise: the
  // cleanup waits for it, and then closes the file.
  let opening: Promise<A> | undefined
  const close = attempt("close", path, async () => void await (await opening)?.close().finally(end))
  yield* Effect.addFinalizer(() => opening === undefined ? Effect.void : calls.cleanUp(close))
  return yield* call(doing, path, () => opening = begin())
})

/**
 * Calls `visit` for each name in a folder, in any order. It reads the names in batches, so that
 * other operations on the directory can run in between.
 */
const visitNames = Effect.fnUntraced(function*(place: Place, path: string, visit: (name: string) => void) {
  const folder = yield* opened(place, "list", path, () => unlessMissing(opendir(path, { bufferSize: namesPerCall })))
  const readSome = async (): Promise<boolean> => {
    for (let count = 0; count < namesPerCall; count++) {
      const entry = await folder?.read()
      if (!entry) return false
      visit(entry.name)
    }
    return true
  }
  yield* Effect.repeat(place.call("list", path, readSome), { while: (hasMore) => hasMore })
}, Effect.scoped)

const deleteLeftovers = Effect.fnUntraced(function*(place: Place, folder: string, nowMs: number) {
  const paths: Array<string> = []
  yield* visitNames(place, folder, (name) => {
    if (partialPattern.test(name)) paths.push(Path.join(folder, name))
  })
  yield* place.call("clean", folder, async () => {
    for (const path of paths) {
      const found = await unlessMissing(stat(path))
      if (found !== undefined && found.mtimeMs < nowMs - leftoverMs) await unlessMissing(unlink(path))
    }
  })
})

const makePut = (place: Place, { dataDirectory }: Options): Archive["Service"]["put"] => {
  const { call, calls, location } = place
  const sweptAtMs = new Map<string, number>()
  const sweep = Effect.fnUntraced(function*(folder: string) {
    const nowMs = yield* Clock.currentTimeMillis
    if (Math.abs(nowMs - (sweptAtMs.get(folder) ?? -Infinity)) < leftoverMs) return
    sweptAtMs.set(folder, nowMs)
    yield* Effect.ignore(deleteLeftovers(place, folder, nowMs))
  })

  // The disk must keep room for the server's next snapshot. The object being uploaded may be far
  // smaller than that snapshot, so estimate the snapshot's size from the size of the data
  // directory.
  const dataBytes = Effect.runSync(Effect.cachedWithTTL(
    Effect.promise(() =>
      dataDirectory === undefined ? Promise.resolve(0) : sizeOf(Path.resolve(dataDirectory), location).catch(() => 0)
    ),
    "10 seconds"
  ))
  const checkRoom = (folder: string, sizeBytes: number): Effect.Effect<void, ArchiveError> =>
    calls.run(DiskRoom.check({
      directory: folder,
      dataDirectory,
      sizeBytes,
      snapshotRoomBytes: Effect.map(dataBytes, (bytes) => Math.max(bytes, 2 * sizeBytes)),
      subject: "the next object",
      advice: "keep the archive for a shorter time"
    }))

  return Effect.fnUntraced(function*<E>(name: string, sizeBytes: number, bytes: Stream.Stream<Uint8Array, E>) {
    const path = yield* pathOf(place, name)
    const folder = Path.dirname(path)
    yield* call("create", folder, () => makeFolder(folder))
    yield* sweep(folder)
    yield* checkRoom(folder, sizeBytes)
    // Write the partial file outside of the subfolders, so that `sweep` finds leftovers without
    // searching them.
    const partial = `${path}~${randomUUID()}.partial`
    let isNamed = false
    const discard = async (): Promise<unknown> => isNamed || unlink(partial)
    const file = yield* opened(place, "write", path, () => open(partial, "wx", 0o600), discard)
    let writtenBytes = 0
    let syncedBytes = 0
    yield* Stream.runForEach(
      Objects.inParts(Objects.sized(name, sizeBytes, bytes), sizeBytes, pieceBytes),
      (piece) =>
        Effect.gen(function*() {
          yield* call("write", path, () => file.writeFile(piece))
          writtenBytes += piece.length
          if (writtenBytes - syncedBytes < unsyncedBytesMax) return
          yield* call("sync", path, () => file.datasync())
          syncedBytes = writtenBytes
          // Check the free space again, because other writers may have used it up meanwhile.
          yield* checkRoom(folder, sizeBytes - writtenBytes)
        })
    )
    yield* call("write", path, async () => {
      await file.sync()
      await file.close()
      await move(partial, Path.join(location, Subfolders.pathOf(name)))
      isNamed = true
    })
  }, Effect.scoped)
}

const get = (place: Place, name: string): Stream.Stream<Uint8Array, ArchiveError> =>
  Stream.unwrap(Effect.gen(function*() {
    const { call, location } = place
    const path = yield* pathOf(place, name)
    const file = yield* opened(place, "open", path, () => unlessMissing(open(path, "r")))
    if (file === undefined) return yield* Objects.missing(location, name)
    const { size } = yield* call("examine", path, () => file.stat())
    return Stream.unfold(0, (at) =>
      at >= size ? Effect.undefined : call("read", path, async () => {
        const length = Math.min(pieceBytes, size - at)
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(length), 0, length, at)
        if (bytesRead === 0) throw new Error("it was truncated while it was being read")
        return [buffer.subarray(0, bytesRead), at + bytesRead] as const
      }))
  }))

const namesIn = ({ call }: Place, path: string): Effect.Effect<ReadonlyArray<string>, ArchiveError> =>
  Effect.map(call("list", path, () => unlessMissing(readdir(path))), (names = []) => names.filter(Objects.isName))

/**
 * Returns the first `count` object names in `folder` that sort after `after`, in order. The names
 * include the folder.
 */
const firstNames = Effect.fnUntraced(function*(place: Place, folder: string, after: string, count: number) {
  let names: Array<string> = []
  let highest: string | undefined
  yield* visitNames(place, Path.join(place.location, folder), (file) => {
    if (highest !== undefined && file > highest) return
    if (`${folder}/${file}` <= after || !Objects.isName(file) || names.push(file) < 2 * count) return
    names = names.toSorted().slice(0, count)
    highest = names.at(-1)
  })
  return names.toSorted().slice(0, count).map((file) => `${folder}/${file}`)
})

/** Returns the files among `names`, and tells whether one has vanished. */
const examine = async (location: string, names: ReadonlyArray<string>) => {
  const files: Array<Listed> = []
  let hasVanished = false
  for (const name of names) {
    const found = await unlessMissing(stat(Path.join(location, name)))
    if (found === undefined) hasVanished = true
    else if (found.isFile()) files.push({ name, sizeBytes: found.size })
  }
  return { files, hasVanished }
}

const list = Effect.fnUntraced(function*(place: Place, folder: string, start: string, namesPerPass: number) {
  const { call, location } = place
  const path = yield* pathOf(place, folder)
  // The location may contain unrelated folders, in which a name such as `log` is a file. Treat such
  // a file as an empty folder.
  if ((yield* call("list", path, () => unlessMissing(stat(path))))?.isDirectory() === false) return Stream.empty
  let waiting: Array<string> = []
  let hasMore = true
  const nextPage = Effect.fnUntraced(function*(after: string) {
    for (let round = 1;; round++) {
      if (waiting.length === 0) {
        waiting = yield* firstNames(place, folder, after, namesPerPass)
        hasMore = waiting.length === namesPerPass
      }
      const names = waiting.splice(0, statsPerCall)
      const { files, hasVanished } = yield* call("list", path, () => examine(location, names))
      const next = Option.fromUndefinedOr(hasMore || waiting.length > 0 ? names.at(-1) : undefined)
      if (!hasVanished || round === listRoundsMax) return [files, next] as const
      // A file has vanished, perhaps because it was merged into a new one. Read the names again,
      // because the list would have a gap without that new file.
      waiting = []
    }
  })
  return Stream.paginate(start, nextPage)
})

/**
 * Lists the files that are `depth` levels below `folder` and sort after `after`. It skips
 * subfolders that can have only earlier names.
 */
const walk = (place: Place, folder: string, after: string, depth: number): Stream.Stream<Listed, ArchiveError> => {
  if (depth === 0) return Stream.unwrap(list(place, folder, after, namesPerPassDefault))
  // Read the folder again after its last subfolder, because a server may have merged small objects
  // into one in a new subfolder meanwhile.
  const subfolders = Stream.paginate(
    "",
    (visited) =>
      Effect.map(namesIn(place, Path.join(place.location, folder)), (names) => {
        const paths = names.filter((name) => /^\d+$/.test(name)).map((name) => `${folder}/${name}`)
          .filter((path) => path > visited && path >= after.slice(0, path.length)).toSorted()
        return [paths, Option.fromUndefinedOr(paths.at(-1))] as const
      })
  )
  return Stream.flatMap(subfolders, (path) => walk(place, path, after, depth - 1))
}

/** Does no I/O until it is used. Only `put` creates the directory. */
export const make = (directory: string, options: Options = {}): Archive["Service"] => {
  const location = Path.resolve(directory)
  const calls = DirectoryCalls.make(location)
  const call: Place["call"] = (doing, path, run) => calls.run(attempt(doing, path, run))
  const place = { location, calls, call }
  const isFolder = (name: string): Effect.Effect<boolean, ArchiveError> =>
    call("list", location, async () => (await unlessMissing(stat(Path.join(location, name))))?.isDirectory() === true)

  const flat: Archive["Service"] = {
    location,
    locate: (name) => `${location}/${Subfolders.pathOf(name)}`,
    put: makePut(place, options),
    get: (name) => get(place, name),
    list: (folder, after = "") =>
      Stream.unwrap(list(place, folder, after, options.namesPerPass ?? namesPerPassDefault)),
    folders: Effect.flatMap(namesIn(place, location), (names) => Effect.filter(names.toSorted(), isFolder)),
    remove: (name) =>
      Effect.flatMap(pathOf(place, name), (path) => call("delete", path, () => unlessMissing(unlink(path))))
  }
  return Subfolders.including(flat, {
    exists: Effect.fnUntraced(function*(root) {
      yield* Objects.checkName(root)
      return (yield* isFolder(Path.dirname(root))) && (yield* isFolder(root))
    }),
    list: (root, after) => walk(place, root, after, Subfolders.depth),
    remove: (name) => Effect.flatMap(pathOf(place, name), (path) => call("delete", path, () => removeNested(path)))
  })
}

export const layer = (directory: string, options?: Options): Layer.Layer<Archive> =>
  Layer.sync(Archive, () => make(directory, options))
