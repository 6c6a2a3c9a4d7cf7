import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { createServer } from "node:http"
import { networkInterfaces } from "node:os"
import { listener, listening } from "../../../src/server/ports/Listener.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

describe("a server that listens before its routes are attached", () => {
  it.live("answers 503 not-applied, and passes every later request to the routes", () =>
    Effect.gen(function*() {
      const server = yield* Effect.acquireRelease(
        Effect.sync(listener),
        (server) =>
          Effect.callback<void>((resume) => {
            server.close(() => resume(Effect.void))
          })
      )
      const port = yield* Effect.callback<number>((resume) => {
        server.listen(0, "127.0.0.1", () => {
          const address = server.address()
          resume(Effect.succeed(typeof address === "object" ? address?.port ?? 0 : 0))
        })
      })
      const get = Effect.promise((signal) =>
        fetch(`http://127.0.0.1:${port}/v1/kv/a`, { signal, headers: { connection: "close" } })
      )
      const early = yield* get
      assert.strictEqual(early.status, 503)
      assert.deepStrictEqual(yield* Effect.promise(() => early.json()), { _tag: "NoLeader", outcome: "not-applied" })
      server.on("request", (_, response) => response.end("routed"))
      assert.strictEqual(yield* Effect.flatMap(get, (late) => Effect.promise(() => late.text())), "routed")
    }))
})

describe("[::]", () => {
  it.live("stands for all addresses of IPv4 and, if the machine has it, of IPv6", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const hosts: Array<string | undefined> = []
      const make = () =>
        createServer((request, response) => {
          hosts.push(request.headers.host)
          response.end()
        })
      yield* Layer.build(listening({ host: "::", port: Number(port) }, make))
      yield* Effect.promise(() => fetch(`http://127.0.0.1:${port}`))
      yield* Effect.promise(() => fetch(`http://[::1]:${port}`).catch(() => undefined))
      assert.strictEqual(hosts[0], `127.0.0.1:${port}`)
      const hasIpv6 = Object.values(networkInterfaces()).flat().some((one) => one?.address === "::1")
      assert.lengthOf(hosts, hasIpv6 ? 2 : 1)
    }))
})
