/**
 * Three members of Titan or etcd, which a Go test can stop and start again.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import { createServer, type Server } from "node:http"
import { join } from "node:path"
import * as LocalCluster from "../../processes/LocalCluster.ts"

export class NoServers extends Data.TaggedError("NoServers")<{ readonly message: string }> {}

const size = 3

/** The variables with which a Go test finds the servers. */
export type Environment = Readonly<
  Record<"TEST_MEMBERS" | "TEST_BRIDGES" | "TEST_CONTROL" | "TEST_WATCHES", string>
>

/**
 * A test can stop `stoppable` members, and they replace a leader quickly. `steady` members keep
 * their leader during a pause of the machine, because tests compare terms and times to live.
 */
export type Kind = "stoppable" | "steady"

/** The shortest election timeout of steady members. */
const steadyMs = 2000

interface Member {
  /** Starts the process unless it is running. */
  readonly start: Effect.Effect<void>
  /** Ends the process. */
  readonly stop: Effect.Effect<void>
}

const ofTitan = Effect.fnUntraced(function*(root: string, clients: ReadonlyArray<string>, kind: Kind) {
  const cluster = yield* LocalCluster.make({
    size,
    root,
    args: kind === "steady" ? ["--election-timeout-ms", `${steadyMs}-${2 * steadyMs}`] : [],
    envOf: (id) => ({ TITAN_ETCD_LISTEN: clients[Number(id.slice(1)) - 1] ?? "" })
  })
  yield* cluster.leader.pipe(
    Effect.mapError(() => new NoServers({ message: cluster.nodes.map((node) => node.output()).join("\n") }))
  )
  return cluster.nodes.map((node): Member => ({
    start: Effect.suspend(() => node.isRunning() ? Effect.void : node.start),
    stop: Effect.asVoid(node.stop("SIGKILL"))
  }))
})

const ofEtcd = Effect.fnUntraced(function*(root: string, clients: ReadonlyArray<string>, kind: Kind) {
  const first = yield* LocalCluster.freePorts(size)
  const peerOf = (i: number) => `http://127.0.0.1:${first + i}`
  const all = clients.map((_, i) => `e${i}=${peerOf(i)}`).join(",")
  return yield* Effect.forEach(clients, (client, i) => {
    const flags = {
      name: `e${i}`,
      "data-dir": join(root, `e${i}`),
      "listen-client-urls": `http://${client}`,
      "advertise-client-urls": `http://${client}`,
      "listen-peer-urls": peerOf(i),
      "initial-advertise-peer-urls": peerOf(i),
      "initial-cluster": all,
      // Some tests wait 0.3 s for the end of a term.
      "heartbeat-interval": "10",
      "election-timeout": kind === "steady" ? String(steadyMs) : "100",
      // A new cluster can change its members at once.
      "strict-reconfig-check": "false"
    }
    let child: ChildProcess | undefined
    const start = Effect.sync(() => {
      if (child !== undefined && child.exitCode === null && child.signalCode === null) return
      child = spawn("etcd", Object.entries(flags).map(([name, value]) => `--${name}=${value}`), { stdio: "ignore" })
    })
    // After SIGKILL, the revisions of etcd 3.4 may differ between members.
    const stop = Effect.suspend(() => Effect.asVoid(LocalCluster.stopped(child, "SIGTERM")))
    return Effect.as(Effect.acquireRelease(start, () => stop), { start, stop })
  })
})

/** Answers `POST /start/0` and `POST /stop/0` when they are done. */
const control = (members: ReadonlyArray<Member>, port: number) =>
  Effect.acquireRelease(
    Effect.callback<Server>((resume) => {
      const server = createServer((request, response) => {
        // Otherwise the next request may use a connection that Node is about to close.
        response.setHeader("connection", "close")
        const [, action, index] = (request.url ?? "").split("/")
        const member = members[Number(index)]
        if (member === undefined || (action !== "start" && action !== "stop")) {
          response.writeHead(404).end("no such member or action\n")
          return
        }
        void Effect.runPromise(member[action]).then(() => response.end())
      })
      server.listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.sync(() => void server.close())
  )

/** Starts the members. They are killed when the scope closes. */
export const make = Effect.fnUntraced(function*(
  system: "titan" | "etcd",
  root: string,
  kind: Kind
): Effect.fn.Return<Environment, NoServers, Scope.Scope> {
  const first = yield* LocalCluster.freePorts(2 * size + 1)
  const addresses = Array.from({ length: 2 * size }, (_, i) => `127.0.0.1:${first + i}`)
  const clients = addresses.slice(0, size)
  const port = first + 2 * size
  const members = yield* system === "titan" ? ofTitan(root, clients, kind) : ofEtcd(root, clients, kind)
  if (kind === "stoppable") yield* control(members, port)
  return {
    TEST_MEMBERS: clients.join(","),
    TEST_BRIDGES: addresses.slice(size).join(","),
    TEST_CONTROL: kind === "stoppable" ? `http://127.0.0.1:${port}` : "",
    TEST_WATCHES: system === "titan" ? "titan_subscriptions" : "etcd_debugging_mvcc_watcher_total"
  }
})
