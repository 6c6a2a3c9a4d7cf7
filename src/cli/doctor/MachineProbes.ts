/** Measures this machine: the latency of its disk, the free space, and how late timers run. */
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import { type FileHandle, open, statfs, unlink } from "node:fs/promises"
import { dirname, join, resolve } from "node:path"
import { monitorEventLoopDelay, performance } from "node:perf_hooks"
import { messageOf, propertiesOf } from "../../support/Properties.ts"
import type { DiskFailure, Fsync } from "./Verdict.ts"

/**
 * The disk test ends after `writesMax` writes, which are enough for a 99th percentile. On a slow
 * disk it ends earlier, after `writingMs`.
 */
const writesMax = 500
const writingMs = 1000
const blockBytes = 4096
const fileBytes = 1 << 20

/**
 * Returns the directory or, if it doesn't exist yet, its nearest existing parent, which is probably
 * on the same disk.
 */
export const existing = (directory: string): string => {
  let found = resolve(directory)
  while (!existsSync(found)) found = dirname(found)
  return found
}

/**
 * Overwrites a file repeatedly and syncs each write, as a server does with its log. Returns the
 * duration of each write.
 */
const writes = async (file: FileHandle): Promise<ReadonlyArray<number>> => {
  await file.write(Buffer.alloc(fileBytes), 0, fileBytes, 0)
  await file.sync()
  const block = Buffer.alloc(blockBytes, 1)
  const tookMs: Array<number> = []
  const untilMs = performance.now() + writingMs
  while (tookMs.length < writesMax && performance.now() < untilMs) {
    const startedMs = performance.now()
    await file.write(block, 0, blockBytes, tookMs.length * blockBytes % fileBytes)
    await file.datasync()
    tookMs.push(performance.now() - startedMs)
  }
  return tookMs
}

/**
 * Measures synced writes in `directory`. Deletes the file's name as soon as the file is open, so
 * that nothing remains, even after a crash.
 */
export const fsync = (directory: string): Effect.Effect<Fsync, DiskFailure> =>
  Effect.tryPromise({
    try: async () => {
      const path = join(directory, `titan-doctor-${process.pid}`)
      const file = await open(path, "wx", 0o600)
      try {
        await unlink(path)
        return { directory, tookMs: await writes(file) }
      } finally {
        await file.close()
      }
    },
    catch: (error) => ({ message: messageOf(error), code: propertiesOf(error).code })
  })

/** Returns the free space for users other than root. */
export const freeBytes = (directory: string): Effect.Effect<number> =>
  Effect.promise(async () => {
    const { bavail, bsize } = await statfs(directory)
    return bavail * bsize
  })

const resolutionMs = 10
const watchingMs = 1000

/**
 * The 99th percentile of how late timers run, in milliseconds, measured during a second in which
 * this process is idle.
 */
export const loopDelayMs: Effect.Effect<number> = Effect.acquireUseRelease(
  Effect.sync(() => monitorEventLoopDelay({ resolution: resolutionMs })),
  (monitor) =>
    Effect.sync(() => monitor.enable()).pipe(
      Effect.andThen(Effect.sleep(watchingMs)),
      Effect.map(() => monitor.count === 0 ? watchingMs : Math.max(0, monitor.percentile(99) / 1e6 - resolutionMs))
    ),
  (monitor) => Effect.sync(() => void monitor.disable())
)
