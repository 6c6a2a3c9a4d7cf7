/** The memory of this process, and all default limits that follow from it. */

/** The most that V8 takes by default for new objects, on Node 26. */
const youngBytesMax = 96 << 20

/**
 * Returns the limit of V8's old generation. V8 reports only `limitBytes`, which also includes three
 * semi-spaces for new objects.
 */
export const oldBytesMax = (limitBytes: number, flags: string): number => {
  const given = flags.replaceAll("_", "-").replaceAll("\"", "")
  const sizeOf = (space: string): number => {
    const pattern = new RegExp(`max-${space}-space-size=(\\d+)`, "g")
    return Number([...given.matchAll(pattern)].at(-1)?.[1] ?? 0) * 2 ** 20
  }
  // Node ignores the size if it is also given a percentage.
  const old = given.includes("max-old-space-size-percentage") ? 0 : sizeOf("old")
  if (old > 0 && old <= limitBytes) return old
  // V8 rounds a semi-space up to a power of two.
  const young = 3 * 2 ** Math.ceil(Math.log2(sizeOf("semi")))
  return limitBytes - (young > 0 && young < limitBytes ? young : Math.min(youngBytesMax, limitBytes / 4))
}

const findHeapLimit = (): number => {
  const v8 = globalThis.process?.getBuiltinModule?.("node:v8")
  if (v8 === undefined) return Infinity
  const ofWorker = process.getBuiltinModule("node:worker_threads").resourceLimits?.maxOldGenerationSizeMb ?? 0
  const flags = [`max-old-space-size=${ofWorker}`, process.env["NODE_OPTIONS"], ...process.execArgv].join(" ")
  return oldBytesMax(v8.getHeapStatistics().heap_size_limit, flags)
}

/** Returns an empty string for a file that this system lacks or hides. */
const readText = (path: string): string => {
  try {
    return process.getBuiltinModule("node:fs").readFileSync(path, "utf8")
  } catch {
    return ""
  }
}

/**
 * Returns the container's hard limit of memory. Node reports the lower of the soft and the hard
 * limit of a control group, but only the hard one kills the process.
 */
export const hardLimit = (reported: number, read: (path: string) => string = readText): number => {
  const groups = read("/proc/self/cgroup")
  const v1 = /^\d+:memory:(.*)$/m.exec(groups)?.[1]
  const names = (v1 ?? /^0::(.*)$/m.exec(groups)?.[1] ?? "").split("/")
  const [root, soft, hard] = v1 === undefined
    ? ["", "high", "max"]
    : ["/memory", "soft_limit_in_bytes", "limit_in_bytes"]
  const withParents = (file: string): ReadonlyArray<number> =>
    names.map((_, i) =>
      Number(read(`/sys/fs/cgroup${root}${names.slice(0, i + 1).join("/")}/memory.${file}`)) || Infinity
    )
  return withParents(soft).includes(reported) ? Math.min(...withParents(hard)) : reported
}

/**
 * Returns the process's resident memory other than its JavaScript heap and its buffers. It leaves
 * out pages of mapped files, which Linux can reclaim. Call it when the process starts, because the
 * resident size stays high after data was freed.
 */
export const restBytes = (): number => {
  const { external, heapUsed, rss } = process.memoryUsage()
  const fileKiB = Number(/^RssFile:\s*(\d+)/m.exec(readText("/proc/self/status"))?.[1] ?? 0)
  return Math.max(0, rss - 1024 * fileKiB - heapUsed - external)
}

const findProcessLimit = (): number => {
  const total = globalThis.process?.getBuiltinModule?.("node:os").totalmem() || Infinity
  const reported = globalThis.process?.constrainedMemory?.() || Infinity
  return reported < total ? Math.min(total, hardLimit(reported)) : total
}

/** Returns the limits of the heap and of the whole process, or Infinity for an unknown one. */
export const ofProcess = (): { readonly heap: number; readonly process: number } => ({
  heap: findHeapLimit(),
  process: findProcessLimit()
})

/** The default of each limit is the memory in bytes divided by `per`, but at most `max`. */
const table = {
  storeBytes: { per: 1.6, max: Number.MAX_SAFE_INTEGER },
  logBytes: { per: 5, max: 512 << 20 },
  keyHistoryBytes: { per: 16, max: 64 << 20 },
  unreadEventBytes: { per: 16, max: 64 << 20 },
  /** A watch takes about 12 kB, so all watches together take at most a quarter of the memory. */
  subscriptions: { per: 48_000, max: 50_000 },
  waitingRequests: { per: 10_000, max: 100_000 },
  waitingBytes: { per: 4, max: 256 << 20 },
  /**
   * The limit for answers that clients haven't read yet, summed over all connections of a port.
   * Incomplete requests have a limit of the same size.
   */
  connectionBytes: { per: 2, max: 512 << 20 }
}

/**
 * Returns the default of a limit. It counts only half of the container's memory, as Node does when
 * it sizes the heap, so that the other half is left for values and buffers.
 */
export const defaultOf = (name: keyof typeof table, limits: ReturnType<typeof ofProcess> = ofProcess()): number =>
  Math.min(table[name].max, Math.floor(Math.min(limits.heap, limits.process / 2) / table[name].per))
