/**
 * Timelines in the state of one server: when they begin, and what belongs to an earlier one.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { lostIndicesMax } from "../../../../src/domain/Numbering.ts"
import { get, itemsOf, make, one, put, write } from "./coordinated.ts"

const a = "aaaaaaaaaaaaaaaa"
const b = "bbbbbbbbbbbbbbbb"

type Server = ReturnType<typeof make>

const begin = (server: Server, id: string, clusterId: string) =>
  server.execute({ _tag: "BeginTimeline", id, clusterId, timeMs: 7 })

/** Returns a server with the state of `server`, whose next command gets the index `next`. */
const restored = Effect.fnUntraced(function*(server: Server, next: number, level = 2) {
  const other = make({ level })
  yield* other.machine.restore(yield* server.machine.snapshot)
  other.machine.levels?.onLevel?.(level, 0)
  other.skipTo(next)
  return other
})

const contentOf = ({ machine }: Server) =>
  Effect.map(Effect.flatMap(machine.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces))

describe("a timeline", () => {
  it.effect("begins once in each cluster, although several leaders write the command", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      const timeline = { id: a, clusterId: "c1", revision: 1, previousRevision: 0, timeMs: 7 }
      assert.deepStrictEqual(yield* begin(server, a, "c1"), { _tag: "Timeline", timeline })
      assert.deepStrictEqual(yield* begin(server, b, "c1"), { _tag: "Timeline", timeline })
      assert.deepStrictEqual(yield* server.ask({ _tag: "Timeline" }), { _tag: "Timeline", timeline })
    }))

  it.effect("loses nothing when a cluster is upgraded, also if the store has only leases", () =>
    Effect.gen(function*() {
      for (const isEmpty of [false, true]) {
        const server = make({ level: 1 })
        if (isEmpty) yield* server.execute({ _tag: "GrantLease", ttlMs: 1 })
        else yield* server.run(put("k", "1"))
        server.skipTo(lostIndicesMax)
        server.machine.levels?.onLevel?.(2, 3)
        yield* begin(server, a, "c1")
        assert.deepInclude(server.local.timeline(), { revision: 0, previousRevision: 0 })
      }
    }))

  it.effect("begins after the last change of a restored backup, at every level of the backup", () =>
    Effect.gen(function*() {
      for (const level of [0, 1, 2]) {
        const server = make({ level })
        if (level === 2) yield* begin(server, a, "c1")
        yield* server.old.propose({ _tag: "Put", key: "k", value: new Uint8Array() })
        const { revision } = server.local.state
        const next = revision + lostIndicesMax
        const first = yield* restored(server, next)
        yield* begin(first, b, "c2")
        const timeline = { id: b, clusterId: "c2", revision: next, previousRevision: revision, timeMs: 7 }
        assert.deepStrictEqual(first.local.timeline(), timeline)
      }
    }))

  it.effect("is part of a snapshot, in the formats that Content.ts documents", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      const u48 = (value: number) => value.toString(16).padStart(12, "0")
      const head = `${u48(0)}${u48(0)}02${u48(0)}${u48(0)}${u48(0)}`
      assert.strictEqual((yield* contentOf(server)).toString("hex"), `746b7604${head}${u48(0)}0000`)
      yield* begin(server, a, "ü")
      const timeline = ["0024", u48(1), u48(0), u48(7), Buffer.from(a).toString("hex"), "c3bc"].join("")
      assert.strictEqual((yield* contentOf(server)).toString("hex"), `746b7604${head}${u48(0)}${timeline}`)
      const fromFormat3 = make()
      yield* fromFormat3.machine.restore(Stream.succeed(Buffer.from(`746b7603${head}${timeline}`, "hex")))
      assert.deepStrictEqual(fromFormat3.local.timeline(), server.local.timeline())
      assert.deepStrictEqual((yield* restored(server, 2)).local.timeline(), server.local.timeline())
    }))

  it.effect("refuses reads of lost revisions, and no others", () =>
    Effect.gen(function*() {
      const old = make({ level: 2 })
      yield* begin(old, a, "c1")
      yield* old.run(put("k", "1"))
      yield* old.run(put("k", "2"))
      const server = yield* restored(old, 1000)
      yield* begin(server, b, "c2")
      yield* server.run(put("k", "3"))
      const at = (revision: number) => server.read(get(one("k"), { revision }))
      for (const revision of [4, 5, 999]) {
        assert.deepStrictEqual(yield* at(revision), { _tag: "Compacted", revision: 999 })
      }
      assert.deepStrictEqual(itemsOf(yield* at(2)), ["k=1"])
      assert.deepStrictEqual(itemsOf(yield* at(3)), ["k=2"])
      assert.deepStrictEqual(itemsOf(yield* at(1000)), ["k=2"])
      assert.deepStrictEqual(itemsOf(yield* at(1001)), ["k=3"])
    }))

  it.effect("executes commands and queries that name it, and answers others with its own id", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      const command = write(put("k", "1"))
      assert.deepStrictEqual(yield* server.execute({ _tag: "InTimeline", timeline: a, command }), { _tag: "Timeline" })
      const present = yield* begin(server, a, "c1")
      assert.deepStrictEqual(yield* server.execute({ _tag: "InTimeline", timeline: b, command }), present)
      assert.strictEqual(server.local.state.keys.size, 0)
      assert.strictEqual((yield* server.execute({ _tag: "InTimeline", timeline: a, command }))._tag, "Done")
      assert.strictEqual(server.local.state.keys.size, 1)
      const query = { _tag: "Run", operation: get(one("k")) } as const
      assert.deepStrictEqual(
        yield* server.ask({ _tag: "InTimeline", timeline: b, query }),
        yield* server.ask({ _tag: "Timeline" })
      )
      assert.deepStrictEqual(itemsOf(yield* server.ask({ _tag: "InTimeline", timeline: a, query })), ["k=1"])
    }))

  it.effect("renews only leases that were granted in it, and none before it has begun", () =>
    Effect.gen(function*() {
      const old = make({ level: 2 })
      yield* begin(old, a, "c1")
      yield* old.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
      const server = yield* restored(old, 1000)
      const leader = {
        clusterId: "c2",
        now: () => 0,
        clockDriftPercentMax: 10,
        propose: () => Effect.never
      }
      yield* Effect.forkChild(server.machine.whileLeading?.(leader) ?? Effect.void, { startImmediately: true })
      const keepAlive = () => server.askConfirmed({ _tag: "KeepAlive", leases: [7, 8] })
      assert.deepStrictEqual(yield* keepAlive(), { _tag: "NotLeading" })
      yield* begin(server, b, "c2")
      yield* server.execute({ _tag: "GrantLease", ttlMs: 2000, lease: 8 })
      const answer = yield* keepAlive()
      assert.deepStrictEqual(answer._tag === "KeptAlive" ? answer.leases : answer, [
        { lease: 7, ttlMs: 0 },
        { lease: 8, ttlMs: 2000 }
      ])
      assert.strictEqual(server.local.leases.size, 2)
    }))
})
