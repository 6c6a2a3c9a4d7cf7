import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createServer } from "node:http"
import type { AddressInfo, Socket } from "node:net"
import * as MemberRequests from "../../../src/layers/http/MemberRequests.ts"

/** Starts a server on loopback that answers `{}`, and returns its URL. */
const serve = (onConnection: (socket: Socket) => void) =>
  Effect.gen(function*() {
    const server = createServer((_, response) => response.end("{}")).on("connection", onConnection)
    yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
    yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  })

it.live("sends no token without TLS if the cluster uses it", () =>
  Effect.gen(function*() {
    let connections = 0
    const url = yield* serve(() => void connections++)
    const requests = yield* MemberRequests.make({ ca: "" })
    const request = { url, path: "/v1/status", headers: { authorization: "Bearer secret" } }
    for (const send of [requests.send, requests.getJson]) {
      const error = yield* Effect.flip(Effect.asVoid(send(request)))
      assert.deepStrictEqual([error.reason, error.isSent], ["not asked, because its URL has no TLS", false])
    }
    assert.strictEqual(connections, 0)
  }))

it.live("leaves no listeners on a connection that it uses again", () =>
  Effect.gen(function*() {
    const warnings: Array<string> = []
    const warn = ({ name }: Error) => void warnings.push(name)
    process.on("warning", warn)
    const connections = new Set<Socket>()
    yield* Effect.addFinalizer(() => Effect.sync(() => process.off("warning", warn)))
    const url = yield* serve((one) => void connections.add(one))
    const requests = yield* MemberRequests.make(undefined)
    for (let i = 0; i < 40; i++) yield* requests.getJson({ url, path: "/", headers: {} })
    yield* Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
    assert.isBelow(connections.size, 4, "most requests use a kept connection")
    assert.deepStrictEqual(warnings, [])
  }))
