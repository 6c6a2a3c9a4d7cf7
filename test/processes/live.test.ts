/**
 * Runs the servers of `docs/live.md` as real processes, with pages that connect by WebSocket.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcClient from "effect/rpc/RpcClient"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Socket from "effect/socket/Socket"
import * as Stream from "effect/Stream"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { LiveQuery, Machine } from "titan-raft"
import { WebSocket as RawSocket } from "ws"
import * as Pages from "../docs/Pages.ts"
import * as Workshop from "../docs/Workshop.ts"
import { freePorts, stopped } from "./LocalCluster.ts"

const origin = "https://example.org"
const headers = { origin, cookie: "session=secret" }

/** The part of the page's `api.ts` that these tests use. */
const Api = RpcGroup.make(
  Rpc.make("Bid", { payload: { lot: Schema.Int, price: Schema.Int, key: Schema.String }, error: Machine.MachineError }),
  Rpc.make("WatchLot", {
    payload: { lot: Schema.Int },
    success: Schema.Struct({ price: Schema.Int }),
    error: Machine.MachineError,
    stream: true
  })
)

const until = (isDone: () => boolean, what: string): Effect.Effect<void> =>
  Effect.sync(isDone).pipe(
    Effect.repeat({ until: (done) => done, schedule: Schedule.spaced(20) }),
    Effect.timeoutOrElse({ duration: "90 seconds", orElse: () => Effect.die(new Error(`in vain: ${what}`)) }),
    Effect.asVoid
  )

const start = Effect.fnUntraced(function*(count: number) {
  const { environment, home } = yield* Workshop.Workshop
  const cwd = yield* home
  for (const fence of Pages.pageOf("docs/live.md").fences.filter(Pages.isFile)) {
    writeFileSync(join(cwd, Pages.valueOf(fence, "file") ?? ""), fence.text)
  }
  const port = yield* freePorts(2 * count)
  const places = Array.from({ length: count }, (_, i) => i)
  const run = (i: number) => {
    const env = {
      ...environment,
      TITAN_PEERS: places.map((peer) => `n${peer}=http://127.0.0.1:${port + peer}`).join(","),
      TITAN_ID: `n${i}`,
      TITAN_DATA_DIR: `data/n${i}`,
      PORT: String(port + count + i),
      ORIGIN: origin,
      SESSIONS: "ada=secret"
    }
    return spawn(process.execPath, ["main.ts"], { cwd, env, stdio: "ignore" })
  }
  const children = places.map(run)
  yield* Effect.addFinalizer(() => Effect.forEach(children, (child) => stopped(child, "SIGKILL")))
  return {
    urlOf: (i: number) => `ws://127.0.0.1:${port + count + i}/live`,
    signal: (i: number, signal: NodeJS.Signals) => children[i]?.kill(signal),
    restart: (i: number) => Effect.map(stopped(children[i], "SIGKILL"), () => children[i] = run(i))
  }
})

const connect = Effect.fnUntraced(function*(url: () => string) {
  const protocol = RpcClient.layerProtocolSocket().pipe(
    Layer.provide([Socket.layerWebSocket(Effect.sync(url)), RpcSerialization.layerJson]),
    Layer.provide(Layer.succeed(Socket.WebSocketConstructor, (to) => new WebSocket(to, { headers })))
  )
  const client = yield* Effect.provideContext(RpcClient.make(Api), yield* Layer.build(protocol))
  const bid = (price: number) => Effect.retry(client.Bid({ lot: 1, price, key: String(price) }), Schedule.spaced(200))
  return { client, bid }
})

/** Returns the status with which a server answers a new socket. */
const statusOf = (url: string, from = origin): Effect.Effect<number | undefined> =>
  Effect.callback((resume) => {
    const socket = new RawSocket(url, { headers: { ...headers, origin: from } })
    const end = (status: number | undefined): void => {
      resume(Effect.succeed(status))
      socket.terminate()
    }
    socket.on("open", () => end(101)).on("error", () => end(undefined))
    socket.on("unexpected-response", (_, { statusCode }) => end(statusCode))
  })

it.live(
  "a page never goes back when its server dies, stops, freezes or loses its cluster",
  () =>
    Effect.gen(function*() {
      const { restart, signal, urlOf } = yield* start(3)
      // Stands for the load balancer, whose choice matters only for a new socket.
      let target = 0
      let connected = 0
      const { client } = yield* connect(() => urlOf(connected = target))
      const prices: Array<number> = []
      yield* LiveQuery.follow(client.WatchLot({ lot: 1 })).pipe(
        Stream.runForEach(({ price }) => Effect.sync(() => prices.push(price))),
        Effect.forkScoped
      )
      const { bid } = yield* connect(() => urlOf(2))
      let acknowledged = 0
      const next = Effect.suspend(() => Effect.map(bid(acknowledged + 1), () => acknowledged++))
      yield* Effect.forkScoped(Effect.repeat(next, Schedule.spaced(50)))
      const goesOn = (after: string) => {
        const goal = acknowledged + 5
        return until(() => connected === target && (prices.at(-1) ?? 0) >= goal, `new prices after ${after}`)
      }
      yield* goesOn("the start")

      for (const fault of ["SIGKILL", "SIGTERM", "SIGSTOP"] as const) {
        const failed = target
        target = 1 - failed
        signal(failed, fault)
        yield* goesOn(fault)
        if (fault === "SIGSTOP") signal(failed, "SIGCONT")
        else yield* restart(failed)
      }

      // The page's server still answers pings, so only that server can send the page away.
      const alone = target
      target = 1 - alone
      for (const other of [target, 2]) signal(other, "SIGSTOP")
      yield* until(() => connected === target, "the page leaves a server that is cut off")
      assert.strictEqual(yield* statusOf(urlOf(alone)), 503)
      for (const other of [target, 2]) signal(other, "SIGCONT")
      yield* goesOn("a lost cluster")
      yield* Effect.repeat(statusOf(urlOf(alone)), {
        until: (status) => status === 101,
        schedule: Schedule.spaced(200)
      })

      assert.deepStrictEqual(prices, prices.toSorted((a, b) => a - b))
    }).pipe(Effect.provide(Workshop.layer)),
  300_000
)

it.live(
  "a server keeps no answers for a slow page, and refuses other sites and large messages",
  () =>
    Effect.gen(function*() {
      const url = (yield* start(1)).urlOf(0)
      const { bid } = yield* connect(() => url)
      yield* bid(1)
      assert.strictEqual(yield* statusOf(url, "https://example.net"), 403)

      const socket = new RawSocket(url, { headers })
      const prices: Array<number> = []
      socket.on("message", (text: Buffer) => {
        const { values = [] }: { readonly values?: ReadonlyArray<{ readonly price: number }> } = JSON.parse(
          String(text)
        )
        prices.push(...values.map(({ price }) => price))
      })
      yield* Effect.promise(() => once(socket, "open"))
      socket.send(JSON.stringify({ _tag: "Request", id: "1", tag: "WatchLot", payload: { lot: 1 }, headers: [] }))
      yield* until(() => prices.length > 0, "the first answer")
      for (let price = 2; price <= 50; price++) yield* bid(price)
      assert.deepStrictEqual(prices, [1])
      socket.send(JSON.stringify({ _tag: "Ack", requestId: "1" }))
      yield* until(() => prices.length > 1, "the next answer")
      assert.deepStrictEqual(prices, [1, 50])

      socket.send("x".repeat(70_000))
      assert.strictEqual((yield* Effect.promise(() => once(socket, "close")))[0], 1009)
    }).pipe(Effect.provide(Workshop.layer)),
  120_000
)
