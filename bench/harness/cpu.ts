/** Processor times and memory of processes, as Linux counts them. */
import * as Effect from "effect/Effect"
import { readdirSync, readFileSync } from "node:fs"

/** Length of a clock tick, which is the same for programs on all Linux systems. */
const tickMs = 10

/** Returns columns of `/proc/PID/stat`, counted from the process state as column 0. */
const statOf = (pid: number): ReadonlyArray<string> => {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8")
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ")
}

/** Returns the processor time that a process has used so far, in milliseconds. */
export const cpuMs = (pid: number): number => {
  const fields = statOf(pid)
  return (Number(fields[11]) + Number(fields[12])) * tickMs
}

/** Returns 0 for a thread that has just ended. */
const threadMs = (pid: number, thread: string): number => {
  try {
    return Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8")) / 1e6
  } catch {
    return 0
  }
}

/**
 * Like `cpuMs`, for short times. Clock ticks are rounded down, and the exact times of threads lack
 * those that have ended, so the larger sum is the closer one.
 */
export const exactMs = (pid: number): number =>
  Math.max(cpuMs(pid), readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + threadMs(pid, thread), 0))

/** Returns 0 for a process that has just ended. */
const childMs = (pid: number): number => {
  try {
    return cpuMs(pid)
  } catch {
    return 0
  }
}

/** Returns the most resident memory that a process has had. */
export const peakMegabytes = (pid: number): number =>
  Math.round(Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0) * 1024 / 1e6)

export const childrenOf = (pid: number): ReadonlyArray<number> =>
  readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean).map(Number)

/** Returns the processor time of a process and of all its child processes, ended ones included. */
export const familyMs = (pid: number): number => {
  const fields = statOf(pid)
  const endedMs = (Number(fields[13]) + Number(fields[14])) * tickMs
  return cpuMs(pid) + endedMs + childrenOf(pid).reduce((sum, child) => sum + childMs(child), 0)
}

/** Runs `effect`; returns its result and the processor time that each process used meanwhile. */
export const during = <A, E, R>(
  pids: ReadonlyArray<number>,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<readonly [A, ReadonlyArray<number>], E, R> =>
  Effect.suspend(() => {
    const before = pids.map(cpuMs)
    return Effect.map(effect, (result) => [result, pids.map((pid, i) => cpuMs(pid) - (before[i] ?? 0))] as const)
  })
