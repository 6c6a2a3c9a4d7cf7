/** The memory of this process, and all default limits that follow from it. */

const youngBytesMax = 192 << 20

/** V8 reports only a limit that includes the room for new objects, which is three semi-spaces. */
export const oldBytesMax = (limitBytes: number, flags: string): number => {
  const sizeOf = (space: string): number => {
    const pattern = new RegExp(`max-${space}-space-size=(\\d+)`, "g")
    return Number([...flags.replaceAll("_", "-").matchAll(pattern)].at(-1)?.[1] ?? 0) * 2 ** 20
  }
  const old = sizeOf("old")
  if (old > 0 && old <= limitBytes) return old
  const young = 3 * sizeOf("semi")
  return limitBytes - (young > 0 && young < limitBytes ? young : Math.min(youngBytesMax, limitBytes / 4))
}

const findHeapLimit = (): number => {
  const v8 = globalThis.process?.getBuiltinModule?.("node:v8")
  if (v8 === undefined) return Infinity
  const ofWorker = process.getBuiltinModule("node:worker_threads").resourceLimits?.maxOldGenerationSizeMb ?? 0
  const flags = [`max-old-space-size=${ofWorker}`, process.env["NODE_OPTIONS"], ...process.execArgv].join(" ")
  return oldBytesMax(v8.getHeapStatistics().heap_size_limit, flags)
}

/** Returns the limits of the heap and of the whole process, or Infinity for an unknown one. */
export const ofProcess = (): { readonly heap: number; readonly process: number } => ({
  heap: findHeapLimit(),
  process: Math.min(
    globalThis.process?.constrainedMemory?.() || Infinity,
    globalThis.process?.getBuiltinModule?.("node:os").totalmem() || Infinity
  )
})

/** Each limit is the memory divided by `per`, up to `max`. */
const table = {
  storeBytes: { per: 1.6, max: Number.MAX_SAFE_INTEGER },
  logBytes: { per: 5, max: 512 << 20 },
  keyHistoryBytes: { per: 16, max: 64 << 20 },
  unreadEventBytes: { per: 16, max: 64 << 20 },
  /** A watch takes about 12 kB, so all take a quarter. */
  subscriptions: { per: 48_000, max: 50_000 },
  waitingRequests: { per: 10_000, max: 100_000 },
  waitingBytes: { per: 4, max: 256 << 20 },
  /** Unread answers, and likewise incomplete requests, on all connections of a port. */
  connectionBytes: { per: 2, max: 512 << 20 }
}

/** Half of a container is left for values and buffers, as Node does when it sizes the heap. */
export const defaultOf = (name: keyof typeof table, limits: ReturnType<typeof ofProcess> = ofProcess()): number =>
  Math.min(table[name].max, Math.floor(Math.min(limits.heap, limits.process / 2) / table[name].per))
