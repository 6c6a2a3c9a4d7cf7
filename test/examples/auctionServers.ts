/** Runs a copy of `examples/auction` as processes, with a receiver for its sales. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { cpSync, readFileSync, symlinkSync } from "node:fs"
import { createServer } from "node:http"
import { basename, join } from "node:path"
import { text } from "node:stream/consumers"
import { parseEnv, promisify } from "node:util"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"
import { projectWith, root } from "./walletServers.ts"

const example = join(root, "examples/auction")
const polling = Schedule.spaced("50 millis")

export const npmRun = (cwd: string, script: string) =>
  Effect.promise(() => promisify(execFile)("npm", ["run", "-s", script], { cwd }))

/** Copies the example out of the repository, and builds its page. */
export const copy = Effect.gen(function*() {
  const folder = yield* projectWith(root)
  cpSync(example, folder, {
    recursive: true,
    filter: (path) => !/^(?:node_modules|dist|\.titan)$/.test(basename(path))
  })
  for (const name of [".bin", "@types", "vitest"]) {
    symlinkSync(join(root, "node_modules", name), join(folder, "node_modules", name))
  }
  yield* npmRun(folder, "build")
  return folder
})

export interface Sale {
  readonly id: unknown
  readonly sold: unknown
}

const receive = (port: number, sales: Array<Sale>) =>
  Effect.acquireRelease(
    Effect.sync(() =>
      createServer((request, response) =>
        void text(request).then((body) => {
          sales.push({ id: request.headers["idempotency-key"], sold: JSON.parse(body) })
          response.writeHead(204).end()
        }, () => response.destroy())
      ).listen(port, "127.0.0.1")
    ),
    (server) => Effect.sync(() => server.close().closeAllConnections())
  )

/** Starts `size` servers from `folder`, with the users of `dev.env`, and waits for their leader. */
export const make = Effect.fnUntraced(function*(size: number, folder: string) {
  const port = yield* LocalCluster.freePorts(2 * size + 1)
  const directory = yield* temporaryDirectory
  const sales: Array<Sale> = []
  yield* receive(port + 2 * size, sales)
  const endpoints = Arr.makeBy(size, (i) => `http://127.0.0.1:${port + i}`)
  const urls = Arr.makeBy(size, (i) => `http://127.0.0.1:${port + size + i}`)
  const shared = {
    ...process.env,
    ...parseEnv(readFileSync(join(example, "dev.env"), "utf8")),
    AUCTION_ORIGINS: urls.join(),
    WEBHOOK_URL: `http://127.0.0.1:${port + 2 * size}`,
    TITAN_PEERS: endpoints.map((url, i) => `n${i}=${url}`).join(),
    TITAN_ELECTION_TIMEOUT_MS: LocalCluster.patientTimeoutMs
  }
  const children: Array<ChildProcess> = []
  const stop = (i: number, signal: NodeJS.Signals) => Effect.suspend(() => LocalCluster.stopped(children[i], signal))
  const answers = (url: string) =>
    Effect.tryPromise((signal) => fetch(url, { signal })).pipe(
      Effect.filterOrFail(({ ok }) => ok),
      Effect.retry(polling)
    )
  const start = Effect.fnUntraced(function*(i: number, from: string = folder, env: Record<string, string> = {}) {
    const own = { TITAN_ID: `n${i}`, TITAN_DATA_DIR: join(directory, `n${i}`), PORT: String(port + size + i) }
    const child = children[i] = spawn(process.execPath, [join(from, "main.ts")], {
      env: { ...shared, ...own, ...env },
      stdio: ["ignore", "pipe", "inherit"]
    })
    let log = ""
    child.stdout.on("data", (chunk) => log = (log + chunk).slice(-4000))
    yield* Effect.raceFirst(
      Effect.all([answers(`${urls[i]}/`), answers(`${endpoints[i]}/readyz`)]),
      Effect.flatMap(LocalCluster.stopped(child), () => Effect.die(`n${i} has stopped:\n${log}`))
    )
  })
  const leader = Effect.forEach(endpoints, (url) => Effect.orElseSucceed(LocalCluster.status(url), () => undefined))
    .pipe(
      Effect.map((statuses) => statuses.findIndex((status) => status?.role === "Leader")),
      Effect.filterOrFail((index) => index >= 0),
      Effect.retry(polling)
    )
  yield* Effect.addFinalizer(() => Effect.forEach(urls, (_, i) => stop(i, "SIGKILL")))
  yield* Effect.forEach(urls, (_, i) => start(i), { concurrency: size })
  const switched = (version: number) =>
    Effect.forEach(endpoints, LocalCluster.status).pipe(
      Effect.filterOrFail((all) =>
        all.every(({ machineVersions = [] }) =>
          machineVersions.some(({ machine, running }) => machine === "auction" && running === version)
        )
      ),
      Effect.retry(polling)
    )
  return { urls, sales, leader, switched, start, stop }
})
