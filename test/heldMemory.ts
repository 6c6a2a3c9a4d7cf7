/** Measures the memory that survives a garbage collection. */
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"

/** Sizes in bytes. */
export interface Memory {
  readonly heap: number
  readonly buffers: number
}

let collect: (() => void) | undefined

export const heldMemory = (): Memory => {
  if (collect === undefined) {
    setFlagsFromString("--expose-gc")
    collect = runInNewContext("gc") as () => void
  }
  collect()
  // Another thread frees the buffers, and the next collection waits for it.
  collect()
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  return { heap: heapUsed, buffers: arrayBuffers }
}

/** Returns a function that measures the growth from now on. */
export const memoryGrowth = (): () => Memory => {
  const before = heldMemory()
  return () => {
    const { buffers, heap } = heldMemory()
    return { heap: heap - before.heap, buffers: buffers - before.buffers }
  }
}
