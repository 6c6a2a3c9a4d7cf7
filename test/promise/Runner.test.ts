/**
 * Watches and leases for programs without Effect, from a server on loopback.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { deepStrictEqual } from "node:assert"
import * as Configuration from "../../src/domain/Configuration.ts"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import * as ClientHttp from "../../src/layers/client-protocol/ClientHttp.ts"
import * as TransportMemory from "../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../src/layers/storage/StorageMemory.ts"
import { connect, Txn } from "../../src/promise.ts"
import * as RaftNode from "../../src/services/RaftNode.ts"
import * as FakeNode from "../layers/fakeNode.ts"

const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value)

/** Has a new disk each time, so that no test finds the keys or leases of another one. */
const Node = Layer.suspend(() =>
  RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(Layer.provide([
    StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c", nodeId: "n1" }) }),
    TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
    KeyValueStore.layer
  ]))
)

/** Runs `use` with a client of a real node. */
const withClient = (use: (titan: ReturnType<typeof connect>, url: string) => Promise<void>) =>
  Effect.gen(function*() {
    const service = yield* RaftNode.RaftNode
    const url = yield* FakeNode.serve({ ...FakeNode.make(), service }, ClientHttp.layer({ urlOf: () => undefined }))
    yield* Effect.promise(async () => {
      await using titan = connect({ endpoints: [url] })
      await use(titan, url)
    })
  }).pipe(Effect.provide(Node))

