/**
 * A cluster of processes under load from other processes. All of them warm up first, so that the
 * measurement shows servers that have run for a while and whose code is compiled.
 */
import * as Effect from "effect/Effect"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import type { Round } from "./client.ts"
import * as Clients from "./clients.ts"
import * as Cpu from "./cpu.ts"
import * as Directory from "./directory.ts"
import type { Percentiles } from "./load.ts"
import * as Writes from "./writes.ts"

/**
 * Connections and processes of the `unary` shape, which sends one message per operation like etcd's
 * own client.
 */
const unaryConnections = 50
const unaryProcesses = 4

const settleSeconds = 1

export interface Loaded {
  readonly cluster: LocalCluster.LocalCluster
  readonly clients: ReadonlyArray<Clients.Client>
}

export interface Load
  extends Pick<Round, "shape" | "operation" | "inFlight" | "seconds" | "keys" | "valueBytes" | "rate">
{
  /** For the `unary` shape; default 50. */
  readonly connections?: number
}

/**
 * The results of a load. CPU times are in microseconds per operation, for each server and for all
 * clients together.
 */
export interface Reading extends Percentiles {
  readonly perSecond: number
  readonly operations: number
  readonly clientCpuMicros: number
  readonly leaderCpuMicros: number
  /** The average of the followers. */
  readonly followerCpuMicros: number
  /** Syncs of the leader's log. */
  readonly syncsPerSecond: number
}

export const start = Effect.fnUntraced(function*(options: {
  readonly size: number
  readonly nodeOptions: ReadonlyArray<string>
  readonly args?: ReadonlyArray<string>
  readonly envOf?: (id: string) => Readonly<Record<string, string>>
}) {
  const cluster = yield* LocalCluster.make({ ...options, root: yield* Directory.make })
  const clients = yield* Effect.forEach(
    Array.from({ length: unaryProcesses }),
    () => Clients.start(options.nodeOptions)
  )
  return { cluster, clients }
})

/** Measures a load; repeats a round that a change of leaders has made invalid. */
export const measure = (loaded: Loaded, load: Load) => Effect.retry(measureOnce(loaded, load), { times: 3 })

const measureOnce = Effect.fnUntraced(function*({ clients, cluster }: Loaded, load: Load) {
  const leader = yield* cluster.leader
  const all = [leader, ...cluster.nodes.filter((node) => node !== leader && node.isRunning())]
  const before = Writes.count(leader.dataDir)
  const running = Clients.run(load.shape === "coalesced" ? clients.slice(0, 1) : clients, settleSeconds, {
    ...load,
    endpoints: cluster.urls,
    leader: leader.url,
    connections: Math.min(load.connections ?? unaryConnections, load.inFlight)
  })
  const [reading, cpuMs] = yield* Cpu.during(all.flatMap((node) => node.pid() ?? []), running)
  const syncs = Writes.count(leader.dataDir) - before
  const seconds = load.seconds + settleSeconds
  // The load also runs during the warm-up, which is not measured.
  const operations = reading.operations * seconds / load.seconds
  const [leaderMs = 0, ...followersMs] = cpuMs
  return {
    ...reading,
    clientCpuMicros: reading.cpuMicros,
    leaderCpuMicros: 1000 * leaderMs / operations,
    followerCpuMicros: 1000 * followersMs.reduce((sum, ms) => sum + ms, 0) / Math.max(1, followersMs.length) /
      operations,
    syncsPerSecond: syncs / seconds
  } satisfies Reading
})

const warmUps = [["coalesced", "put", 8], ["coalesced", "get", 3], ["unary", "put", 8], ["unary", "get", 3]] as const

export const warmUp = Effect.fnUntraced(
  function*(loaded: Loaded, { keys, valueBytes }: Pick<Load, "keys" | "valueBytes">) {
    for (const [shape, operation, seconds] of warmUps) {
      yield* measure(loaded, { shape, operation, seconds, inFlight: 64, keys, valueBytes })
    }
  }
)
