/** The store executes the requests of limited tokens. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { describeCommand } from "../../../../src/cli/data/LoggedCommand.ts"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { codecs, groupedRequest, watchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as WatchFrames from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import * as GuardedNode from "../../../../src/layers/teams/GuardedNode.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { CurrentRead } from "../../../../src/services/machine/interface/Requests.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { all, bytes, get, itemsOf, make, put, txn, write } from "../store/coordinated.ts"
import { brief, settle } from "../store/watching.ts"
import { scoped } from "./scoped.ts"

type Server = ReturnType<typeof make>

const grant = codecs.command.encode({ _tag: "GrantLease", ttlMs: 1000 })

const contentOf = ({ machine }: Server) =>
  Effect.map(Effect.flatMap(machine.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces))

/** The token `shop` owns lease 1, and may use lease 3 because of its keys. */
const withLeases = Effect.gen(function*() {
  const server = make({ level: 3 })
  for (const owner of ["shop", "bank", "bank", "bank"]) yield* scoped(server, owner, []).propose(grant)
  yield* server.target.propose(grant)
  const keys = [["shop/a", 1], ["bank/a", 1], ["shop/b", 3], ["shop/c", 4], ["zoo", 4]] as const
  yield* server.run(txn([], keys.map(([key, lease]) => put(key, "", { lease }))))
  return server
})

const leasesOf = (server: Server, owner: string) =>
  Effect.map(
    scoped(server, owner, [`${owner}/`]).ask({ _tag: "Leases" }),
    (answer) => answer._tag === "Leases" ? answer.leases.map(({ lease }) => lease) : answer
  )

