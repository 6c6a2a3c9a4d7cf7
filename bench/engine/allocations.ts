/** Counts the bytes that this process allocates in its heap. */
import { GCProfiler, getHeapStatistics } from "node:v8"

let begun: { readonly profiler: GCProfiler; readonly usedBytes: number } | undefined

/** Returns the bytes since the previous call. The first call begins to count. */
export const take = (): number => {
  const grown = begun === undefined ? 0 : getHeapStatistics().used_heap_size - begun.usedBytes
  const freed = (begun?.profiler.stop().statistics ?? [])
    .reduce(
      (sum, { afterGC, beforeGC }) => sum + beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize,
      0
    )
  begun = { profiler: new GCProfiler(), usedBytes: getHeapStatistics().used_heap_size }
  begun.profiler.start()
  return grown + freed
}
