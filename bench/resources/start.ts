/**
 * Measures the processor time that a process needs to start, in all of its threads and with Node's
 * own start, and the memory of an idle server. The rounds alternate between the programs.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs"
import { join, resolve } from "node:path"
import type { Readable } from "node:stream"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"
import * as Etcd from "../harness/etcd.ts"
import * as Table from "../harness/table.ts"

/** The data directory and the URLs of one run. */
interface Place {
  readonly data: string
  readonly url: string
  readonly peerUrl: string
}

interface Program {
  readonly name: string
  readonly command: (place: Place) => readonly [string, ...ReadonlyArray<string>]
  /** The path that answers once a server is ready. Other programs print a line instead. */
  readonly readyPath?: string
  readonly directory?: string
  readonly goalMs?: number
  readonly goalMegabytes?: number
}

/** The time for which a server is idle before its memory is measured. */
const idleSeconds = 15

/**
 * Returns a command that runs `code`, prints a line, and exits when the pipe on descriptor 3 ends.
 * It can't wait for standard input, because Effect's HTTP server makes that non-blocking.
 */
const script = (code: string) =>
  [
    process.execPath,
    "--input-type=module",
    "--eval",
    `${code}; const fs = process.getBuiltinModule("node:fs"); fs.writeSync(1, "done\\n"); fs.readFileSync(3); process.exit()`
  ] as const

const bullmq: Program = {
  name: `import "bullmq"`,
  command: () => script(`import "bullmq"`),
  directory: "bench/queues/bullmq"
}

const etcd: Program = {
  name: "etcd until it is ready",
  command: ({ data, peerUrl, url }) => [
    "etcd",
    `--data-dir=${data}`,
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peerUrl}`
  ],
  readyPath: "/health"
}

const programs: ReadonlyArray<Program> = [
  { name: "an empty Node program", command: () => script("") },
  { name: `import "titan-raft/promise"`, command: () => script(`import "titan-raft/promise"`), goalMs: 250 },
  bullmq,
  {
    name: "serve until a key is stored",
    command: ({ data, url }) =>
      script(`import { serve } from "titan-raft/promise"
const titan = await serve(${JSON.stringify({ id: "n1", peers: { n1: url }, directory: data })})
await titan.put("key", "value")`),
    goalMs: 600
  },
  {
    name: "titan serve until it is ready",
    command: (
      { data, url }
    ) => [process.execPath, resolve("dist/main.js"), "serve", "--id=n1", `--peer=n1=${url}`, `--data-dir=${data}`],
    readyPath: "/readyz",
    goalMs: 350,
    goalMegabytes: 90
  },
  etcd
]

const isReady = (url: string) =>
  Effect.tryPromise(async () => {
    const response = await fetch(url)
    await response.text()
    if (!response.ok) throw new Error(`${url} answers ${response.status}`)
  })

const residentMegabytes = (pid: number): number =>
  Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024 / 1e6

/** Ends a process in an orderly way, so that it may keep its compiled code. */
const stop = async (child: ChildProcess, isServer: boolean): Promise<void> => {
  if (child.exitCode !== null || child.signalCode !== null) return
  if (isServer) child.kill("SIGTERM")
  else child.stdio[3]?.destroy()
  await once(child, "exit")
}

/** Starts a program with new data, and with the compiled code that is in `home`. */
const measure = Effect.fnUntraced(function*(program: Program, home: string, waitSeconds: number) {
  const port = yield* LocalCluster.freePorts(2)
  const place = { data: join(home, "data"), url: `http://127.0.0.1:${port}`, peerUrl: `http://127.0.0.1:${port + 1}` }
  rmSync(place.data, { recursive: true, force: true })
  mkdirSync(home, { recursive: true })
  const { directory: cwd, name, readyPath } = program
  const [command, ...args] = program.command(place)
  const env = { PATH: process.env["PATH"], HOME: home, TMPDIR: home }
  const child = yield* Effect.acquireRelease(
    Effect.sync(() => spawn(command, args, { cwd, env, stdio: ["ignore", "pipe", "ignore", "pipe"] })),
    (started) => Effect.promise(() => stop(started, readyPath !== undefined))
  )
  const output = child.stdout as Readable
  const ready = readyPath === undefined
    ? Effect.promise(() => once(output, "data"))
    : Effect.retry(isReady(place.url + readyPath), Schedule.spaced(100))
  output.resume()
  yield* Effect.mapError(
    Effect.timeout(ready, "30 seconds"),
    () => new Etcd.Missing({ message: `${name}: did not start within 30 s` })
  )
  const pid = child.pid ?? 0
  const cpuMs = Cpu.exactMs(pid)
  yield* Effect.sleep(1000 * waitSeconds)
  return { cpuMs, megabytes: residentMegabytes(pid) }
}, Effect.scoped)

const heading = "processor time in ms, memory in MB   first start    later   goal   idle memory   goal"

const optional = (value: number | undefined, width: number): string =>
  value === undefined ? "-".padStart(width) : Table.cell(value, width)

export const bench = Effect.fnUntraced(function*({ rounds }: { readonly rounds: number }) {
  const missing = new Map<Program, string>()
  if (!existsSync("bench/queues/bullmq/node_modules/bullmq")) missing.set(bullmq, "npm ci --prefix bench/queues/bullmq")
  if (!Etcd.isInstalled()) missing.set(etcd, "apt-get install etcd-server")
  const root = yield* Directory.make
  const sides = programs.filter((program) => !missing.has(program)).map((program, i) => ({
    program,
    home: (round: number) => join(root, `${i}-${round}`),
    first: [] as Array<number>,
    later: [] as Array<number>
  }))
  for (let round = 0; round < rounds; round++) {
    for (const { first, home, later, program } of sides) {
      yield* Table.progress(`${program.name}, round ${round + 1} of ${rounds}`)
      first.push((yield* measure(program, home(round), 0)).cpuMs)
      for (let i = 0; i < 3; i++) later.push((yield* measure(program, home(round), 0)).cpuMs)
    }
  }
  yield* Table.progress("waiting for idle servers")
  const rows = yield* Effect.forEach(sides, ({ first, home, later, program }) => {
    const { goalMegabytes, goalMs, name, readyPath } = program
    const row = { name, firstMs: Table.median(first), laterMs: Table.median(later), goalMs, goalMegabytes }
    const idle = readyPath === undefined ? Effect.undefined : measure(program, home(0), idleSeconds)
    return Effect.map(idle, (reading) => ({ ...row, idleMegabytes: reading?.megabytes }))
  }, { concurrency: "unbounded" })
  yield* Table.progress("")
  yield* Console.log(heading)
  for (const { firstMs, goalMegabytes, goalMs, idleMegabytes, laterMs, name } of rows) {
    const times = Table.cell(firstMs, 14) + Table.cell(laterMs, 9) + optional(goalMs, 7)
    yield* Console.log(name.padEnd(34) + times + optional(idleMegabytes, 14) + optional(goalMegabytes, 7))
  }
  for (const [{ name }, command] of missing) yield* Console.log(`${name}: not measured; install it with ${command}`)
  return { rounds, idleSeconds, rows }
})
