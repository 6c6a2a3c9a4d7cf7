/**
 * The resources that this process uses. Open files are counted outside of the event loop, because a
 * server may have thousands.
 */
import * as Effect from "effect/Effect"
import { readdir, readFile } from "node:fs"
import { performance } from "node:perf_hooks"
import { getHeapStatistics } from "node:v8"
import * as MemoryLimits from "../../services/options/MemoryLimits.ts"

export interface ProcessUse {
  readonly cpu: NodeJS.CpuUsage
  readonly memory: NodeJS.MemoryUsage
  /** The heap limit. Node ends a process that needs more. */
  readonly heapBytesMax: number
  /** The memory of the container or machine. The system ends a process that needs more. */
  readonly memoryBytesMax: number
  readonly startedSeconds: number
  /** `undefined` if the operating system does not report it. */
  readonly openFiles: number | undefined
  readonly openFilesMax: number | undefined
}

const openFiles = Effect.callback<number | undefined>((resume) =>
  readdir("/proc/self/fd", (error, names) => resume(Effect.succeed(error === null ? names.length : undefined)))
)

const openFilesMax = Effect.callback<number | undefined>((resume) =>
  readFile("/proc/self/limits", "utf8", (error, text) => {
    const soft = error === null ? /^Max open files\s+(\d+)/m.exec(text)?.[1] : undefined
    resume(Effect.succeed(soft === undefined ? undefined : Number(soft)))
  })
)

export const processUse: Effect.Effect<ProcessUse> = Effect.map(
  Effect.all([openFiles, openFilesMax], { concurrency: 2 }),
  ([files, filesMax]) => ({
    cpu: process.cpuUsage(),
    memory: process.memoryUsage(),
    heapBytesMax: getHeapStatistics().heap_size_limit,
    memoryBytesMax: MemoryLimits.ofProcess().process,
    startedSeconds: performance.timeOrigin / 1000,
    openFiles: files,
    openFilesMax: filesMax
  })
)