describe("the leases of a limited token", () => {
  it.effect("are its own ones and those with only its keys, and show only its keys", () =>
    Effect.gen(function*() {
      const server = yield* withLeases
      assert.deepStrictEqual(yield* leasesOf(server, "shop"), [1, 3])
      assert.deepStrictEqual(yield* leasesOf(server, "bank"), [2, 3, 4])
      assert.deepInclude(yield* scoped(server, "shop", ["shop/"], [1]).ask({ _tag: "Leases", lease: 1 }), {
        leases: [{ lease: 1, ttlMs: 1000, keys: [bytes("shop/a")] }]
      })
    }))

  it.effect("are the only ones that it revokes, attaches keys to, or looks at", () =>
    Effect.gen(function*() {
      const server = yield* withLeases
      const before = yield* contentOf(server)
      for (const lease of [2, 4, 5]) {
        const shop = scoped(server, "shop", ["shop/"], [lease])
        const replies = [
          yield* shop.propose(codecs.command.encode({ _tag: "RevokeLease", lease })),
          yield* shop.propose(codecs.command.encode(write(put("shop/x", "", { lease })))),
          yield* shop.read(codecs.query.encode({ _tag: "Leases", lease }))
        ]
        assert.deepStrictEqual(replies, [Reply.denied, Reply.denied, Reply.denied])
      }
      assert.deepStrictEqual(yield* contentOf(server), before)
      const revoked = yield* scoped(server, "shop", ["shop/"], [3]).execute({ _tag: "RevokeLease", lease: 3 })
      assert.deepInclude(revoked, { _tag: "Revoked", deleted: 1 })
    }))

  it.effect("never have the id of an ended lease that the store has numbered", () =>
    Effect.gen(function*() {
      const server = yield* withLeases
      yield* server.target.propose(codecs.command.encode({ _tag: "RevokeLease", lease: 5 }))
      const shop = scoped(server, "shop", ["shop/"])
      assert.strictEqual((yield* shop.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 5 }))._tag, "Invalid")
      assert.strictEqual((yield* shop.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 500 }))._tag, "Granted")
      const again = yield* Protocol.store.on(server.target).propose({ _tag: "GrantLease", ttlMs: 1000, lease: 5 })
      assert.strictEqual(again._tag, "Granted")
    }))

  it.effect("get the answer Timeline after a restore, even if another token now has their id", () =>
    Effect.gen(function*() {
      const shop = scoped(yield* withLeases, "shop", ["shop/"], [2])
      const command = { _tag: "RevokeLease", lease: 2 } as const
      assert.deepStrictEqual(yield* shop.execute({ _tag: "InTimeline", timeline: "lost", command }), {
        _tag: "Timeline"
      })
    }))

  it.effect("are the only ones that it keeps alive", () =>
    Effect.gen(function*() {
      const server = yield* withLeases
      let nowMs = 0
      const leader = { now: () => nowMs, clockDriftPercentMax: 10, propose: () => Effect.never }
      yield* Effect.forkChild(server.machine.whileLeading?.(leader) ?? Effect.void)
      yield* settle
      nowMs = 600
      const answer = yield* scoped(server, "shop", ["shop/"]).ask({ _tag: "KeepAlive", leases: [2, 1, 4, 3, 5] }).pipe(
        Effect.provideService(CurrentRead, { arrivedMs: nowMs, isConfirmed: true })
      )
      assert.deepStrictEqual(answer._tag === "KeptAlive" && answer.leases.map((one) => one.ttlMs), [
        0,
        1000,
        0,
        1000,
        0
      ])
      const left = yield* server.ask({ _tag: "Leases" })
      const remaining = left._tag === "Leases" && left.leases.map((one) => one.remainingMs)
      assert.deepStrictEqual(remaining, [1000, 400, 1000, 400, 400])
    }))

  it.effect("keep their owners in a snapshot and in a recovery", () =>
    Effect.gen(function*() {
      const content = yield* contentOf(yield* withLeases)
      const restored = make({ level: 3 })
      yield* restored.machine.restore(Stream.fromIterable([...content].map((byte) => Uint8Array.of(byte))))
      assert.deepStrictEqual(yield* contentOf(restored), content)
      assert.deepStrictEqual(yield* leasesOf(restored, "bank"), [2, 3, 4])
      yield* restored.machine.renumber?.({ after: 2, by: 1000 }) ?? Effect.void
      assert.deepStrictEqual(yield* leasesOf(restored, "bank"), [2, 1003, 1004])
    }))

  it.effect("change the format of snapshots only while they exist", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      yield* server.target.propose(grant)
      const before = yield* contentOf(server)
      yield* scoped(server, "shop", []).propose(grant)
      const owned = yield* contentOf(server)
      assert.deepStrictEqual([before[3], owned[3]], [4, 5])
      const leases = ["00000000000001 0000000003e8 000000000001 00", "00000000000002 0000000003e8 000000000002 04"]
      assert.strictEqual(owned.toString("hex", 43), `${leases.join("").replaceAll(" ", "")}73686f70`)
      yield* server.execute({ _tag: "RevokeLease", lease: 2 })
      assert.deepStrictEqual(yield* contentOf(server), before)
    }))

  it.effect("work from the first moment of a cluster, and a retry in a session grants none twice", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
      const rights = [{ kind: "prefix", name: "shop/", isPrefix: true, role: "write" }] as const
      const guarded = (id: string) =>
        GuardedNode.make(cluster.node(id), () => ({ name: "shop", role: "write", rights }))
      // The first server that takes the request must not refuse it for its feature level.
      const first = cluster.ids.map((id) =>
        Effect.retry(Effect.map(guarded(id).propose(grant), (reply) => ({ node: guarded(id), reply })), {
          while: ({ outcome }) => outcome === "not-applied",
          schedule: Schedule.spaced(1)
        })
      )
      const { node, reply } = yield* TestCluster.whileTimePasses(Effect.raceAll(first))
      assert.strictEqual((yield* Reply.read(reply, codecs.result))._tag, "Granted")
      const session = yield* TestCluster.whileTimePasses(node.openSession)
      const send = TestCluster.whileTimePasses(
        node.proposeInSession(grant, { session, sequence: 1, firstUnanswered: 1 })
      )
      assert.deepStrictEqual(yield* send, yield* send)
      const listed = yield* TestCluster.whileTimePasses(Protocol.store.on(node).read({ _tag: "Leases" }))
      assert.lengthOf(listed._tag === "Leases" ? listed.leases : [], 2)
    }))
})

