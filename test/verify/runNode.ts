/** Runs the process of a check. */
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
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

/** An interruption ends the process, and waits for that. */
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
    return Effect.callback((ended) => {
      reports.removeAllListeners("line")
      child.on("exit", () => ended(Effect.void))
      setTimeout(() => child.kill("SIGKILL"), 5000).unref()
      if (!child.kill()) ended(Effect.void)
    })
  })
