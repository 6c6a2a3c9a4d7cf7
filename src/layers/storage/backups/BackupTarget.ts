/**
 * Opens backup targets that are not regular files: standard output (`-`), pipes and devices. They
 * receive the bytes as they arrive, and a partial write can't be undone.
 */
import { constants, open as openDescriptor, type Stats } from "node:fs"
import { open, readlink, realpath, stat } from "node:fs/promises"
import { Socket } from "node:net"
import * as Path from "node:path"
import { promisify } from "node:util"

/** The interval between checks whether a pipe has a reader. */
const readerPauseMs = 100

/**
 * Paths that mean standard output. They are never opened; the bytes go to `process.stdout`. If
 * standard output is redirected to a file, opening the path would overwrite that file from the
 * beginning, or replace it.
 */
const standardOutput: ReadonlySet<string> = new Set(["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"])

export const isStandardOutput = (path: string): boolean => standardOutput.has(path)

const found = (path: string): Promise<Stats | undefined> =>
  stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return undefined
    throw error
  })

/** Returns true for standard output, and for an existing pipe, device or socket at `path`. */
export const isStream = async (path: string): Promise<boolean> => {
  if (isStandardOutput(path)) return true
  const stats = await found(path)
  if (stats?.isDirectory() === true) throw new Error("it is a directory; name a file in it")
  return stats !== undefined && !stats.isFile()
}

/** Resolves symbolic links to the path of the real file, which need not exist yet. */
export const fileAt = async (path: string): Promise<string> => {
  if (await found(path) !== undefined) return realpath(path)
  const target = await readlink(path).catch(() => undefined)
  return target === undefined ? path : fileAt(Path.resolve(Path.dirname(path), target))
}

const ignoreUnsupported = (error: NodeJS.ErrnoException): void => {
  if (error.code !== "EINVAL" && error.code !== "ENOTSUP") throw error
}

/** Makes the name of a file durable, unless the system can't sync a directory, as on SMB. */
export const syncName = async (path: string): Promise<void> => {
  if (process.platform === "win32") return
  const directory = await open(Path.dirname(path), "r")
  await directory.sync().catch(ignoreUnsupported).finally(() => directory.close())
}

export interface Sink {
  readonly write: (piece: Uint8Array) => Promise<void>
  readonly close: () => Promise<void>
}

const makeSink = (stream: NodeJS.WritableStream, close: () => Promise<void>): Sink => {
  // Each write reports its own error. Without this listener, the first error would end the process.
  stream.on("error", () => {})
  return {
    write: (piece) =>
      new Promise((resolve, reject) => void stream.write(piece, (error) => error ? reject(error) : resolve())),
    close
  }
}

/**
 * Opens a pipe without blocking. A normal open for writing would block its thread, and the exit of
 * the process, until the pipe has a reader.
 */
const openPipe = async (path: string, signal: AbortSignal): Promise<number> => {
  for (;;) {
    signal.throwIfAborted()
    try {
      return await promisify(openDescriptor)(path, constants.O_WRONLY | constants.O_NONBLOCK)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENXIO") throw error
    }
    await new Promise((resolve) => setTimeout(resolve, readerPauseMs))
  }
}

/**
 * Opens a target for which `isStream` returned true. For a pipe, this waits until it has a reader.
 */
export const openSink = async (path: string, signal: AbortSignal): Promise<Sink> => {
  if (isStandardOutput(path)) return makeSink(process.stdout, () => Promise.resolve())
  if ((await stat(path)).isFIFO()) {
    const socket = new Socket({ fd: await openPipe(path, signal), readable: false, writable: true })
    return makeSink(socket, () => new Promise((resolve) => void socket.end(resolve)))
  }
  const file = await open(path, "w")
  // After an abort, nobody gets the sink. Node ends a process that collects an open handle.
  if (signal.aborted) await file.close()
  return { write: (piece) => file.writeFile(piece), close: () => file.close() }
}
