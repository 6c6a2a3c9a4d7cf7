/**
 * Runs the command line: as a process with the built program, like users do, or from its source in
 * this process, which starts faster.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as TestConsole from "effect/testing/TestConsole"
import { type ChildProcess, spawn } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { program } from "../../src/cli/Titan.ts"

const root = join(import.meta.dirname, "../..")
export const mainPath = join(root, "dist/main.js")

export interface Ended {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

export interface Options {
  readonly env?: Record<string, string>
  readonly stdin?: string
  readonly cwd?: string
  readonly node?: string
  /** Runs this build instead of `dist/main.js`. */
  readonly program?: string
}

export interface Running {
  readonly process: ChildProcess
  /** Waits until the output matches, and returns everything printed so far. */
  readonly printed: (pattern: RegExp) => Effect.Effect<string>
  readonly ended: Effect.Effect<Ended>
}

const plainEnv = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("TITAN_")))

/** With `NODE_COMPILE_CACHE`, `titan` would not choose its own directory for compiled code. */
const envOf = ({ env, program }: Options): NodeJS.ProcessEnv => ({
  ...plainEnv,
  ...(program?.endsWith(".ts") ? {} : { NODE_COMPILE_CACHE: undefined }),
  ...env
})

/** Starts `titan` with `args`, and kills it when the scope closes. */
export const start = (
  args: ReadonlyArray<string>,
  options: Options = {}
): Effect.Effect<Running, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const child = spawn(options.node ?? process.execPath, [options.program ?? mainPath, ...args], {
        cwd: options.cwd ?? tmpdir(),
        env: envOf(options),
        stdio: "pipe"
      })
      const out = { stdout: "", stderr: "" }
      for (const name of ["stdout", "stderr"] as const) {
        child[name].setEncoding("utf8").on("data", (text: string) => {
          out[name] += text
        })
      }
      child.stdin.on("error", () => undefined)
      child.stdin.end(options.stdin ?? "")
      let code: number | null | undefined
      child.once("close", (exitCode) => {
        code = exitCode
      })
      const ended = Effect.callback<Ended>((resume) => {
        const done = () => resume(Effect.succeed({ code: code ?? null, ...out }))
        if (code !== undefined) done()
        else child.once("close", done)
      })
      const printed = (pattern: RegExp) =>
        Effect.callback<string>((resume) => {
          const look = () => {
            if (pattern.test(out.stdout + out.stderr)) resume(Effect.succeed(out.stdout + out.stderr))
            else if (code !== undefined) resume(Effect.die(new Error(`ended with ${code}: ${out.stdout}${out.stderr}`)))
          }
          child.stdout.on("data", look)
          child.stderr.on("data", look)
          child.once("close", look)
          look()
        })
      return { process: child, printed, ended }
    }),
    ({ ended, process }) =>
      Effect.suspend(() => {
        process.kill("SIGKILL")
        return ended
      })
  )

/** Runs `titan` with `args` until it ends. */
export const run = (args: ReadonlyArray<string>, options: Options = {}): Effect.Effect<Ended> =>
  Effect.scoped(Effect.flatMap(start(args, options), ({ ended }) => ended))

/**
 * Restores the listeners of signals after a command. Test files share their process, so a later
 * test that emits SIGHUP would otherwise make a listener of the command end it.
 */
export const keepingSignals = <A, E, R>(command: Effect.Effect<A, E, R>) =>
  Effect.acquireUseRelease(
    Effect.sync(() =>
      (["SIGHUP", "SIGINT", "SIGTERM"] as const).map((name) => ({ name, all: process.listeners(name) }))
    ),
    () => command,
    (before) =>
      Effect.sync(() => {
        for (const { all, name } of before) {
          for (const one of all) if (!process.listeners(name).includes(one)) process.on(name, one)
          for (const one of process.listeners(name)) if (!all.includes(one)) process.off(name, one)
        }
      })
  )

/**
 * Runs `titan` with `args` in this process until it ends. Works for all commands except those that
 * run servers or print bytes.
 */
export const runHere = Effect.fnUntraced(function*(
  args: ReadonlyArray<string>,
  environment: Record<string, string> = {}
) {
  const code = yield* keepingSignals(program(args, environment))
  const stdout = yield* TestConsole.logLines
  const stderr = yield* TestConsole.errorLines
  return { code, stdout: stdout.join("\n"), stderr: stderr.join("\n") }
}, Effect.provide(TestConsole.layer))

/** Waits until a sole server has stored an entry. It logs that it leads before that. */
export const untilStored = Effect.fnUntraced(function*(server: Running, port: number) {
  yield* server.printed(/leads the cluster/)
  const { code, stderr } = yield* run(["list", "--endpoint", `http://127.0.0.1:${port}`, "--timeout-ms", "30000"])
  assert.strictEqual(code, 0, stderr)
})

export const directory: Effect.Effect<string, never, Scope.Scope> = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-cli-"))),
  // The children of a killed process may still create files.
  (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 }))
)

export { freePorts, patient } from "../processes/LocalCluster.ts"
