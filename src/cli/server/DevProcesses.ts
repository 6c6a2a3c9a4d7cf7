/**
 * Child processes of `titan dev`: one server each, with its id in front of every line of output.
 * `titan dev` stops them when it ends. If it is killed, their IPC channels close and they stop by
 * themselves (`--stop-with-parent`).
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import { rmSync, writeFileSync } from "node:fs"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"

/** A server to start and its command line. */
export interface Server {
  readonly id: string
  readonly args: ReadonlyArray<string>
  /** Holds the process id while the server runs. */
  readonly pidFile: string
}

export interface Child extends Server {
  /** `undefined` if the process could not be started. */
  readonly pid: number | undefined
  /** Succeeds when the process has ended, with a text that says how. */
  readonly gone: Effect.Effect<string>
}

const killAfterMs = 5000
const colours = [36, 33, 35, 32, 34]

const outputPrefix = (id: string, position: number): string =>
  process.stdout.isTTY ? `\u001B[${colours[position % colours.length]}m${id}\u001B[0m | ` : `${id} | `

const forward = (from: Readable | null, to: NodeJS.WritableStream, prefix: string): void => {
  if (from === null) return
  createInterface({ input: from }).on("line", (line) => to.write(`${prefix}${line}\n`))
}

const awaitExit = (child: ChildProcess): Effect.Effect<string> =>
  Effect.callback((resume) => {
    const onExit = (code: number | null, signal: string | null) =>
      resume(Effect.succeed(signal === null ? `stopped with exit code ${code}` : `was stopped by ${signal}`))
    if (child.exitCode !== null || child.signalCode !== null) return onExit(child.exitCode, child.signalCode)
    child.once("exit", onExit)
    child.once("error", (error) => resume(Effect.succeed(`could not be started: ${error.message}`)))
    return Effect.sync(() => child.off("exit", onExit))
  })

/**
 * Stops a server by closing its IPC channel. It then doesn't transfer its leadership, because all
 * the others stop too and each would transfer it to the next. Kills the server if it doesn't stop
 * in time.
 */
const stop = (child: ChildProcess): Effect.Effect<void> =>
  Effect.suspend(() => {
    if (child.connected) child.disconnect()
    else child.kill("SIGTERM")
    return Effect.timeoutOrElse(awaitExit(child), {
      duration: killAfterMs,
      orElse: () =>
        Effect.suspend(() => {
          child.kill("SIGKILL")
          return awaitExit(child)
        })
    })
  }).pipe(Effect.asVoid)

/** Removes the file when the server ends, because another process may get its id. */
const keepPidFile = (child: ChildProcess, path: string, report: (error: unknown) => void): void => {
  if (child.pid === undefined) return
  const attempt = (change: () => void): void => {
    try {
      change()
    } catch (error) {
      report(error)
    }
  }
  attempt(() => writeFileSync(path, `${child.pid}\n`))
  child.once("exit", () => attempt(() => rmSync(path, { force: true })))
}

const spawnServer = ({ args, id, pidFile }: Server, position: number): ChildProcess => {
  const child = spawn(process.execPath, args, {
    detached: true,
    env: {
      // The lines of a normal start would bury the banner.
      TITAN_LOG_LEVEL: "warn",
      // The child writes to a pipe, but its output ends up on this terminal, so it may use colors.
      ...(process.stderr.isTTY ? { FORCE_COLOR: "1" } : {}),
      ...process.env
    },
    stdio: ["ignore", "pipe", "pipe", "ipc"]
  })
  const prefix = outputPrefix(id, position)
  forward(child.stdout, process.stdout, prefix)
  forward(child.stderr, process.stderr, prefix)
  const report = (error: unknown): void => void process.stderr.write(`${prefix}${String(error)}\n`)
  child.on("error", report)
  keepPidFile(child, pidFile, report)
  return child
}

/**
 * Starts the servers and stops them when the scope closes. Each has a process session of its own,
 * so that Ctrl-C reaches only this process.
 */
export const start = (servers: ReadonlyArray<Server>): Effect.Effect<ReadonlyArray<Child>, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => servers.map((server, position) => ({ server, process: spawnServer(server, position) }))),
    (children) => Effect.forEach(children, (child) => stop(child.process), { concurrency: "unbounded", discard: true })
  ).pipe(
    Effect.map((children) =>
      children.map(({ process: child, server }) => ({ ...server, pid: child.pid, gone: awaitExit(child) }))
    )
  )
