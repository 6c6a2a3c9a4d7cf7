/** Runs the process of a check. */
import * as Effect from "effect/Effect"
import { spawn, spawnSync } from "node:child_process"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import { root } from "../imports.ts"
import { descriptor } from "./reports.ts"

export interface Place {
  readonly env?: NodeJS.ProcessEnv
  /** Gives the process only the processor time that others leave. */
  readonly isBackground?: boolean
}

interface Options<A> extends Place {
  readonly onReport?: (value: A) => void
}

export interface Ended {
  readonly isPassed: boolean
  /** Everything that the process has printed, and its exit code or signal. */
  readonly output: string
}

/** Returns a process and all that it has started. `detached` would weaken `nice` on Linux. */
const familyOf = (pid: number): ReadonlySet<number> => {
  const { stdout } = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid="], { encoding: "utf8" })
  const processes = [...(stdout ?? "").matchAll(/(\d+) +(\d+)/g)]
  const family = new Set([pid])
  for (const member of family) {
    for (const [, child, parent] of processes) if (Number(parent) === member) family.add(Number(child))
  }
  return family
}

/** The process may have ended meanwhile. */
const kill = (pid: number): Effect.Effect<void> => Effect.ignore(Effect.try(() => process.kill(pid, "SIGKILL")))

/** An interruption kills the process, with the servers of its tests. */
export const runNode = <A>(args: ReadonlyArray<string>, options: Options<A> = {}): Effect.Effect<Ended> =>
  Effect.callback((resume) => {
    const [command = "", ...rest] = [...options.isBackground ? ["nice", "-n", "19"] : [], process.execPath, ...args]
    const child = spawn(command, rest, {
      cwd: root,
      env: { ...process.env, NO_COLOR: "1", ...options.env },
      stdio: ["ignore", "pipe", "pipe", "pipe"]
    })
    let output = ""
    for (const stream of [child.stdout, child.stderr]) stream?.setEncoding("utf8").on("data", (text) => output += text)
    const reports = createInterface(child.stdio[descriptor] as Readable)
    reports.on("line", (line) => options.onReport?.(JSON.parse(line)))
    child.on("error", (error) => output += `${error.message}\n`)
    // A server that a test has left behind would keep the pipes open.
    child.on("exit", () => setTimeout(() => child.stdio.forEach((stream) => stream?.destroy()), 5000).unref())
    child.on("close", (code, signal) => {
      resume(Effect.succeed({ isPassed: code === 0, output: `${output}${signal ?? `exit code ${code}`}` }))
    })
    return Effect.suspend(() => {
      reports.removeAllListeners("line")
      const isRunning = child.exitCode === null && child.signalCode === null
      return Effect.forEach(isRunning && child.pid !== undefined ? familyOf(child.pid) : [], kill, { discard: true })
    })
  })
