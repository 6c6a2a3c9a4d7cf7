/**
 * Helpers for the tests of `StorageFile`: temporary directories, their contents, and node:fs calls
 * that are recorded or made to fail.
 */
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import { hash } from "node:crypto"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import * as Os from "node:os"
import * as Path from "node:path"
import * as SnapshotRecovery from "../../src/layers/storage/snapshots/SnapshotRecovery.ts"
import * as File from "../../src/layers/storage/wal/File.ts"
import * as Recovery from "../../src/layers/storage/wal/Recovery.ts"
import * as Segment from "../../src/layers/storage/wal/Segment.ts"

export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Os.tmpdir(), "titan-storage-"))),
  (directory) => Effect.sync(() => Fs.rmSync(directory, { recursive: true }))
)

/**
 * A directory in memory, if the system has one, for tests that restore a directory thousands of
 * times and don't depend on syncs.
 */
export const memoryDirectory = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Fs.existsSync("/dev/shm") ? "/dev/shm" : Os.tmpdir(), "titan-storage-"))),
  (directory) => Effect.sync(() => Fs.rmSync(directory, { recursive: true }))
)

/** The files of a directory by name. */
export type Image = ReadonlyMap<string, Buffer>

export const imageOf = (directory: string): Image =>
  new Map(Fs.readdirSync(directory).toSorted().map((name) => [name, Fs.readFileSync(Path.join(directory, name))]))

/** Suppresses warnings, for tests that cause thousands of them. */
export const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

/** Replaces the files of a directory with those of `image`. */
export const restore = (directory: string, image: Image): void => {
  for (const name of Fs.readdirSync(directory)) if (!image.has(name)) Fs.rmSync(Path.join(directory, name))
  for (const [name, bytes] of image) Fs.writeFileSync(Path.join(directory, name), bytes)
}

export const isSameImage = (a: Image, b: Image): boolean =>
  a.size === b.size && [...a].every(([name, bytes]) => b.get(name)?.equals(bytes) === true)

/** Returns a short text that only images with the same files and bytes share. */
export const digestOf = (image: Image): string =>
  Array.from(image, ([name, bytes]) => `${name} ${hash("sha1", bytes)}`).toSorted().join()

/** Returns an image in which `change` has edited a copy of one file. */
export const changed = (image: Image, name: string, change: (bytes: Buffer) => Buffer | void): Image => {
  const copy = Buffer.from(image.get(name) ?? [])
  return new Map([...image, [name, change(copy) ?? copy]])
}

/**
 * Recovers a directory with segments as the layer does, but without its lock, for tests that do it
 * thousands of times. If a snapshot must replace the log, this is only reported, not written.
 */
export const recoverOnly = Effect.fnUntraced(function*(directory: string) {
  const stored = yield* Recovery.readHeaders((yield* Segment.list(directory)).segments, "n1")
  const found = yield* Recovery.read(stored)
  const { identity } = stored[0]?.header ?? (yield* Effect.die(new Error("no segment")))
  const files = yield* SnapshotRecovery.examine(directory, identity)
  const decision = SnapshotRecovery.decide(directory, files, found.log)
  const recovery = yield* Recovery.settle(found)
  yield* File.close(recovery.segment.fd)
  return { ...recovery, ...decision }
})

type Callback = (error: NodeJS.ErrnoException | null, ...rest: ReadonlyArray<unknown>) => void
type Call = (...args: ReadonlyArray<unknown>) => void

/** Replaces a call of node:fs. The replacement of `write` also gets what `writev` writes. */
const replaceCall = (
  name: "open" | "write" | "rename" | "unlink" | "ftruncate" | "fdatasync" | "fsync",
  call: Call
) => {
  const writev = (fd: number, pieces: ReadonlyArray<Uint8Array>, position: number, done: Callback): void => {
    const bytes = Buffer.concat(pieces)
    call(fd, bytes, 0, bytes.length, position, done)
  }
  Object.assign(Fs, { [name]: call, ...(name === "write" ? { writev } : {}) })
  syncBuiltinESMExports()
}

/**
 * Makes a call of node:fs fail with `code` until the scope closes. Calls for whose arguments
 * `isSpared` returns true still work.
 */
export const failing = (
  name: "write" | "fdatasync" | "fsync" | "rename" | "unlink",
  code: string,
  isSpared: (...args: ReadonlyArray<unknown>) => boolean = () => false
) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const original = Fs[name] as unknown as Call
      let calls = 0
      replaceCall(name, (...args) => {
        if (isSpared(...args)) return original(...args)
        calls++
        const done = args[args.length - 1] as Callback
        done(Object.assign(new Error(`${code}: injected`), { code }), 0)
      })
      return { original, calls: () => calls }
    }),
    ({ original }) => Effect.sync(() => replaceCall(name, original))
  )

/** Makes every write of more than one byte incomplete until the scope closes. */
export const shorteningWrites = Effect.acquireRelease(
  Effect.sync(() => {
    const original = Fs.write as unknown as Call
    replaceCall(
      "write",
      (fd, bytes, from, length, position, done) =>
        original(fd, bytes, from, Math.ceil(Number(length) / 2), position, done)
    )
    return original
  }),
  (original) => Effect.sync(() => replaceCall("write", original))
)

