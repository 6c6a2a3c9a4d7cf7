/**
 * Measures the memory use of a node's process. A forced garbage collection pauses the node, so only
 * a conversion that would otherwise be refused asks for one.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as MemoryLimits from "../../options/MemoryLimits.ts"

/** Bytes in the heap, and in the whole process. */
export type Usage = Readonly<Record<"heap" | "process", number>>

export interface Heap {
  readonly max: Usage
  /** The usage before the node has read its state. */
  readonly atStart: Usage
  /** Returns the present usage, including garbage. */
  readonly used: () => Usage
  /** Returns the usage that the latest full garbage collection has left, or `atStart`. */
  readonly collected: () => Usage
  /**
   * Allocates some garbage, to provoke a collection. V8 may never collect in an idle process, and
   * `collected` would then stay outdated.
   */
  readonly litter: () => void
  /** Collects all garbage at once, which blocks the process. */
  readonly collectNow?: () => void
}

/**
 * Provides the measurements of a node's memory. With `undefined`, the node refuses nothing for lack
 * of memory.
 */
export type HeapSource = (id: NodeId) => Effect.Effect<Heap | undefined, never, Scope.Scope>

/** V8 gives its function `gc` only to contexts that are created while the flag is set. */
const collectNow = (): void => {
  if (globalThis.gc !== undefined) return globalThis.gc()
  const { setFlagsFromString } = process.getBuiltinModule("node:v8")
  setFlagsFromString("--expose-gc")
  process.getBuiltinModule("node:vm").runInNewContext("globalThis.gc?.()")
  setFlagsFromString("--no-expose-gc")
}

export const ofProcess: HeapSource = Effect.fnUntraced(function*() {
  const v8 = globalThis.process?.getBuiltinModule?.("node:v8")
  // Measure nothing on Bun and Deno, because they only imitate V8's memory statistics.
  if (v8 === undefined || "bun" in process.versions || "deno" in process.versions) return undefined
  const { constants, PerformanceObserver } = process.getBuiltinModule("node:perf_hooks")
  const restBytes = MemoryLimits.restBytes()
  const used = (): Usage => {
    const lasting = v8.getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith("new_"))
    const heap = lasting.reduce((sum, space) => sum + space.space_used_size, 0)
    return { heap, process: heap + v8.getHeapStatistics().external_memory + restBytes }
  }
  let collected = used()
  let recent: ReadonlyArray<unknown> = []
  const isFull = (entry: object): boolean => Reflect.get(entry, "detail")?.kind === constants.NODE_PERFORMANCE_GC_MAJOR
  const observer = new PerformanceObserver((list) => {
    if (!list.getEntries().some(isFull)) return
    collected = used()
    recent = []
  })
  observer.observe({ entryTypes: ["gc"] })
  yield* Effect.addFinalizer(() => Effect.sync(() => observer.disconnect()))
  const max = MemoryLimits.ofProcess()
  // Keep the latest arrays alive for a while, because only objects that have lived for some time
  // make V8 start a full collection.
  const litter = (): void =>
    void (recent = [...recent, Array<number>(1 << 16).fill(0)].slice(-Math.ceil(max.heap / 2 ** 26)))
  return { max, atStart: collected, used, collected: () => collected, litter, collectNow }
})

export const HeapSource: Context.Reference<HeapSource> = Context.Reference<HeapSource>("titan/HeapSource", {
  defaultValue: () => ofProcess
})
