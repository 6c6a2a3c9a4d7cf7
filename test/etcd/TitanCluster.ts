/** Three Titan servers that speak the etcd v3 protocol, for the same clients as `EtcdCluster`. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { levelMax } from "../../src/support/Features.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { healthy, type Member } from "./EtcdCluster.ts"

/** Starts the servers with their data below `directory`. They are killed when the scope closes. */
export const make = Effect.fnUntraced(function*(
  directory: string
): Effect.fn.Return<ReadonlyArray<Member>, never, Scope.Scope> {
  const endpoints = new Map<string, string>()
  const cluster = yield* LocalCluster.make({
    size: 3,
    // The other three ports are for clients of etcd.
    sizeMax: 6,
    root: directory,
    args: LocalCluster.patient,
    envOf: (id, port) => {
      const endpoint = `127.0.0.1:${port + 3}`
      endpoints.set(id, endpoint)
      return { TITAN_ETCD_LISTEN: endpoint }
    }
  })
  // A new cluster refuses most requests of etcd clients until it has raised its feature level.
  yield* Effect.forEach(cluster.urls, LocalCluster.status).pipe(
    Effect.filterOrFail((all) => all.every(({ level }) => level === levelMax)),
    Effect.retry({ schedule: Schedule.spaced(25), times: 1200 }),
    Effect.orDie
  )
  const members = cluster.nodes.map((node) => ({
    endpoint: endpoints.get(node.id) ?? "",
    start: node.start,
    kill: Effect.asVoid(node.stop("SIGKILL")),
    pid: node.pid
  }))
  yield* healthy(members)
  return members
})
