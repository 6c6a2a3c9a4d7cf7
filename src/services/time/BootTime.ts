/**
 * The time since the machine started, including the time that it was suspended. It ignores changes
 * of the wall clock, so it measures how long a lease has lasted.
 *
 * On Linux, the monotonic clock stops while the machine is suspended, but `os.uptime()` does not.
 * It reads `/proc/uptime`, with a resolution of 10 ms, or else CLOCK_BOOTTIME, with a resolution of
 * 1 s. Elsewhere, Node's monotonic clock itself goes on during suspension: libuv reads
 * `mach_continuous_time` on macOS and `QueryPerformanceCounter` on Windows. Browsers have no better
 * clock than `performance.now()`, which stops on some systems.
 *
 * This module imports nothing, because small processes and browsers need it, too.
 */

/** The clocks of a machine, in milliseconds. */
export interface MachineClocks {
  readonly monotonicMs: () => number
  readonly wallMs: () => number
  /**
   * Reads the uptime, which includes suspensions. `undefined` if the monotonic clock includes them
   * too, or if the platform has no such clock.
   */
  readonly uptimeMs: (() => number) | undefined
}

/**
 * If the difference between the wall clock and the monotonic clock changes by more than this, the
 * wall clock was set or the machine was suspended.
 */
const stepMs = 5

/** Returns a function that reads the time since the machine started. That time never decreases. */
export const make = ({ monotonicMs, uptimeMs, wallMs }: MachineClocks): () => number => {
  if (uptimeMs === undefined) return monotonicMs
  let suspendedMs = -Infinity
  let wallAheadMs = Number.NaN
  return () => {
    const nowMs = monotonicMs()
    const aheadMs = wallMs() - nowMs
    // Read the uptime only when the wall clock has jumped, as it does after a suspension, because
    // reading it costs at least a system call.
    if (!(Math.abs(aheadMs - wallAheadMs) <= stepMs)) {
      // The uptime is rounded down, so the largest difference from the monotonic clock is the most
      // exact estimate of the suspended time.
      suspendedMs = Math.max(suspendedMs, uptimeMs() - monotonicMs())
      // Set this last. `uptimeMs` throws on Deno without `--allow-sys`, and the next call must then
      // try again.
      wallAheadMs = aheadMs
    }
    return nowMs + suspendedMs
  }
}

const { process } = globalThis

const monotonicMs = (): number =>
  process?.hrtime === undefined ? performance.now() : Number(process.hrtime.bigint()) / 1e6

const os = process?.platform === "linux" ? process.getBuiltinModule?.("node:os") : undefined

/**
 * Returns the milliseconds since this machine started. Two processes of one machine get the same
 * time, except for the resolution of the uptime. A browser counts from the start of the page
 * instead.
 */
export const bootTimeMs: () => number = make({
  monotonicMs,
  wallMs: () => Date.now(),
  uptimeMs: os && (() => os.uptime() * 1000)
})
