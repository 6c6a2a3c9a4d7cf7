import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { createServer } from "node:http"
import { connect as dial } from "node:net"
import { isAlias } from "../../../../src/layers/client-protocol/client/Aliases.ts"
import { OwnCluster } from "../../../../src/layers/client-protocol/client/OwnCluster.ts"
import * as RaftClientHttp from "../../../../src/layers/client-protocol/RaftClientHttp.ts"
import { connect } from "../../../../src/promise.ts"
import { type Connection, RaftClient } from "../../../../src/services/RaftClient.ts"
import { listen, start } from "../../httpRequests.ts"
import { silent } from "../../scriptedServers.ts"

const members = [{ id: "n1", url: "http://127.0.0.1:7101" }, { id: "n2", url: "http://127.0.0.1:7102" }]

const serverWith = (status: object): Connection => ({ ...silent, status: Effect.sync(() => ({ ...status }) as never) })

describe("a client", () => {
  it.effect.each(
    [["http://localhost:7101/", true], ["http://127.0.0.1:9000", false], ["http://127.0.0.1:7102", false]] as const
  )("admits only servers of the cluster at its endpoint: %j", ([endpoint, isInside]) =>
    Effect.gen(function*() {
      const own = { id: "n1", members, clusterId: "dev", timeline: "a" }
      const cluster: OwnCluster = new OwnCluster([endpoint], (url) => cluster.admit(url, serverWith(own)))
      const admits = (changes: object) =>
        Effect.isSuccess(cluster.admit("http://127.0.0.1:7103", serverWith({ ...own, ...changes })))
      yield* cluster.known
      assert.strictEqual(cluster.isInside, isInside)
      const others = [{}, { timeline: "b" }, { clusterId: "shop" }, { timeline: undefined }]
      assert.deepStrictEqual(yield* Effect.forEach(others, admits), [true, false, false, isInside])
      own.timeline = "restored"
      assert.isTrue(yield* admits({}))
      Object.assign(own, { timeline: undefined, term: 7 })
      assert.deepStrictEqual(yield* Effect.forEach([{}, { term: 8 }], admits), [true, isInside])
      Object.assign(own, { diskMarks: ["1", "2"] })
      assert.isFalse(yield* admits({ clusterId: "shop" }))
      const disks = [{ diskMarks: ["3", "2"], term: 8 }, { diskMarks: ["3", "4"] }]
      assert.deepStrictEqual(yield* Effect.forEach(disks, admits), [true, false])
      Object.assign(own, { diskMarks: ["0000aaaaaaaa"] })
      const recovered = [{ clusterId: "bbbbbbbb12345678" }, { clusterId: "aaaaaaaa12345678" }]
      assert.deepStrictEqual(yield* Effect.forEach(recovered, admits), [false, isInside])
    }))

  it.live.each(
    [["localhost:7101", true], ["localhost:7102", false], ["127.0.0.2:7101", false]] as const
  )(
    "knows an alias of a member by its address: %j",
    ([host, expected]) =>
      Effect.map(isAlias(`http://${host}`, "http://127.0.0.1:7101"), (found) => assert.strictEqual(found, expected))
  )

  it.live.each(["/staging/", "/?cluster=staging"])("refuses an endpoint with %s", (rest) =>
    Effect.gen(function*() {
      const options = { endpoints: [(yield* start()).url + rest] }
      assert.include((yield* Effect.flip(Layer.build(RaftClientHttp.layer(options)))).message, "without a path")
      const put = async () => await connect(options).put("a", "1")
      assert.include(yield* Effect.promise(() => put().then(String, String)), "without a path")
    }))

  it.live.each(["Effect", "promises"])(
    "connects again while a load balancer leads to a hung server: %s",
    (side) =>
      Effect.gen(function*() {
        const port = Number(new URL((yield* start()).url).port)
        const balancer = createServer().removeAllListeners("connection")
        let count = 0
        balancer.on("connection", (client) => {
          client.on("error", () => {}).on("end", () => client.destroy())
          if (++count <= 2) client.resume()
          else client.pipe(dial(port, "127.0.0.1").on("error", () => {})).pipe(client)
        })
        const options = { endpoints: [yield* listen(balancer)], deadlineMs: 20_000 }
        if (side === "promises") {
          const titan = connect(options)
          const { revision } = yield* Effect.promise(() => titan.put("k", "").finally(() => titan.close()))
          return assert.isAbove(revision, 0)
        }
        const client = RaftClientHttp.layer(options)
        const [answer] = yield* Effect.provide(Effect.flatMap(RaftClient, ({ status }) => status), client)
        assert.strictEqual(answer?._tag, "Up")
      }),
    { tags: "slow" }
  )
})
