/** A server with a quota, as clients of each protocol and operators see it. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Database from "../../src/features/sql/Database.ts"
import * as Txn from "../../src/layers/kv/client/Txn.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Messages from "../../src/server/etcd/Messages.ts"
import * as Server from "../../src/server/Server.ts"
import { DiskFull } from "../../src/services/errors/RaftErrors.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { directory, runHere } from "../cli/titan.ts"
import { bytes, json, send } from "../layers/httpRequests.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { Refused, start } from "./etcd/etcdServer.ts"

const full = new DiskFull({ isStoreFull: true, quota: "shop/" })

describe("a server with a full quota", () => {
  it.live("names it on every protocol, and doesn't call the store full", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(2)
      const url = `http://127.0.0.1:${port}`
      const { call } = yield* start({
        peers: { n1: url },
        etcdListen: `127.0.0.1:${port + 1}`,
        quotas: "shop/=1KiB"
      })
      const put = call("KV/Put", Messages.PutRequest, Messages.PutResponse)
      yield* put({ key: bytes("shop/a"), value: new Uint8Array(850) })
      const { message } = full
      assert.deepStrictEqual(
        yield* Effect.flip(put({ key: bytes("shop/b") })),
        new Refused({ code: 8, details: `etcdserver: ${message}` })
      )
      const reply = yield* send(`${url}/v1/kv/shop%2Fb`, "PUT", bytes("v"))
      assert.deepStrictEqual([reply.status, json(reply)], [507, { ...full, message }])
      assert.include((yield* runHere(["put", "shop/b", "v", "--endpoint", url])).stderr, message)

      const alarm = call("Maintenance/Alarm", Messages.AlarmRequest, Messages.AlarmResponse)
      assert.deepStrictEqual((yield* alarm({})).alarms, [])
      assert.include(String((yield* send(`${url}/readyz?verbose`)).body), "has room")
      const status = yield* runHere(["status", "--endpoint", url])
      assert.include(status.stdout, "the quota of shop/ is full (976 bytes of 1 KiB) on n1: a full quota refuses")
      assert.notMatch(status.stdout, /store (is )?full/)
      assert.strictEqual(status.code, 0)
      const metrics = String((yield* send(`${url}/metrics`)).body).split("\n")
      assert.includeMembers(metrics, [
        `titan_limit_used{limit="quota:shop/-bytes"} 976`,
        `titan_requests_refused_total{reason="QuotaFull"} 3`,
        `titan_requests_refused_total{reason="StoreFull"} 0`
      ])
    }).pipe(quietly))

  it.live("refuses a SQL transaction that writes to the part", () =>
    Effect.gen(function*() {
      const peers = { n1: `http://127.0.0.1:${yield* freePorts(1)}` }
      const options = { id: "n1", peers, directory: yield* directory, databases: { shop: {} }, quotas: ["shop/=1KiB"] }
      yield* Effect.gen(function*() {
        const shop = Database.make(yield* RaftClient, "shop")
        yield* shop.migrate("create table orders (item text)")
        const order = (item: string) =>
          shop.transaction((tx) =>
            Effect.all([tx.run("insert into orders values (?)", [item]), tx.store(Txn.put("shop/latest", item))])
          )
        yield* order("tea")
        assert.deepStrictEqual<unknown>(yield* Effect.flip(order("x".repeat(1000))), full)
        assert.deepEqual(yield* shop.all("select item from orders"), [{ item: "tea" }])
        yield* (yield* KeyValueClient).delete("shop/latest")
      }).pipe(Effect.provide(Server.layer(options)))
    }).pipe(quietly), { tags: "slow" })
})

it.live("a server with an invalid quota doesn't start", () =>
  Effect.gen(function*() {
    const options = { id: "n1", peers: { n1: "http://127.0.0.1:1" }, directory: yield* directory, quota: "shop/" }
    const error = yield* Effect.flip(Layer.build(Server.layer(options)))
    assert.include(error.message, `quota "shop/": expected PART=SIZE`)
  }))
