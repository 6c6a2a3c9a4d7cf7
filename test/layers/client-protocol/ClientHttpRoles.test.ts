/**
 * Tests which requests a client may send with a token of the role `read`, over both protocols.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as TransportMemory from "../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { connect } from "../../../src/promise.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../fakeNode.ts"

const Node = RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(Layer.provide([
  StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c", nodeId: "n1" }) }),
  TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
  KeyValueStore.layer
]))

const reader = Tokens.create("reader", "read")
const writer = Tokens.create("writer", "write")

const tokens = () => {
  const entries = Tokens.parse(`${reader.line}\n${writer.line}`)
  assert(!("problem" in entries))
  return new Tokens.Tokens(entries)
}

const tagOf = (asked: Promise<unknown>) => asked.then(() => "done", (error: { readonly _tag: string }) => error._tag)

describe("a client whose token has the role read", () => {
  it.live("can't renew leases, and its other reads are answered meanwhile", () =>
    Effect.gen(function*() {
      const service = yield* RaftNode.RaftNode
      const route = ClientHttp.layer({ urlOf: () => undefined, tokens: tokens() })
      const url = yield* FakeNode.serve({ ...FakeNode.make(), service }, route)
      yield* Effect.promise(async () => {
        await using writing = connect({ endpoints: [url], token: writer.token })
        await using reading = connect({ endpoints: [url], token: reader.token })
        const { id } = await writing.leases.grant({ ttl: "10 seconds" })
        const asked = [reading.leases.keepAlive(id), reading.get("a"), reading.get("b"), reading.leases.get(id)]
        assert.deepStrictEqual(await Promise.all(asked.map(tagOf)), ["Unauthorized", "done", "done", "done"])
        assert.strictEqual(await tagOf(writing.leases.keepAlive(id)), "done")
        assert.strictEqual(await tagOf(reading.put("a", "b")), "Unauthorized")
      })
    }).pipe(Effect.provide(Node)))
})
