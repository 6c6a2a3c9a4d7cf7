/**
 * `npm run connections [-- --idle 10000 --active 1000 --seconds 20 --election-timeout-ms 150-300]`
 * opens many connections to the leader of three processes: idle ones, by HTTP and by RPC, and
 * active ones that send one request after the other. Exits with 1 if the term has changed, a
 * request failed, or the server closed a connection. Prints the memory that each idle connection
 * takes.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { readFileSync } from "node:fs"
import * as Net from "node:net"
import { pathToFileURL } from "node:url"
import { parseArgs } from "node:util"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

export interface Load {
  readonly idle: number
  readonly active: number
  /** The time for which all connections stay open together. */
  readonly seconds: number
}

export interface Outcome {
  readonly before: { readonly leader: string; readonly term: number }
  readonly after: { readonly leader: string; readonly term: number }
  readonly answered: number
  readonly wrong: ReadonlyArray<string>
  /**
   * Number of connections that the server closed wrongly. It may close only HTTP connections
   * between two requests, after a minute.
   */
  readonly ended: number
  readonly bytesPerIdle: number
  /** The longest delay of the leader's event loop, in seconds. */
  readonly latestSeconds: number
}

class Broken extends Data.TaggedError("Broken")<{ readonly message: string }> {}

const rpc =
  "GET /rpc HTTP/1.1\r\nhost: localhost\r\nconnection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n" +
  "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
const http = "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n"

/** Number of connections that are opened at the same time. */
const together = 200

const opened = (port: number, said: string): Effect.Effect<Net.Socket, Broken, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.callback<Net.Socket, Broken>((resume) => {
      // Several client addresses, because one address would run out of ports.
      const localAddress = `127.0.0.${2 + Math.floor(Math.random() * 8)}`
      const socket = Net.connect({ port, host: "127.0.0.1", localAddress })
      socket.on("error", ({ message }) => resume(Effect.fail(new Broken({ message }))))
      socket.once("data", () => resume(Effect.succeed(socket)))
      socket.write(said)
    }),
    (socket) => Effect.sync(() => void socket.destroy())
  )

/** Sends one request after the other, with pauses. Returns a function that stops it. */
const busy = (socket: Net.Socket, name: number, counts: { answered: number }, wrong: Array<string>) => {
  const pauseMs = 500 + Math.random() * 1000
  let isStopped = false
  let timer = setTimeout(ask, Math.random() * 1000)
  function ask(): void {
    if (isStopped) return
    socket.write(
      name % 2 === 0
        ? `PUT /v1/kv/${name} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\nx`
        : `GET /v1/kv/${name} HTTP/1.1\r\nhost: localhost\r\n\r\n`
    )
  }
  socket.on("data", (data) => {
    const head = String(data).split("\r\n", 1)[0] ?? ""
    if (/^HTTP\/1.1 (?:200|404) /.test(head)) counts.answered++
    else wrong.push(head)
    timer = setTimeout(ask, pauseMs)
  })
  return () => {
    isStopped = true
    clearTimeout(timer)
  }
}

const residentBytes = (pid: number | undefined): number =>
  Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024

const latest = (url: string): Effect.Effect<number> =>
  Effect.promise(async () => {
    const text = await (await fetch(`${url}/metrics`)).text()
    return Number(/^titan_event_loop_delay_seconds\{quantile="1"\} (\S+)$/m.exec(text)?.[1])
  })

/** Waits until all nodes name the same leader. */
const settled = (cluster: LocalCluster.LocalCluster) =>
  Effect.gen(function*() {
    for (;;) {
      yield* cluster.leader
      const all = yield* Effect.forEach(cluster.urls, LocalCluster.status)
      const [{ leader = null, term = 0 } = {}] = all
      if (leader !== null && all.every((one) => one.term === term && one.leader?.id === leader.id)) {
        return { leader: leader.id, term }
      }
      yield* Effect.sleep(100)
    }
  })

export const run = Effect.fnUntraced(function*(cluster: LocalCluster.LocalCluster, load: Load) {
  const before = yield* settled(cluster)
  const leader = cluster.nodes.find(({ id }) => id === before.leader)
  const port = Number(new URL(leader?.url ?? "").port)
  const connect = (said: (i: number) => string, count: number) =>
    Effect.forEach(Array.from({ length: count }, (_, i) => i), (i) => opened(port, said(i)), { concurrency: together })
  const bytesBefore = residentBytes(leader?.pid())
  const idle = yield* connect((i) => i % 2 === 0 ? rpc : http, load.idle)
  const bytesPerIdle = (residentBytes(leader?.pid()) - bytesBefore) / load.idle
  const active = yield* connect(() => http, load.active)
  const counts = { answered: 0 }
  const wrong = new Array<string>()
  const stops = active.map((socket, name) => busy(socket, name, counts, wrong))
  yield* Effect.sleep(load.seconds * 1000)
  for (const stop of stops) stop()
  const latestSeconds = yield* latest(leader?.url ?? "")
  const lasting = idle.filter((_, i) => i % 2 === 0)
  const ended = [...lasting, ...active].filter(({ destroyed, readableEnded }) => destroyed || readableEnded).length
  const after = yield* settled(cluster)
  const outcome: Outcome = {
    before,
    after,
    answered: counts.answered,
    wrong,
    ended,
    bytesPerIdle: Math.round(bytesPerIdle),
    latestSeconds
  }
  return outcome
})

const main = Effect.gen(function*() {
  const { values } = parseArgs({
    options: {
      idle: { type: "string", default: "10000" },
      active: { type: "string", default: "1000" },
      seconds: { type: "string", default: "20" },
      "election-timeout-ms": { type: "string", default: "150-300" }
    }
  })
  const load = { idle: Number(values.idle), active: Number(values.active), seconds: Number(values.seconds) }
  const args = ["--election-timeout-ms", values["election-timeout-ms"]]
  const cluster = yield* LocalCluster.make({ size: 3, root: yield* temporaryDirectory, args })
  const outcome = yield* run(cluster, load)
  process.stdout.write(`${JSON.stringify({ ...load, ...outcome, wrong: outcome.wrong.slice(0, 10) })}\n`)
  const { after, before, ended, wrong } = outcome
  process.exitCode = after.term === before.term && wrong.length === 0 && ended === 0 ? 0 : 1
}).pipe(Effect.scoped)

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) await Effect.runPromise(main)
