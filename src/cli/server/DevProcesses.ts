/**
 * The child processes of `titan dev`. Each runs one server, either as `titan serve` or inside a
 * copy of the user's program. The server's id is printed in front of every line of its output.
 *
 * `titan dev` stops its children when it ends. If `titan dev` is killed, each `titan serve` sees
 * its IPC channel close and stops by itself (`--stop-with-parent`). Copies of the user's program
 * have no such channel, so a separate watchdog process stops them.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { rmSync, writeFileSync } from "node:fs"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import * as ProcessTree from "../coordination/child/ProcessTree.ts"
import type * as Watchdog from "../coordination/child/Watchdog.ts"
import * as WatchdogStarter from "../coordination/child/WatchdogStarter.ts"

/** A server to start and its command line. */
export interface Server {
  readonly id: string
  readonly args: ReadonlyArray<string>
  /** The path of a file that holds the process id while the server runs. */
  readonly pidFile: string
}

/** A copy of the user's program. Its `args` begin with the executable. */
export interface Program extends Server {
  readonly variables: Readonly<Record<string, string>>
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

/**
 * The escape sequence with which `node --watch` clears the terminal at each restart. `forward`
 * removes it, because it would also erase the output of the other child processes.
 */
const clearScreen = "\u001Bc"

const forward = (from: Readable | null, to: NodeJS.WritableStream, prefix: string): void => {
  if (from === null) return
  createInterface({ input: from }).on("line", (line) => to.write(`${prefix}${line.replaceAll(clearScreen, "")}\n`))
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
 * Stops a server by closing its IPC channel. A server that is stopped this way doesn't transfer its
 * leadership, which would be useless because all the others stop too. Kills the server if it
 * doesn't stop in time.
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

/**
 * Writes the pid file, and removes it when the server ends, because the system may give the same
 * pid to another process.
 */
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

/**
 * Returns the environment for a child. A child writes to a pipe and would therefore use no colors,
 * so this turns them on if its output ends up on a terminal.
 */
const inherited = (): NodeJS.ProcessEnv => ({
  ...(process.stderr.isTTY && process.env["NO_COLOR"] === undefined ? { FORCE_COLOR: "1" } : {}),
  ...process.env
})

/** Shows the output of a child, and keeps its pid file. */
const attach = (child: ChildProcess, { id, pidFile }: Server, position: number): ChildProcess => {
  const prefix = outputPrefix(id, position)
  forward(child.stdout, process.stdout, prefix)
  forward(child.stderr, process.stderr, prefix)
  const report = (error: unknown): void => void process.stderr.write(`${prefix}${String(error)}\n`)
  child.on("error", report)
  keepPidFile(child, pidFile, report)
  return child
}

const spawnServer = (server: Server, position: number): ChildProcess => {
  const child = spawn(process.execPath, server.args, {
    detached: true,
    // Log only warnings and errors by default, because info lines would bury the welcome message of
    // `titan dev`.
    env: { TITAN_LOG_LEVEL: "warn", ...inherited() },
    stdio: ["ignore", "pipe", "pipe", "ipc"]
  })
  return attach(child, server, position)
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

/** Ends the processes of `target` with SIGTERM, and with SIGKILL if they outlast `graceMs`. */
const terminate = Effect.fnUntraced(function*({ graceMs, target }: Watchdog.Order) {
  const ended = Effect.repeat(Effect.sync(() => ProcessTree.running(target)), {
    until: (pids) => pids.length === 0,
    schedule: Schedule.spaced("50 millis")
  })
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    ProcessTree.signal(target, signal)
    if ((yield* Effect.timeoutOption(ended, graceMs))._tag === "Some") return
  }
})

/** Ends the processes of a target when the scope closes, or when this process is killed. */
const guard = (target: ProcessTree.Target, graceMs: number): Effect.Effect<unknown, never, Scope.Scope> => {
  const order = { target, graceMs, endMs: Number.MAX_SAFE_INTEGER, killMs: 0, isTerminated: false }
  return Effect.acquireRelease(
    Effect.sync(() => WatchdogStarter.follow(order)),
    () => Effect.andThen(terminate(order), Effect.sync(() => WatchdogStarter.forget(order)))
  )
}

/**
 * An environment variable that all processes of the user's program inherit. It lets `titan dev`
 * find and stop even those that have moved to a process session of their own.
 */
const runVariable = "TITAN_DEV_RUN"

/**
 * Starts copies of the user's program. A copy is stopped when the scope closes, or when the process
 * that was started for it ends. All its descendants are stopped too, because the server is often
 * the child of `node --watch`, `npm` or a shell.
 */
export const startPrograms = Effect.fnUntraced(function*(
  programs: ReadonlyArray<Program>
): Effect.fn.Return<ReadonlyArray<Child>, never, Scope.Scope> {
  const run = randomUUID()
  const scope = yield* Effect.scope
  yield* guard({ pid: undefined, isLeader: false, mark: `${runVariable}=${run}` }, killAfterMs / 2)
  const together = yield* Scope.fork(scope, "parallel")
  return yield* Effect.forEach(programs, (program, position) =>
    Effect.gen(function*() {
      const [executable = "", ...args] = program.args
      const child = spawn(executable, args, {
        detached: true,
        env: { ...inherited(), ...program.variables, [runVariable]: run },
        stdio: ["ignore", "pipe", "pipe"]
      })
      attach(child, program, position)
      const own = yield* Scope.fork(together)
      yield* Scope.provide(guard({ pid: child.pid, isLeader: true, mark: `${run}=${program.id}` }, killAfterMs), own)
      const gone = Effect.tap(awaitExit(child), () => Effect.uninterruptible(Scope.close(own, Exit.void)))
      return { ...program, pid: child.pid, gone }
    }))
}, Effect.uninterruptible)
