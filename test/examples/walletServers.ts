/** Runs `examples/wallet` as processes, with a receiver for its webhook. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { type ChildProcess, spawn } from "node:child_process"
import { mkdirSync, symlinkSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { join } from "node:path"
import { text } from "node:stream/consumers"
import { rolldown } from "rolldown"
import { Statement } from "../../examples/wallet/protocol.ts"
import type { Row, Transferred } from "../../examples/wallet/wallet.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { faultyDisk, setFaults } from "../processes/powerLoss.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"

export const root = join(import.meta.dirname, "../..")
export const example = join(root, "examples/wallet")
export const main = join(example, "main.ts")
export const users = ["ada", "bob", "eve"] as const

const polling = Schedule.spaced("50 millis")

export const until = (isDone: () => boolean): Effect.Effect<unknown> =>
  Effect.repeat(Effect.sync(isDone), { until: (done) => done, schedule: polling })

/** Returns a directory whose programs import `titan` as "titan-raft". */
export const projectWith = Effect.fnUntraced(function*(titan: string) {
  const directory = yield* temporaryDirectory
  const modules = join(directory, "node_modules")
  mkdirSync(modules)
  symlinkSync(titan, join(modules, "titan-raft"))
  for (const name of ["effect", "@effect"]) symlinkSync(join(root, "node_modules", name), join(modules, name))
  return directory
})

/** Returns the program as one file, which starts several times faster than its modules. */
export const bundle = (input: string) =>
  Effect.flatMap(temporaryDirectory, (dir) =>
    Effect.promise(async () => {
      const build = await rolldown({
        input,
        cwd: root,
        tsconfig: false,
        platform: "node",
        checks: { ineffectiveDynamicImport: false }
      })
      await build.write({ dir, format: "esm", entryFileNames: "main.mjs" }).finally(() => build.close())
      return join(dir, "main.mjs")
    }))

export interface Receiver {
  /** The status of the next answers. */
  answer: number | "none"
  /** The number of requests that got no 2xx. */
  failed: number
  readonly accepted: Array<typeof Transferred.Type>
}

const listen = (receiver: Receiver) => {
  const server = createServer((request, response) =>
    void text(request).then((body) => {
      if (receiver.answer === 204) receiver.accepted.push(JSON.parse(body))
      else receiver.failed++
      if (receiver.answer !== "none") response.writeHead(receiver.answer).end()
    }, () => response.destroy())
  )
  return Effect.acquireRelease(
    Effect.callback<string>((resume) => {
      server.listen(0, "127.0.0.1", () => {
        resume(Effect.succeed(`http://127.0.0.1:${(server.address() as AddressInfo).port}`))
      })
    }),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
}

export interface Call {
  readonly user?: string
  readonly key?: string
  readonly body?: object
}

export type Reply = readonly [status: number, body: unknown]

export const ask = (url: string, { body, key, user }: Call = {}) =>
  Effect.tryPromise(async (signal): Promise<Reply> => {
    const headers = {
      "content-type": "application/json",
      ...user !== undefined && { authorization: `Bearer token-of-${user}` },
      ...key !== undefined && { "idempotency-key": key }
    }
    const response = await fetch(url, { headers, signal, ...body && { method: "POST", body: JSON.stringify(body) } })
    return [response.status, JSON.parse(await response.text() || "null")]
  })

/** Starts `size` servers, and waits for their leader. */
export const make = Effect.fnUntraced(function*(size: number, program: string = main) {
  const port = yield* LocalCluster.freePorts(2 * size)
  const directory = yield* temporaryDirectory
  const receiver: Receiver = { answer: 204, failed: 0, accepted: [] }
  const endpoints = Arr.makeBy(size, (i) => `http://127.0.0.1:${port + i}`)
  const urls = Arr.makeBy(size, (i) => `http://127.0.0.1:${port + size + i}`)
  const shared = {
    ...process.env,
    TITAN_PEERS: endpoints.map((url, i) => `n${i}=${url}`).join(),
    TITAN_ELECTION_TIMEOUT_MS: LocalCluster.patientTimeoutMs,
    WALLET_TOKENS: users.map((user) => `${user}=token-of-${user}`).join(),
    WEBHOOK_URL: yield* listen(receiver)
  }
  const children: Array<ChildProcess> = []
  const stop = (i: number, signal: NodeJS.Signals) => Effect.suspend(() => LocalCluster.stopped(children[i], signal))
  const diskOf = (i: number) => join(directory, `disk${i}`)
  const dataOf = (i: number) => join(directory, `n${i}`)
  const start = Effect.fnUntraced(function*(i: number, from: string = program) {
    const { env, nodeOptions } = faultyDisk(diskOf(i))
    const own = { TITAN_ID: `n${i}`, TITAN_DATA_DIR: dataOf(i), PORT: String(port + size + i) }
    const child = spawn(process.execPath, [...nodeOptions, from], {
      env: { ...shared, ...env, ...own },
      stdio: ["ignore", "pipe", "inherit"]
    })
    children[i] = child
    let log = ""
    child.stdout.on("data", (chunk) => log = (log + chunk).slice(-4000))
    yield* Effect.raceFirst(
      Effect.retry(ask(`${urls[i]}/openapi.json`), polling),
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
  yield* leader
  const setStall = (stall: boolean) => Effect.sync(() => urls.forEach((_, i) => setFaults(diskOf(i), { stall })))
  return { endpoints, urls, receiver, leader, dataOf, start, stop, setStall }
})

export type Servers = Effect.Success<ReturnType<typeof make>>

/** Sends a request as the API asks: to one server after the other, until one has the reply. */
export const insist = ({ urls }: Servers, path: string, call: Call, first = 0, onTimeout?: () => void) => {
  let attempt = first
  return Effect.suspend(() => ask(urls[attempt++ % urls.length] + path, call)).pipe(
    Effect.timeout("2 seconds"),
    Effect.tapErrorTag("TimeoutError", () => Effect.sync(() => onTimeout?.())),
    Effect.filterOrFail(([status]) => status < 500),
    Effect.retry(polling)
  )
}

/** Returns the rows of all pages of a user's statement. */
export const statementOf = Effect.fnUntraced(function*(servers: Servers, user: string) {
  const rows: Array<Row> = []
  for (let query = "";;) {
    const [, body] = yield* insist(servers, `/statement${query}`, { user }, rows.length)
    const page = Schema.decodeUnknownSync(Statement)(body)
    rows.push(...page.rows)
    if (page.next === null) return rows
    query = `?before=${page.next}`
  }
})
