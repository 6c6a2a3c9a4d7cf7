/**
 * The last entries of a recovered log get other numbers in the store.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { all, get, itemsOf, make, one, put, write } from "../store/coordinated.ts"

type Server = ReturnType<typeof make>

const renumber = ({ machine }: Server, after: number, by: number) =>
  machine.renumber?.({ after, by }) ?? assert.fail("no renumber")

const metaOf = Effect.fnUntraced(function*(server: Server) {
  const found = yield* server.read(get(all))
  if (found._tag !== "Done" || found.result._tag !== "Got") return assert.fail(found._tag)
  return found.result.items.map(({ createRevision, key, lease, revision, version }) => [
    new TextDecoder().decode(key),
    createRevision,
    revision,
    version,
    lease
  ])
})

describe("the last entries of a recovered log", () => {
  it.effect("get other numbers as revisions and as leases, in the same order", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      yield* server.execute({ _tag: "GrantLease", ttlMs: 1000 })
      yield* server.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
      yield* server.run(put("a", "1", { lease: 1 }))
      yield* server.run(put("b", "1", { lease: 7 }))
      yield* server.run(put("c", "1"))
      yield* server.run(put("c", "2"))
      yield* server.execute({ _tag: "GrantLease", ttlMs: 1000 })
      yield* server.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 5000 })
      yield* server.run(put("d", "1", { lease: 8 }))
      yield* server.run(put("e", "1", { lease: 5000 }))
      yield* server.run(put("f", "1", { lease: 1 }))
      yield* renumber(server, 5, 1000)
      assert.deepStrictEqual(yield* metaOf(server), [
        ["a", 3, 3, 1, 1],
        ["b", 4, 4, 1, 1007],
        ["c", 5, 1006, 2, 0],
        ["d", 1009, 1009, 1, 1008],
        ["e", 1010, 1010, 1, 5000],
        ["f", 1011, 1011, 1, 1]
      ])
      const leases = [[1, 1], [1007, 2], [1008, 1007], [5000, 1008]]
      assert.deepStrictEqual(
        Array.from(server.local.leases.all(), ([lease, { revision }]) => [lease, revision]),
        leases
      )
      assert.deepInclude(server.local.state, { revision: 1011, compactedRevision: 1011 })
      server.skipTo(3000)
      assert.deepStrictEqual(yield* server.execute({ _tag: "RevokeLease", lease: 1 }), {
        _tag: "Revoked",
        revision: 3000,
        deleted: 2
      })
      assert.deepInclude(yield* server.execute({ _tag: "RevokeLease", lease: 1007 }), { deleted: 1 })
      assert.deepInclude(yield* server.execute({ _tag: "RevokeLease", lease: 1008 }), { deleted: 1 })
      assert.deepInclude(yield* server.execute({ _tag: "RevokeLease", lease: 5000 }), { deleted: 1 })
    }))

  it.effect("leave a store as it is that they have not changed, with its history", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      yield* server.run(put("a", "1"))
      yield* server.run(put("a", "2"))
      yield* renumber(server, 2, 1000)
      assert.deepStrictEqual(yield* metaOf(server), [["a", 1, 2, 2, 0]])
      assert.deepStrictEqual(itemsOf(yield* server.read(get(one("a"), { revision: 1 }))), ["a=1"])
    }))

  it.effect("take a free id for a lease if a client has chosen the new one", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      yield* server.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 1002 })
      yield* server.execute({ _tag: "GrantLease", ttlMs: 1000 })
      yield* server.execute(write(put("a", "1", { lease: 2 })))
      yield* renumber(server, 1, 1000)
      assert.deepStrictEqual(yield* metaOf(server), [["a", 1003, 1003, 1, 1003]])
    }))
})
