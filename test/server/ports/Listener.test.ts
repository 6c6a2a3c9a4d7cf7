import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { RequestListener } from "node:http"
import { networkInterfaces } from "node:os"
import { listener, listening } from "../../../src/server/ports/Listener.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

describe("a server that listens without routes", () => {
  it.live("answers 503 not-applied before they are attached, and after they are removed", () =>
    Effect.gen(function*() {
      const port = Number(yield* freePorts(1))
      const server = listener()
      yield* Layer.build(listening({ host: "127.0.0.1", port }, () => server))
      const get = Effect.promise(async (signal) => {
        const response = await fetch(`http://127.0.0.1:${port}/v1/kv/a`, { signal, headers: { connection: "close" } })
        return `${response.status} ${await response.text()}`
      })
      const refusal = `503 {"_tag":"NoLeader","outcome":"not-applied"}`
      const route: RequestListener = (_, response) => response.end("routed")
      assert.strictEqual(yield* get, refusal)
      server.on("request", route)
      assert.strictEqual(yield* get, "200 routed")
      server.off("request", route)
      assert.strictEqual(yield* get, refusal)
    }))
})

describe("[::]", () => {
  it.live("stands for all addresses of IPv4 and, if the machine has it, of IPv6", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const hosts: Array<string | undefined> = []
      const server = listener()
      yield* Layer.build(listening({ host: "::", port: Number(port) }, () => server))
      server.on("request", (request, response) => {
        hosts.push(request.headers.host)
        response.end()
      })
      yield* Effect.promise(() => fetch(`http://127.0.0.1:${port}`))
      yield* Effect.promise(() => fetch(`http://[::1]:${port}`).catch(() => undefined))
      assert.strictEqual(hosts[0], `127.0.0.1:${port}`)
      const hasIpv6 = Object.values(networkInterfaces()).flat().some((one) => one?.address === "::1")
      assert.lengthOf(hosts, hasIpv6 ? 2 : 1)
    }))
})