describe("a scoped request", () => {
  it.effect("is an unknown command below feature level 3", () =>
    Effect.gen(function*() {
      for (const level of [0, 1, 2]) {
        const server = make({ level })
        const before = yield* contentOf(server)
        const shop = scoped(server, "shop", ["shop/"])
        assert.deepStrictEqual(yield* shop.propose(grant), Reply.unreadable)
        assert.deepStrictEqual(yield* contentOf(server), before)
        assert.strictEqual(server.machine.levels?.neededFor(shop.wrap(grant)), 3)
      }
    }))

  it.effect("changes nothing if it is damaged, has a scope within, or begins a timeline", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      const before = yield* contentOf(server)
      const { wrap } = scoped(server, "shop", ["shop/"])
      const damaged = (request: Uint8Array) => [
        wrap(wrap(request)),
        wrap(new Uint8Array()),
        Uint8Array.of(...wrap(request), 0),
        ...["", "é", "x".repeat(256)].map((owner) => scoped(server, owner, []).wrap(request)),
        ...Array.from(wrap(request).subarray(1), (_, i) => wrap(request).subarray(0, i + 1))
      ]
      for (const command of damaged(grant)) {
        assert.deepStrictEqual(yield* server.target.propose(command), Reply.unreadable)
      }
      for (const query of damaged(codecs.query.encode({ _tag: "Describe" }))) {
        assert.deepStrictEqual(yield* server.target.read(query), Reply.unreadable)
      }
      for (const watch of damaged(watchRequest.encode({ keys: all }))) {
        const events = server.machine.subscribe?.(watch, { clusterId: "here" }) ?? Stream.empty
        assert.propertyVal(yield* Effect.flip(Stream.runDrain(events)), "reason", "Refused")
      }
      const begin = codecs.command.encode({ _tag: "BeginTimeline", id: "0".repeat(16), clusterId: "x", timeMs: 0 })
      assert.deepStrictEqual(yield* server.target.propose(wrap(begin)), Reply.denied)
      assert.deepStrictEqual(yield* contentOf(server), before)
    }))

  it.effect("leaves out hidden keys in a timeline, and in a watch of a group", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      const id = "0".repeat(16)
      yield* server.execute({ _tag: "BeginTimeline", id, clusterId: "here", timeMs: 0 })
      yield* server.run(txn([], [put("a", "1"), put("b", "2"), put("c", "3"), put("d", "4")]))
      yield* server.run(put("b", "5"))
      const shop = scoped(server, "shop", ["a", "c"])
      const query = { _tag: "Run", operation: get(all) } as const
      assert.deepStrictEqual(itemsOf(yield* shop.ask({ _tag: "InTimeline", timeline: id, query })), ["a=1", "c=3"])

      const subscribe = (request: Uint8Array) =>
        server.machine.subscribe?.(request, { clusterId: "here" }) ?? Stream.empty
      const events: Array<WatchFrames.WatchEvent> = []
      const watch = subscribe(shop.wrap(groupedRequest.encode({ group: "g", watch: { keys: all, from: 2 } })))
      yield* Effect.forkChild(
        Stream.runForEach(watch, (one) => Effect.sync(() => events.push(...WatchFrames.decode(one))))
      )
      yield* settle
      yield* Stream.runDrain(subscribe(groupedRequest.encode({ group: "g" })))
      yield* settle
      assert.deepStrictEqual(brief(events), ["Started 1", "2: +a +c", "Progress 3"])
    }))

  it("counts for the size of the store, and is shown with its token", () => {
    const server = make({ level: 3, storeBytesMax: 1 })
    const { wrap } = scoped(server, "shop", ["shop/"])
    assert.isOk(
      server.machine.isFullFor?.(wrap(codecs.command.encode({ _tag: "Write", operation: put("shop/a", "1") })))
    )
    assert.isNotOk(server.machine.isFullFor?.(wrap(codecs.command.encode({ _tag: "RevokeLease", lease: 1 }))))
    const shown = { _tag: "GrantLease", ttlMs: 1000, token: "shop" }
    assert.deepStrictEqual(server.machine.inspect?.command(wrap(grant)), shown)
    const { json, text } = describeCommand(wrap(grant))
    assert.deepInclude(json, shown)
    assert.strictEqual(text, `grant a lease for 1000 ms for token "shop"`)
  })
})
