/** Requests whose body breaks off. The server does not execute them, whatever their headers say. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RawSocket from "../../fuzz/RawSocket.ts"
import { start } from "../../layers/httpRequests.ts"

const bodies: ReadonlyArray<readonly [string, string]> = [
  ["a body shorter than it says", "Content-Length: 5\r\n\r\nabc"],
  ["an invalid chunk", "Transfer-Encoding: chunked\r\n\r\nxyz\r\n"],
  ["chunks without an end", "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"]
]

const changes: ReadonlyArray<readonly [string, string]> = [
  ["PUT", "/v1/kv/a"],
  ["DELETE", "/v1/kv/a"],
  ["POST", "/v1/members/n1/demote"],
  ["DELETE", "/v1/members/n1"],
  ["POST", "/v1/sessions"],
  ["POST", "/v1/snapshot"]
]

describe("a request whose body breaks off", () => {
  for (const [method, path] of changes) {
    for (const [what, rest] of bodies) {
      it.live(`${method} ${path} with ${what} changes nothing`, () =>
        Effect.gen(function*() {
          const { node, url } = yield* start()
          const asked: Array<string> = []
          const note = (name: string) => Effect.andThen(Effect.sync(() => asked.push(name)), Effect.never)
          node.onPropose = note("propose")
          node.onChange = note("change")
          node.onOpenSession = note("open")
          node.onTakeSnapshot = note("snapshot")
          const socket = yield* RawSocket.open(Number(new URL(url).port))
          socket.send(Buffer.from(`${method} ${path} HTTP/1.1\r\nHost: localhost\r\n${rest}`))
          socket.finish()
          yield* socket.closed("a broken request is waited for")
          assert.deepStrictEqual(asked, [])
        }))
    }
  }
})