describe("titan-raft/promise", () => {
  it.live("watches keys until the loop ends, and reads and deletes ranges", () =>
    withClient(async (titan) => {
      const { revision } = await titan.put("config/a", "1")
      await titan.txn(Txn.all(Txn.put("config/b", "2"), Txn.put("other", "x")))
      const seen: Array<string> = []
      for await (const change of titan.watch("config/", { from: revision })) {
        seen.push(change.type === "put" ? `${change.key}=${text(change.value)}` : `-${change.key}`)
        if (seen.length === 2) await titan.deleteRange("config/")
        if (seen.length === 4) break
      }
      assert.deepStrictEqual(seen, ["config/a=1", "config/b=2", "-config/a", "-config/b"])
      const keys = []
      for await (const { key } of titan.scan("")) keys.push(key)
      assert.deepStrictEqual(keys, ["other"])
    }))

  it.live("reads every value that it returns as text or JSON", () =>
    withClient(async (titan) => {
      const { revision } = await titan.put("a", "[1]")
      await titan.putJson("a", { name: "Ada" })
      assert.strictEqual((await titan.get("a", { revision }))?.text(), "[1]")
      const found = await titan.get("a")
      assert.strictEqual(found?.text(), "{\"name\":\"Ada\"}")
      const values = [found, ...(await titan.list("a")).items, ...(await titan.range("a")).items]
      for await (const entry of titan.scan("a")) values.push(entry)
      const { results: [read, wrote] } = await titan.txn(Txn.all(Txn.get("a"), Txn.put("a", "2", { previous: true })))
      values.push(read, wrote?.previous)
      for await (const change of titan.watch("a", { from: revision + 2, previous: true })) {
        assert.strictEqual(change.type === "put" ? change.json() : undefined, 2)
        values.push(change.previous)
        break
      }
      assert.deepStrictEqual(values.map((value) => value?.json()), values.map(() => ({ name: "Ada" })))
      assert.lengthOf(values, 7)
      await titan.put("a", "hello")
      const text = await titan.get("a")
      assert.throws(() => text?.json(), SyntaxError)
    }))

  it.live("returns values that equal plain objects", () =>
    withClient(async (titan) => {
      const { revision } = await titan.put("plain", "1")
      const value = new TextEncoder().encode("1")
      deepStrictEqual(await titan.get("plain"), { value, revision, version: 1 })
      deepStrictEqual((await titan.list("plain")).items, [{ key: "plain", value, revision, version: 1 }])
    }))

  it.live("refuses values that JSON does not have", () =>
    withClient(async (titan) => {
      const circular: Record<string, unknown> = {}
      circular["self"] = circular
      const problems = []
      for (const value of [undefined, () => 1, 1n, circular]) {
        problems.push(String(await titan.putJson("refused", value).catch((error: unknown) => error)))
      }
      assert.match(problems.join("\n"), /^.*value is undefined.*\n.*value is a function.*\n.*BigInt.*\n.*circular/)
      assert.isUndefined(await titan.get("refused"))
    }))

  it.live("checks values with a schema or a function, before it writes them and when it reads them", () =>
    withClient(async (titan) => {
      const User = Schema.Struct({ name: Schema.String, born: Schema.DateFromString })
      const users = titan.schema(Schema.toStandardSchemaV1(User))
      const ada = { name: "Ada", born: "1815-12-10T00:00:00.000Z" }
      const { revision } = await users.put("users/ada", ada)
      const born = new Date(ada.born)
      deepStrictEqual(await users.get("users/ada"), { value: { name: "Ada", born }, revision, version: 1 })
      assert.deepStrictEqual((await users.range("users/")).items.map(({ value }) => value.born), [born])
      const refused = await users.put("users/ada", { name: "Ada" } as never).catch((error: unknown) => error)
      assert.match(String(refused), /^Malformed: not applied: the value is not of this type: born: /)
      await titan.put("users/ada", "?")
      assert.include(
        String(await users.get("users/ada").catch((error: unknown) => error)),
        "\"users/ada\" is not valid"
      )

      const counts = titan.schema((value) => {
        if (typeof value !== "number") throw new Error("it is no number")
        return value
      })
      await counts.put("users/count", 1)
      await titan.put("users/count", "true")
      const changes = []
      for await (const change of counts.watch("users/", { from: revision })) {
        changes.push(change.type === "put" ? change.value : change.type === "invalid" ? change.problem : "")
        if (changes.length === 4) break
      }
      assert.deepStrictEqual([changes[0], ...changes.slice(2)], ["it is no number", 1, "it is no number"])
      assert.throws(() => titan.schema({} as never), "a function that parses a value")
    }))

  it.live("a watch ends with the reason of its signal, and when the client closes", () =>
    withClient(async (titan) => {
      const endOf = async (signal?: AbortSignal) => {
        try {
          for await (const _ of titan.watch("", signal === undefined ? {} : { signal })) assert.fail("nothing changes")
        } catch (error) {
          return error
        }
        return "no error"
      }
      assert.strictEqual(await endOf(AbortSignal.abort("enough")), "enough")
      const abort = new AbortController()
      const first = endOf(abort.signal)
      const second = endOf()
      await titan.get("a")
      abort.abort("later")
      assert.strictEqual(await first, "later")
      await titan.close()
      assert.deepInclude(await second, { _tag: "Closed" })
    }))

  it.live("keeps a lease until it is released, and aborts its signal if it is revoked", () =>
    withClient(async (titan) => {
      {
        await using lease = await titan.lease({ ttl: "10 seconds" })
        await titan.put("worker", "w1", { lease })
        assert.isAbove(lease.remainingMs(), 1000)
        assert.deepStrictEqual((await titan.leases.get(lease.id)).keys, ["worker"])
      }
      assert.isUndefined(await titan.get("worker"))
      const lease = await titan.lease({ ttl: "3 seconds" })
      const lost = new Promise<unknown>((resolve) =>
        lease.signal.addEventListener("abort", () => resolve(lease.signal.reason))
      )
      await titan.leases.revoke(lease.id)
      assert.deepInclude(await lost, { _tag: "LeaseLost", reason: "Ended" })
      await lease.release()
    }))

  it.live("ends its leases when it closes", () =>
    withClient(async (titan, url) => {
      await titan.lease({ ttl: "10 minutes" })
      await titan.close()
      await using other = connect({ endpoints: [url] })
      assert.deepStrictEqual(await other.leases.list(), [])
    }))
})
