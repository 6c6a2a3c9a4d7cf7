/**
 * Resources for running the pages of `docs/`: a directory like one after `npm install`, the command
 * `titan`, and one cluster for all pages that start with `titan dev`.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdirSync, mkdtempSync, openSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { compileCache } from "../compileCache.ts"
import { freePorts, patientTimeoutMs } from "../processes/LocalCluster.ts"
import { root } from "./Pages.ts"

export interface Cluster {
  /** The port that replaces 7100. */
  readonly port: number
  /** The file with the output of `titan dev`. */
  readonly output: string
}

export class Workshop extends Context.Service<Workshop, {
  /** Creates an empty directory whose programs can import `titan-raft`. */
  readonly home: Effect.Effect<string>
  readonly environment: NodeJS.ProcessEnv
  /** Starts the shared cluster at its first use. */
  readonly dev: Effect.Effect<Cluster>
  /** Allows one page at a time to use the shared cluster. */
  readonly turn: Semaphore.Semaphore
  /** Limits the number of pages that run at the same time. */
  readonly places: Semaphore.Semaphore
}>()("titan/test/docs/Workshop") {}

/** Kills a process and all processes that it has started. */
export const endGroup = (child: ChildProcess): Effect.Effect<void> =>
  Effect.promise(async () => {
    const closed = child.exitCode === null && child.signalCode === null ? once(child, "exit") : undefined
    if (child.pid !== undefined) process.kill(-child.pid, "SIGKILL")
    await closed
  }).pipe(Effect.ignoreCause)

const install = (folder: string): void => {
  mkdirSync(join(folder, "bin"))
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"))
  const titan = `#!/bin/sh\nexec "${process.execPath}" "${root}/dist/main.js" "$@"\n`
  writeFileSync(join(folder, "bin/titan"), titan, { mode: 0o755 })
}

const environmentOf = (folder: string): NodeJS.ProcessEnv => ({
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(?:TITAN_|VITEST|NODE_ENV$|FORCE_COLOR$)/.test(name))
  ),
  HOME: folder,
  NO_COLOR: "1",
  ...compileCache,
  PATH: [join(folder, "bin"), dirname(process.execPath), process.env["PATH"]].join(":"),
  // Longer election timeouts, because tests that share the processors cause pauses, and each pause
  // would cause an election.
  TITAN_ELECTION_TIMEOUT_MS: patientTimeoutMs
})

export const layer: Layer.Layer<Workshop> = Layer.effect(
  Workshop,
  Effect.gen(function*() {
    const scope = yield* Effect.scope
    const folder = yield* Effect.acquireRelease(
      Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-pages-"))),
      (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 }))
    )
    install(folder)
    const environment = environmentOf(folder)
    const home = Effect.sync(() => {
      const path = mkdtempSync(join(folder, "home-"))
      mkdirSync(join(path, "node_modules"))
      symlinkSync(root, join(path, "node_modules/titan-raft"))
      writeFileSync(join(path, "package.json"), `{ "type": "module", "private": true }\n`)
      return path
    })
    const dev = Effect.gen(function*() {
      const port = yield* freePorts(10)
      const cwd = yield* home
      const output = `${cwd}.out`
      const printed = openSync(output, "w")
      yield* Effect.acquireRelease(
        Effect.sync(() =>
          spawn("titan", ["dev", "--port", String(port + 1)], {
            cwd,
            detached: true,
            env: environment,
            stdio: ["ignore", printed, printed]
          })
        ),
        endGroup
      )
      return { port, output }
    })
    return {
      environment,
      home,
      dev: yield* Effect.cached(Scope.provide(dev, scope)),
      turn: yield* Semaphore.make(1),
      places: yield* Semaphore.make(2)
    }
  })
)
