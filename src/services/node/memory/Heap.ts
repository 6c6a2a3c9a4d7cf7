/** Measures the heap in which a node runs. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../../domain/NodeId.ts"

export interface Heap {
  /** The most bytes that lasting objects can take. */
  readonly bytesMax: number
  /** Includes garbage. */
  readonly usedBytes: () => number
  /** Returns the bytes that a full garbage collection has left, if one ran since the last call. */
  readonly takeCollected: () => number | undefined
  /** Collects all garbage now, which pauses the process. */
  readonly collect: () => void
}

/** Without a heap, a node refuses nothing for lack of memory. */
export type HeapSource = (id: NodeId) => Effect.Effect<Heap | undefined, never, Scope.Scope>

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

const findCollector = (): () => void => {
  if (globalThis.gc !== undefined) return globalThis.gc
  const { setFlagsFromString } = process.getBuiltinModule("node:v8")
  setFlagsFromString("--expose-gc")
  const collect: () => void = process.getBuiltinModule("node:vm").runInNewContext("globalThis.gc ?? (() => {})")
  setFlagsFromString("--no-expose-gc")
  return collect
}

export const ofProcess: HeapSource = Effect.fnUntraced(function*() {
  const v8 = globalThis.process?.getBuiltinModule?.("node:v8")
  // Other runtimes only imitate these measurements.
  if (v8 === undefined || "bun" in process.versions || "deno" in process.versions) return undefined
  const { constants, PerformanceObserver } = process.getBuiltinModule("node:perf_hooks")
  const usedBytes = (): number => v8.getHeapStatistics().used_heap_size
  let collected: number | undefined
  let collect: (() => void) | undefined
  const isFull = (entry: object): boolean => Reflect.get(entry, "detail")?.kind === constants.NODE_PERFORMANCE_GC_MAJOR
  const observer = new PerformanceObserver((list) => {
    if (list.getEntries().some(isFull)) collected = usedBytes()
  })
  observer.observe({ entryTypes: ["gc"] })
  yield* Effect.addFinalizer(() => Effect.sync(() => observer.disconnect()))
  const flags = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ")
  const heapBytesMax = oldBytesMax(v8.getHeapStatistics().heap_size_limit, flags)
  return {
    bytesMax: Math.min(heapBytesMax, process.constrainedMemory() || Infinity),
    usedBytes,
    takeCollected: () => {
      const bytes = collected
      collected = undefined
      return bytes
    },
    collect: () => (collect ??= findCollector())()
  }
})

export const HeapSource: Context.Reference<HeapSource> = Context.Reference<HeapSource>("titan/HeapSource", {
  defaultValue: () => ofProcess
})