/** Delays a call of node:fs by `delayMs` until the scope closes. */
export const delaying = (name: "unlink", delayMs: number) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const original = Fs[name] as unknown as Call
      replaceCall(name, (...args) => void setTimeout(() => original(...args), delayMs))
      return original
    }),
    (original) => Effect.sync(() => replaceCall(name, original))
  )

/** Holds back the calls of a function of node:fs until the scope closes, and then makes them. */
export const holding = (name: "unlink") =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const original = Fs[name] as unknown as Call
      const held: Array<ReadonlyArray<unknown>> = []
      replaceCall(name, (...args) => void held.push(args))
      return { original, held }
    }),
    ({ held, original }) =>
      Effect.sync(() => {
        replaceCall(name, original)
        for (const args of held) original(...args)
      })
  )

/** Returns true if `fs.open` creates a file with these flags. */
export const isCreating = (flags: unknown): boolean =>
  typeof flags === "number" ? (flags & Fs.constants.O_CREAT) !== 0 : String(flags).startsWith("w")

/** Returns true if writes to a file opened with these flags are synced. */
export const isSynchronous = (flags: unknown): boolean =>
  typeof flags === "number" && (flags & Fs.constants.O_DSYNC) !== 0

/** A change in a directory. Changes are recorded in the order of the calls. */
export type Change =
  | { readonly _tag: "Create"; readonly name: string }
  | { readonly _tag: "Write"; readonly name: string; readonly position: number; readonly bytes: Buffer }
  | { readonly _tag: "Truncate"; readonly name: string; readonly length: number }
  | { readonly _tag: "Rename"; readonly name: string; readonly to: string }
  | { readonly _tag: "Delete"; readonly name: string }
  | { readonly _tag: "Sync"; readonly name: string }

/** Records changes of files in the array `changes` until the scope closes. */
export const watchChanges = Effect.map(
  Effect.acquireRelease(
    Effect.sync(() => {
      const changes: Array<Change> = []
      const names = new Map<number, string>()
      const synchronous = new Set<number>()
      const originals = {
        open: Fs.open,
        write: Fs.write,
        writev: Fs.writev,
        rename: Fs.rename,
        unlink: Fs.unlink,
        ftruncate: Fs.ftruncate,
        fdatasync: Fs.fdatasync,
        fsync: Fs.fsync
      }
      const call = { ...originals } as unknown as Record<keyof typeof originals, Call>
      replaceCall("open", (path, flags, mode, done) => {
        const name = Path.basename(String(path))
        const isKept = typeof flags === "number" && Fs.existsSync(String(path))
        if (isCreating(flags) && !isKept) changes.push({ _tag: "Create", name })
        const opened: Callback = (error, fd) => {
          if (error === null) names.set(Number(fd), name)
          synchronous.delete(Number(fd))
          if (error === null && isSynchronous(flags)) synchronous.add(Number(fd))
          ;(done as Callback)(error, fd)
        }
        call.open(path, flags, mode, opened)
      })
      replaceCall("write", (fd, bytes, offset, length, position, done) => {
        const from = Number(offset)
        changes.push({
          _tag: "Write",
          name: names.get(Number(fd)) ?? "",
          position: Number(position),
          bytes: Buffer.from((bytes as Uint8Array).subarray(from, from + Number(length)))
        })
        if (synchronous.has(Number(fd))) changes.push({ _tag: "Sync", name: names.get(Number(fd)) ?? "" })
        call.write(fd, bytes, offset, length, position, done)
      })
      replaceCall("rename", (from, to, done) => {
        const name = Path.basename(String(from))
        const newName = Path.basename(String(to))
        changes.push({ _tag: "Rename", name, to: newName })
        for (const [fd, known] of names) if (known === name) names.set(fd, newName)
        call.rename(from, to, done)
      })
      replaceCall("unlink", (path, done) => {
        changes.push({ _tag: "Delete", name: Path.basename(String(path)) })
        call.unlink(path, done)
      })
      replaceCall("ftruncate", (fd, length, done) => {
        changes.push({ _tag: "Truncate", name: names.get(Number(fd)) ?? "", length: Number(length) })
        call.ftruncate(fd, length, done)
      })
      for (const name of ["fdatasync", "fsync"] as const) {
        replaceCall(name, (fd, done) => {
          changes.push({ _tag: "Sync", name: names.get(Number(fd)) ?? "" })
          call[name](fd, done)
        })
      }
      return { changes, originals }
    }),
    ({ originals }) =>
      Effect.sync(() => {
        Object.assign(Fs, originals)
        syncBuiltinESMExports()
      })
  ),
  ({ changes }) => changes
)

const writeInto = (bytes: Buffer, position: number, written: Buffer): Buffer => {
  const grown = Buffer.alloc(Math.max(bytes.length, position + written.length))
  bytes.copy(grown)
  written.copy(grown, position)
  return grown
}

/** Returns the image after a change. */
export const applyChange = (image: Image, change: Change): Image => {
  const after = new Map(image)
  const bytes = image.get(change.name) ?? Buffer.alloc(0)
  switch (change._tag) {
    case "Create":
      return after.set(change.name, Buffer.alloc(0))
    case "Write":
      return after.set(change.name, writeInto(bytes, change.position, change.bytes))
    case "Truncate":
      return after.set(change.name, bytes.subarray(0, change.length))
    case "Rename":
      after.delete(change.name)
      return after.set(change.to, bytes)
    case "Delete":
      after.delete(change.name)
      return after
    case "Sync":
      return after
  }
}
