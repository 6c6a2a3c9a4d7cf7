/** Adapts V8's garbage collector and compiler to the work of a server. */
import { setFlagsFromString } from "node:v8"

/**
 * The options are set only on V8 14.6 (Node 26). Another version may lack one of them, and would
 * then print an error.
 */
const isSupported = process.versions.v8.startsWith("14.6.")

/** Pairs of V8 flags: the first sets an option, and the second restores V8's default. */
const options = [
  // By default, V8 collects the whole heap after every 64 MiB of new buffers outside the heap. With
  // values of 1 MiB, that took half of the processor time, and delayed heartbeats. With this
  // option, V8 collects only the young generation, which frees nearly all of these buffers. It
  // collects the whole heap only when old objects and buffers together have grown by a certain
  // percentage.
  ["--external-memory-accounted-in-global-limit", "--no-external-memory-accounted-in-global-limit"],
  // Limits the heap's growth between two full collections to 40 %. Otherwise a server that stores
  // small values would take 550 instead of 340 MB. It would also be slower, because getting new
  // memory from the system takes longer than reusing memory.
  ["--heap-growing-percent=40", "--heap-growing-percent=0"],
  // The objects of requests in flight survive one collection. V8 would conclude that such objects
  // live long, and allocate later ones in the old generation, where they are expensive to free.
  ["--no-allocation-site-pretenuring", "--allocation-site-pretenuring"],
  // By default, V8 optimizes a function only after about 500 calls, which can take minutes on a
  // quiet server. So lower the threshold of Maglev, V8's quick optimizer. Lowering the threshold of
  // TurboFan, its slow optimizer, doesn't pay. With --invocation-count-for-turbofan=500, three
  // servers at 200 commands a second took 378 instead of 380 ms of processor time per second over
  // ten minutes, and their start took 8 % more.
  ["--invocation-count-for-maglev=50", "--invocation-count-for-maglev=400"],
  ["--minimum-invocations-after-ic-update=50", "--minimum-invocations-after-ic-update=500"]
] as const

export const configureV8 = (): void => {
  if (!isSupported) return
  for (const [option, usual] of options) {
    setFlagsFromString(option)
    // Restore the default before the compiled code is cached at exit. The next process starts with
    // the defaults, and V8 rejects cached code that was saved under other options.
    process.prependOnceListener("exit", () => setFlagsFromString(usual))
  }
}
