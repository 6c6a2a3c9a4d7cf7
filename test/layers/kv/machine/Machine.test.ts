/**
 * The state machine of the store as a node uses it: feature levels, large commands, the size limit,
 * and what watches and leases see.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import { codecs, type StoreCommand } from "../../../../src/layers/kv/full-path/Messages.ts"
import { unreadable } from "../../../../src/services/machine/encoding/Reply.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { all, bytes, get, itemsOf, make, one, put, range, remove, txn, write } from "../store/coordinated.ts"

type Server = ReturnType<typeof make>

const contentOf = ({ machine }: Server) =>
  Effect.map(Effect.flatMap(machine.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces))

const described = Effect.fnUntraced(function*(server: Server) {
  const description = yield* server.ask({ _tag: "Describe" })
  return description._tag === "Description" ? description : assert.fail(description._tag)
})

const commit = (server: Server, index: number, ...commands: ReadonlyArray<StoreCommand>) =>
  server.machine.apply(
    commands.map((command, i) => ({ index: index + i, term: 1, command: codecs.command.encode(command) }))
  )

describe("feature levels", () => {
  it.effect("at level 0, new commands and queries change nothing and are unreadable, as for old servers", () =>
    Effect.gen(function*() {
      const server = make({ level: 0 })
      const command = codecs.command.encode(write(put("a", "1")))
      assert.strictEqual(server.machine.levels?.neededFor(command), 1)
      assert.deepStrictEqual(yield* server.machine.apply([{ index: 1, term: 1, command }]), [unreadable])
      assert.deepStrictEqual(yield* server.machine.query(codecs.query.encode({ _tag: "Describe" })), unreadable)
      assert.deepStrictEqual(yield* server.old.read({ _tag: "Get", key: "a" }), { _tag: "Missing", revision: 0 })
    }))

  it.effect("existing keys count as created by their last write, and everything earlier as compacted", () =>
    Effect.gen(function*() {
      const server = make({ level: 0 })
      yield* server.old.propose({ _tag: "Put", key: "a", value: bytes("1") })
      yield* server.old.propose({ _tag: "Put", key: "a", value: bytes("2") })
      server.machine.levels?.onLevel?.(1, 3)
      server.skipTo(4)
      yield* server.old.propose({ _tag: "Put", key: "a", value: bytes("3") })
      const item = { key: bytes("a"), value: bytes("3"), createRevision: 2, revision: 4, version: 3, lease: 0 }
      assert.deepStrictEqual(yield* server.read(get(all)), {
        _tag: "Done",
        revision: 4,
        result: { _tag: "Got", items: [item], count: 1, more: false }
      })
      assert.deepStrictEqual(itemsOf(yield* server.read(get(all, { revision: 2 }))), ["a=2"])
      assert.deepStrictEqual(yield* server.read(get(all, { revision: 1 })), { _tag: "Compacted", revision: 2 })
    }))

  it.effect("servers that started from a snapshot before, at or after the change have the same state", () =>
    Effect.gen(function*() {
      const servers = [make({ level: 0 })]
      const [first] = servers
      if (first === undefined) return
      for (let index = 1; index <= 12; index++) {
        if (index % 3 === 0) {
          const other = make({ level: 0 })
          yield* other.machine.restore(yield* first.machine.snapshot)
          if (index > 6) other.machine.levels?.onLevel?.(1, 6)
          other.skipTo(index)
          servers.push(other)
        }
        for (const server of servers) {
          if (index === 6) {
            server.machine.levels?.onLevel?.(1, 6)
            server.skipTo(7)
          } else if (index % 4 === 0) yield* server.old.propose({ _tag: "Delete", key: "k1" })
          else yield* server.old.propose({ _tag: "Put", key: `k${index % 3}`, value: bytes(`${index}`) })
        }
      }
      const content = yield* contentOf(first)
      for (const server of servers) assert.isTrue((yield* contentOf(server)).equals(content))
    }))

  it.effect("a cluster raises the level by itself, and keeps leases and history when its leader crashes", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: Store.layer, seed: 1 })
      const store = Protocol.store.on(cluster.client)
      const grant = Effect.retry(store.propose({ _tag: "GrantLease", ttlMs: 5000, lease: 7 }), {
        while: ({ _tag }) => _tag === "Malformed",
        schedule: Schedule.spaced("100 millis")
      })
      const moved = yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        assert.strictEqual((yield* grant)._tag, "Granted")
        yield* store.propose(write(put("a", "1", { lease: 7 })))
        return yield* store.propose(write(txn(
          [{ keys: one("a"), is: "=", to: { _tag: "Version", version: 1 } }],
          [put("b", "2", { lease: 7 }), get(all), remove(range("a", "b"))]
        )))
      }))
      const revision = moved._tag === "Done" ? moved.revision : assert.fail(moved._tag)
      yield* cluster.crash((yield* cluster.leader) ?? "nobody")
      yield* TestClock.adjust("1 second")
      const read = (at: number) =>
        TestCluster.whileTimePasses(store.read({ _tag: "Run", operation: get(all, { revision: at }) }))
      assert.deepStrictEqual(itemsOf(yield* read(revision)), ["b=2"])
      assert.deepStrictEqual(itemsOf(yield* read(revision - 1)), ["a=1"])
      const revoked = yield* TestCluster.whileTimePasses(store.propose({ _tag: "RevokeLease", lease: 7 }))
      assert.strictEqual(revoked._tag === "Revoked" && revoked.deleted, 1)
    }))
})

describe("a large command", () => {
  const keys = 20_000

  const filled = Effect.fnUntraced(function*() {
    const server = make()
    yield* server.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 5 })
    for (let from = 0; from < keys; from += 100) {
      const puts = Array.from({ length: 100 }, (_, i) => put(`k${from + i}`, "v", { lease: 5 }))
      yield* server.run(txn([], puts))
    }
    return server
  })

  it.live(
    "lets the event loop run, and shows other parts of the server only its complete result",
    () =>
      Effect.gen(function*() {
        for (const command of [write(remove(all)), { _tag: "RevokeLease", lease: 5 }] satisfies Array<StoreCommand>) {
          const server = yield* filled()
          const { changes } = server.local
          const before = changes.endPosition
          const seen = new Set<number>()
          let turns = 0
          let isRunning = true
          const turn = (): void => {
            turns++
            seen.add(changes.endPosition - before)
            seen.add(changes.positionAfter(changes.revision + 1) - before)
            if (isRunning) setImmediate(turn)
          }
          setImmediate(turn)
          yield* server.execute(command)
          isRunning = false
          assert.isAbove(turns, 10)
          assert.deepStrictEqual([...seen], [0])
          assert.strictEqual(changes.endPosition - before, keys)
          assert.strictEqual((yield* described(server)).keys, 0)
        }
      }),
    { tags: "slow" }
  )

  it.effect("leaves the store unchanged if its last part fails", () =>
    Effect.gen(function*() {
      const server = yield* filled()
      const before = yield* contentOf(server)
      const failing = txn([], [remove(range("k", "l")), put("new", "v"), put("other", "v", { lease: 99 })])
      assert.deepStrictEqual(yield* server.run(failing), { _tag: "LeaseNotFound", lease: 99 })
      assert.isTrue((yield* contentOf(server)).equals(before))
    }))
})

describe("the size limit", () => {
  const encode = codecs.command.encode

  it.effect("gives each kind of coordination a bounded room of its own", () =>
    Effect.gen(function*() {
      const server = make({ storeBytesMax: 20_000 })
      const isFullFor = (...keys: ReadonlyArray<string>) =>
        server.machine.isFullFor?.(encode(write(txn([], keys.map((key) => put(key, "1"))))))
      yield* server.run(put("large", "v".repeat(30_000)))
      assert.isFalse(isFullFor("_titan/limits/logins/ada"))
      assert.isTrue(isFullFor("_titan/caches/users/ada"))
      assert.isTrue(isFullFor("_titan/locks/report/1", "plain"))
      yield* server.run(put("_titan/limits/logins/bob", "v".repeat(256 << 10)))
      assert.isTrue(isFullFor("_titan/limits/logins/ada"))
      assert.isFalse(isFullFor("_titan/limits/logins/bob"))
      assert.isFalse(isFullFor("_titan/locks/report/1"))
      assert.deepEqual(server.machine.limits?.()[0]?.parts?.map(({ name }) => name), ["rate-limit:*", "plain keys"])
    }))

  it.effect("refuses only commands that add bulk data, until enough is deleted and compacted", () =>
    Effect.gen(function*() {
      const server = make({ storeBytesMax: 20_000 })
      const isFullFor = (command: Uint8Array) => server.machine.isFullFor?.(command)
      const oldPut = Uint8Array.of(1, 0, 1, 0x61, 0x62)
      assert.isFalse(isFullFor(oldPut))
      yield* server.run(put("large", "v".repeat(30_000)))
      const growing: ReadonlyArray<StoreCommand> = [
        write(put("a", "1")),
        write(txn([], [get(all)], [txn([], [put("a", "1")])]))
      ]
      for (const command of growing) assert.isTrue(isFullFor(encode(command)), JSON.stringify(command))
      assert.isTrue(isFullFor(oldPut))
      const others: ReadonlyArray<StoreCommand> = [
        write(remove(all)),
        write(txn([], [get(all), remove(all)])),
        { _tag: "GrantLease", ttlMs: 5 },
        { _tag: "RevokeLease", lease: 5 },
        { _tag: "Compact", revision: 1 }
      ]
      for (const command of others) assert.isFalse(isFullFor(encode(command)), JSON.stringify(command))
      assert.isFalse(isFullFor(Uint8Array.of(2, 99)))
      // The history still has the value.
      yield* server.run(remove(all))
      assert.isTrue(isFullFor(oldPut))
      yield* server.execute({ _tag: "Compact", revision: 2 })
      assert.isFalse(isFullFor(oldPut))
      assert.strictEqual((yield* described(server)).bytes, 0)
    }))

  it.effect("a history beyond its own limit is due for compaction, down to the latest changes that fit", () =>
    Effect.gen(function*() {
      const server = make({ historyBytesMax: 100_000 })
      for (let i = 0; i < 95; i++) yield* server.run(put("a", "v".repeat(900)))
      assert.isUndefined(server.local.compactionDue())
      for (let i = 0; i < 100; i++) yield* server.run(put("a", "v".repeat(900)))
      const revision = server.local.compactionDue() ?? assert.fail("nothing is due")
      yield* server.execute({ _tag: "Compact", revision })
      const { historyBytes } = yield* described(server)
      assert.isAtMost(historyBytes, 87_500)
      assert.isAbove(historyBytes, 85_000)
      assert.isUndefined(server.local.compactionDue())
    }))
})

describe("watches and leases of the server", () => {
  it.effect("see changes once per batch, and before a compaction deletes them", () =>
    Effect.gen(function*() {
      const server = make()
      const { changes } = server.local
      const seen: Array<string> = []
      let next = 0
      const stop = changes.onChanged(() => {
        for (; next < changes.endPosition; next++) seen.push(changes.at(next)?.key ?? "lost")
        seen.push(`revision ${changes.revision}`)
      })
      yield* commit(
        server,
        1,
        write(put("a", "1")),
        write(put("b", "1")),
        { _tag: "Compact", revision: 2 },
        write(put("c", "1"))
      )
      assert.deepStrictEqual(seen, ["a", "b", "revision 2", "c", "revision 4"])
      assert.strictEqual(changes.compactedRevision, 2)
      assert.strictEqual(changes.firstPosition, 2)
      assert.deepStrictEqual([changes.positionAfter(0), changes.positionAfter(2), changes.positionAfter(4)], [2, 2, 3])
      stop()
      yield* commit(server, 5, write(put("d", "1")))
      assert.lengthOf(seen, 5)
    }))

  it.effect("see changes before a compaction that names its timeline deletes them", () =>
    Effect.gen(function*() {
      const server = make({ level: 2 })
      const { changes } = server.local
      const timeline = "a".repeat(16)
      yield* commit(server, 1, { _tag: "BeginTimeline", id: timeline, clusterId: "c", timeMs: 0 })
      const seen: Array<number> = []
      changes.onChanged(() => seen.push(changes.revision))
      const command = { _tag: "Compact", revision: 2 } as const
      yield* commit(server, 2, write(put("a", "1")), { _tag: "InTimeline", timeline, command }, write(put("b", "1")))
      assert.deepStrictEqual(seen, [2, 4])
    }))

  it.effect("learn of granted and ended leases, and that a restore has replaced everything", () =>
    Effect.gen(function*() {
      const server = make()
      const seen: Array<ReadonlyArray<unknown>> = []
      server.local.leases.onChanged((...change) =>
        void seen.push(change.map((part) => typeof part === "object" ? part.ttlMs : part))
      )
      yield* commit(
        server,
        1,
        { _tag: "GrantLease", ttlMs: 50 },
        { _tag: "GrantLease", ttlMs: 60, lease: 3 },
        write(put("a", ""))
      )
      yield* commit(server, 4, { _tag: "RevokeLease", lease: 1 }, { _tag: "GrantLease", ttlMs: 70 })
      assert.deepStrictEqual(seen, [[1, 50], [3, 60], [1, undefined], [5, 70]])
      assert.deepStrictEqual(Array.from(server.local.leases.all(), ([lease, { revision }]) => [lease, revision]), [
        [3, 2],
        [5, 5]
      ])

      const positions: Array<readonly [boolean, number, number]> = []
      const { changes } = server.local
      changes.onChanged((isRestored) => positions.push([isRestored, changes.firstPosition, changes.endPosition]))
      yield* server.machine.restore(yield* make().machine.snapshot)
      assert.deepStrictEqual(positions, [[true, 1, 1]])
      assert.deepStrictEqual(seen.at(-1), [])
      assert.strictEqual(server.local.leases.size, 0)
    }))
})
