import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http2 from "node:http2"
import { connect, until } from "../../layers/connectionEnds.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { startWithTeams, tokenOf, type User } from "./teams.ts"

/** Opens a connection of HTTP/1.1 that stays open. Returns true if its request is answered. */
const overHttp1 = Effect.fnUntraced(function*(url: string, path: string, user: User) {
  const end = yield* connect(url)
  end.say(`GET ${path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${tokenOf(user)}\r\n\r\n`)
  yield* until("it is answered or closed", () => end.heard() !== "" || end.stream.destroyed)
  return end.heard().startsWith("HTTP/1.1 200")
})

const overHttp2 = Effect.fnUntraced(function*(url: string, user: User) {
  const session = yield* Effect.acquireRelease(
    Effect.sync(() => Http2.connect(url).on("error", () => {})),
    (opened) => Effect.sync(() => opened.destroy())
  )
  return yield* Effect.callback<boolean>((resume) => {
    session.request({ ":path": "/version", token: tokenOf(user) })
      .on("response", () => resume(Effect.succeed(true)))
      .on("error", () => {})
      .on("close", () => resume(Effect.succeed(false)))
  })
})

describe("the connections of a team", () => {
  it.live("are at most half of all, on both ports together", () =>
    Effect.gen(function*() {
      const own = `http://127.0.0.1:${yield* freePorts(1)}`
      const { url } = yield* startWithTeams({ connectionsMax: 16, peers: { n1: own } })
      const ways = [
        (user: User) => overHttp1(own, "/v1/status", user),
        (user: User) => overHttp1(url, "/version", user),
        (user: User) => overHttp2(url, user)
      ]
      const accepted: Array<boolean> = []
      for (let round = 0; round < 4; round++) for (const open of ways) accepted.push(yield* open("shop"))
      assert.deepStrictEqual(accepted, [...Array(8).fill(true), ...Array(4).fill(false)])
      for (const open of ways) assert.isTrue(yield* open("pay"))
    }))
})
