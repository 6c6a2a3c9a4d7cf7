/**
 * Three members of etcd on loopback with default settings, which include an fsync before every
 * acknowledgement, and etcd's own client in Go.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFile, spawn, spawnSync } from "node:child_process"
import { join } from "node:path"
import { promisify } from "node:util"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Go from "./go.ts"

export class Missing extends Data.TaggedError("Missing")<{ readonly message: string }> {}

const needed = "--vs etcd needs the Debian packages etcd-server, golang-go and golang-etcd-server-dev: " +
  "apt-get install --no-install-recommends etcd-server golang-go golang-etcd-server-dev"

/** The results of a run of `etcd-load`. */
export interface Reading {
  readonly opsPerSecond: number
  readonly failed: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
}

const isHealthy = (url: string) =>
  Effect.tryPromise(async () => {
    const response = await fetch(`${url}/health`)
    if (!(await response.text()).includes("true")) throw new Error("not yet")
  })

export const isInstalled = (): boolean => spawnSync("etcd", ["--version"]).status === 0

/** Starts the members with their data below `directory`. They are killed when the scope closes. */
export const startMembers = Effect.fnUntraced(function*(directory: string) {
  const first = yield* LocalCluster.freePorts(6)
  const members = [0, 1, 2].map((i) => ({
    name: `e${i + 1}`,
    client: `http://127.0.0.1:${first + i}`,
    peer: `http://127.0.0.1:${first + 3 + i}`
  }))
  const all = members.map(({ name, peer }) => `${name}=${peer}`).join(",")
  const processes = yield* Effect.forEach(members, ({ client, name, peer }) =>
    Effect.acquireRelease(
      Effect.sync(() =>
        spawn("etcd", [
          "--name",
          name,
          "--data-dir",
          join(directory, name),
          "--listen-client-urls",
          client,
          "--advertise-client-urls",
          client,
          "--listen-peer-urls",
          peer,
          "--initial-advertise-peer-urls",
          peer,
          "--initial-cluster",
          all,
          "--initial-cluster-state",
          "new"
        ], { stdio: "ignore" })
      ),
      (child) => Effect.sync(() => void child.kill("SIGKILL"))
    ))
  const clients = members.map(({ client }) => client)
  yield* Effect.forEach(clients, isHealthy).pipe(
    Effect.retry({ schedule: Schedule.spaced(100), times: 200 }),
    Effect.mapError(() => new Missing({ message: "etcd did not start within 20 s" }))
  )
  return { clients, pids: processes.flatMap(({ pid }) => pid ?? []) }
})

/** Starts an etcd cluster; returns a function that puts load on it, or on other `endpoints`. */
export const make = Effect.fnUntraced(function*(directory: string) {
  if (!isInstalled()) return yield* new Missing({ message: needed })
  const program = yield* Go.build("store/etcd-load", directory, { needed })
  const { clients, pids } = yield* startMembers(directory)
  const own = clients.map((url) => url.replace("http://", ""))
  const load = (options: {
    readonly endpoints?: ReadonlyArray<string>
    readonly operation: "put" | "get" | "watch"
    readonly inFlight: number
    readonly connections: number
    readonly total: number
  }) =>
    Effect.promise(async (): Promise<Reading> => {
      const { connections, endpoints = own, inFlight, operation, total } = options
      const flags = { endpoints: endpoints.join(","), op: operation, "in-flight": inFlight, connections, total }
      const args = Object.entries(flags).flatMap(([name, value]) => [`-${name}`, String(value)])
      const { stdout } = await promisify(execFile)(program, args)
      return JSON.parse(stdout)
    })
  return { load, pids }
})
