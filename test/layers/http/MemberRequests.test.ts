import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createServer } from "node:http"
import { createServer as createTlsServer } from "node:https"
import type { AddressInfo, Socket } from "node:net"
import { issue } from "../../../src/cli/certs/Certificate.ts"
import * as MemberRequests from "../../../src/layers/http/MemberRequests.ts"
import { authority } from "../certificates.ts"
import { listen } from "../httpRequests.ts"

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
    const request = { id: "n2", url, path: "/v1/status", headers: { authorization: "Bearer secret" } }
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
    for (let i = 0; i < 40; i++) yield* requests.getJson({ id: "n2", url, path: "/", headers: {} })
    yield* Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
    assert.isBelow(connections.size, 4, "most requests use a kept connection")
    assert.deepStrictEqual(warnings, [])
  }))

it.live("accepts a certificate without the host only if it names the member", () =>
  Effect.gen(function*() {
    const { certificate: cert, key } = issue(authority(), ["n2"], 60, Date.now())
    const server = createTlsServer({ cert, key }, (_, response) => response.end("{}"))
    const request = { url: (yield* listen(server)).replace("http:", "https:"), path: "/", headers: {} }
    const requests = yield* MemberRequests.make({ ca: authority().certificate })
    for (const send of [requests.send, requests.sendKept]) {
      assert.strictEqual((yield* send({ ...request, id: "n2" })).resume().statusCode, 200)
      assert.strictEqual((yield* Effect.flip(send({ ...request, id: "n3" }))).obstacle, "OtherHost")
    }
  }))
