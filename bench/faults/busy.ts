/**
 * Counts the elections of three servers with default settings beside 64 busy processes, which start
 * without warning. A client writes ten times a second. etcd runs at the same time if it is
 * installed.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { spawn } from "node:child_process"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import * as Etcd from "../harness/etcd.ts"

const processes = 64
const seconds = 60
/** Long enough for the servers to forget the delays of their start. */
const settleSeconds = 35

const send = (method: string, url: string, body: string | null) =>
  Effect.tryPromise(async () => {
    const response = await fetch(url, { method, body })
    if (!response.ok) throw new Error(`${url}: ${await response.text()}`)
    return JSON.parse(await response.text())
  })

/** A cluster, with a write and the question for its term. */
interface System {
  readonly name: string
  readonly put: Effect.Effect<unknown, unknown>
  readonly term: Effect.Effect<number, unknown>
}

const titanAt = (url: string): System => ({
  name: "Titan",
  put: send("PUT", `${url}/v1/kv/key`, "value"),
  term: Effect.map(send("GET", `${url}/v1/status`, null), ({ term }) => Number(term))
})

const etcdAt = (url: string): System => ({
  name: "etcd",
  put: send("POST", `${url}/v3/kv/put`, JSON.stringify({ key: btoa("key"), value: btoa("value") })),
  term: Effect.map(send("POST", `${url}/v3/maintenance/status`, "{}"), ({ raftTerm }) => Number(raftTerm))
})

/** The loop ends by itself, in case this process is killed. */
const busyProcess = Effect.acquireRelease(
  Effect.sync(() => spawn("bash", ["-c", `while ((SECONDS < ${2 * seconds})); do :; done`], { stdio: "ignore" })),
  (child) => Effect.sync(() => void child.kill("SIGKILL"))
)

const observe = Effect.fnUntraced(function*({ name, put, term }: System, termBefore: number) {
  let failed = 0
  const write = Effect.catch(put, () => Effect.sync(() => failed++))
  yield* Effect.timeoutOption(Effect.repeat(write, Schedule.spaced(100)), 1000 * seconds)
  const elections = (yield* Effect.orDie(term)) - termBefore
  yield* Console.log(`${name}: ${elections} elections and ${failed} failed writes in ${seconds} s`)
  return { name, elections, failed }
})

export const bench = Effect.fnUntraced(function*({ nodeOptions }: { readonly nodeOptions: ReadonlyArray<string> }) {
  const root = yield* Directory.make
  const cluster = yield* LocalCluster.make({ size: 3, root, nodeOptions })
  const etcd = Etcd.isInstalled() ? (yield* Effect.orDie(Etcd.startMembers(root))).clients.slice(0, 1) : []
  const systems = [titanAt((yield* Effect.orDie(cluster.leader)).url), ...etcd.map(etcdAt)]
  yield* Effect.sleep(1000 * settleSeconds)
  const terms = yield* Effect.orDie(Effect.forEach(systems, ({ term }) => term))
  yield* Effect.replicateEffect(busyProcess, processes)
  const rows = yield* Effect.forEach(systems, (system, i) => observe(system, terms[i] ?? 0), {
    concurrency: "unbounded"
  })
  return { processes, seconds, rows }
})
