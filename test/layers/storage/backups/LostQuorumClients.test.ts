/**
 * Clients that outlive their cluster, because it was recovered, or because a new cluster runs at
 * the same address. They never get data or sessions of other clients.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import { clientOf, recover, type Server, start } from "../../soleServer.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const textOf = (found: Protocol.Answer): string | undefined =>
  found._tag === "Found" ? new TextDecoder().decode(found.value) : undefined

const putOf = (key: string, value: string, ifRevision?: number): Protocol.Command => ({
  _tag: "Put",
  key,
  value: new TextEncoder().encode(value),
  ...(ifRevision === undefined ? {} : { ifRevision })
})

const clientsOf = (server: () => Server | undefined) =>
  Effect.map(clientOf(server), (client) => Protocol.wire.on(client))

const revisionOf = (result: Protocol.Result): number =>
  result._tag === "Written" ? result.revision : assert.fail(result._tag)

describe("a client that outlives its cluster", () => {
  it.live("can write to a new cluster at the same address, where its old revisions match nothing", () =>
    Effect.gen(function*() {
      let server: Server | undefined = yield* start(yield* temporaryDirectory)
      const old = yield* clientsOf(() => server)
      const before = revisionOf(yield* old.propose(putOf("account", "100")))
      yield* server.stop
      server = yield* start(yield* temporaryDirectory)
      const other = yield* clientsOf(() => server)
      assert.isAbove(revisionOf(yield* other.propose(putOf("account", "7"))), before)
      assert.strictEqual((yield* old.propose(putOf("account", "90", before)))._tag, "RevisionMismatch")
      for (const [client, key] of [[old, "a"], [other, "b"], [old, "c"], [other, "d"]] as const) {
        yield* client.propose(putOf(key, `by ${key}`))
      }
      for (const key of ["a", "b", "c", "d"]) {
        assert.strictEqual(textOf(yield* other.read({ _tag: "Get", key })), `by ${key}`)
      }
      yield* server.stop
    }).pipe(Effect.scoped, quietly))

  it.live(
    "finds the data of a recovered cluster with the revisions of its last snapshot, and those of lost writes match nothing",
    () =>
      Effect.gen(function*() {
        const directory = `${yield* temporaryDirectory}/n1`
        let server: Server | undefined = yield* start(directory)
        const client = yield* clientsOf(() => server)
        const first = revisionOf(yield* client.propose(putOf("account", "100")))
        const kept = revisionOf(yield* client.propose(putOf("account", "90", first)))
        yield* server.node.takeSnapshot
        yield* server.stop
        server = undefined
        const { movesTo } = yield* recover(directory)
        // The lost servers may have written these entries next.
        const lost = kept + 2
        let last = kept
        for (const value of ["80", "70"]) {
          const { node, stop } = server = yield* start(directory)
          assert.strictEqual((yield* client.propose(putOf("account", "0", lost)))._tag, "RevisionMismatch")
          last = revisionOf(yield* client.propose(putOf("account", value, last)))
          assert.isAbove(last, movesTo)
          assert.strictEqual(textOf(yield* client.read({ _tag: "Get", key: "account" })), value)
          const late = Protocol.wire.on({
            propose: (sent) => node.proposeInSession(sent, { session: lost, sequence: 1, firstUnanswered: 1 }),
            read: () => Effect.never
          })
          assert.strictEqual((yield* Effect.flip(late.propose(putOf("account", "0"))))._tag, "SessionExpired")
          yield* stop
          server = undefined
        }
      }).pipe(Effect.scoped, quietly),
    { tags: "slow" }
  )
})
