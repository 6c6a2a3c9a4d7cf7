/**
 * The formats of the store's snapshots. `Content.test.ts` has the tests that all share.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { all, get, itemsOf, make, one, put, remove } from "./coordinated.ts"
import { changesOf } from "./storedText.ts"

type Server = ReturnType<typeof make>

const contentOf = ({ machine }: Server) =>
  Effect.map(Effect.flatMap(machine.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces))

describe("a snapshot at level 1", () => {
  const filled = Effect.fnUntraced(function*() {
    const server = make()
    yield* server.execute({ _tag: "GrantLease", ttlMs: 256, lease: 2 ** 48 + 5 })
    yield* server.run(put("b", "x", { lease: 2 ** 48 + 5 }))
    yield* server.run(put("b", "y"))
    yield* server.run(remove(one("b")))
    yield* server.run(put("a", "z"))
    yield* server.execute({ _tag: "Compact", revision: 2 })
    return server
  })

  it.effect("has the format that Content.ts documents, and format 2 gives the same state", () =>
    Effect.gen(function*() {
      const u48 = (value: number) => value.toString(16).padStart(12, "0")
      const header = [u48(5), u48(1), "01", u48(2), u48(1), u48(3)]
      const lease = ["01000000000005", u48(256), u48(1)]
      const a = ["0001", "61", "00000008", "7a", u48(5), "00"]
      const first = ["0001", "62", "0000000f", "78", "01000000000005", u48(2), "04"]
      const second = ["0001", "62", "00000014", "79", u48(2), u48(2), u48(3), "03"]
      const changes = [u48(3), "00", ...first, u48(4), "01", ...second, u48(5), "00", "0001", "61", "00000000"]
      const body = [...lease, ...a, ...changes]
      const content = yield* contentOf(yield* filled())
      assert.strictEqual(content.toString("hex"), ["746b7604", ...header, u48(0), "0000", ...body].join(""))
      const restored = make()
      yield* restored.machine.restore(Stream.succeed(Buffer.from(["746b7602", ...header, ...body].join(""), "hex")))
      assert.deepStrictEqual(yield* contentOf(restored), content)
    }))

  it.effect("restores the history, with the values before and after each change", () =>
    Effect.gen(function*() {
      const server = yield* filled()
      const restored = make()
      yield* restored.machine.restore(yield* server.machine.snapshot)
      assert.deepStrictEqual(changesOf(restored.local), changesOf(server.local))
      assert.deepStrictEqual(itemsOf(yield* restored.read(get(one("b"), { revision: 3 }))), ["b=y"])
      const [[lease, { revision, ttlMs }] = [0, { revision: 0, ttlMs: 0 }]] = restored.local.leases.all()
      assert.deepStrictEqual([lease, ttlMs, revision], [2 ** 48 + 5, 256, 1])
    }))

  it.effect("is refused with an explanation if it is truncated", () =>
    Effect.gen(function*() {
      const content = yield* contentOf(yield* filled())
      for (let length = 0; length < content.length; length++) {
        const exit = yield* Effect.exit(make().machine.restore(Stream.succeed(content.subarray(0, length))))
        const problem = Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "none"
        assert.match(problem, /ends after (?:\d+ bytes, within its header|(?:lease|record|change) \d of \d)/)
      }
    }))
})

describe("the deletions of the compacted revision", () => {
  const compacted = Effect.fnUntraced(function*(level: number) {
    const server = make({ level })
    for (const operation of [put("b", "x"), put("a", "x"), remove(all)]) yield* server.run(operation)
    yield* server.execute({ _tag: "Compact", revision: 3 })
    return server
  })
  const restored = Effect.fnUntraced(function*(content: Uint8Array) {
    const server = make({ level: 0 })
    yield* server.machine.restore(Stream.fromIterable(Array.from(content, (byte) => Uint8Array.of(byte))))
    return server
  })
  const deletionsOf = ({ ask }: Server, revision = 3) =>
    Effect.map(
      ask({ _tag: "CompactedDeletions", keys: all, revision }),
      (answer) => answer._tag === "CompactedDeletions" ? answer.keys?.map((key) => Buffer.from(key).toString()) : answer
    )

  it.effect("are in a snapshot at level 3, in the format that Content.ts documents", () =>
    Effect.gen(function*() {
      const u48 = (value: number) => value.toString(16).padStart(12, "0")
      const content = yield* contentOf(yield* compacted(3))
      const header = ["746b7604", u48(3), u48(0), "03", u48(3), u48(0), u48(0), u48(3), "0000"]
      assert.strictEqual(content.toString("hex"), [...header, "000161", "000162"].join(""))
      const server = yield* restored(content)
      assert.deepStrictEqual(yield* deletionsOf(server), ["a", "b"])
      assert.isUndefined(yield* deletionsOf(server, 2))
    }))

  it.effect("are unknown after a snapshot at level 2, and all servers then write the same one at level 3", () =>
    Effect.gen(function*() {
      const first = yield* compacted(2)
      const content = yield* contentOf(first)
      const second = yield* restored(content)
      assert.deepStrictEqual([yield* deletionsOf(first), yield* deletionsOf(second)], [["a", "b"], undefined])
      for (const { machine } of [first, second]) machine.levels?.onLevel?.(3, 5)
      assert.deepStrictEqual(yield* contentOf(first), yield* contentOf(second))
      assert.isUndefined(yield* deletionsOf(yield* restored(yield* contentOf(first))))
    }))
})
