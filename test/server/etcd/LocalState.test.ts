/** The answers of a server that does not lead. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { join } from "node:path"
import { codes } from "../../../src/server/etcd/Errors.ts"
import * as LocalState from "../../../src/server/etcd/LocalState.ts"
import * as Messages from "../../../src/server/etcd/Messages.ts"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import { directory } from "../../cli/titan.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { Refused, settings, start } from "./etcdServer.ts"
import * as FakeHere from "./fakeHere.ts"

const writes = 50

it.live("a client finds its own writes at the same server, and watches only later ones", () =>
  Effect.gen(function*() {
    const first = yield* freePorts(6)
    const ids = ["n1", "n2", "n3"]
    const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${first + i}`]))
    const servers = yield* Effect.forEach(
      ids,
      (id, i) => start({ id, peers, settings, etcdListen: `127.0.0.1:${first + 3 + i}` })
    )
    for (const { call, open } of servers) {
      const put = call("KV/Put", Messages.PutRequest, Messages.PutResponse)
      const range = call("KV/Range", Messages.RangeRequest, Messages.RangeResponse)
      const { send, take } = yield* open("Watch/Watch", Messages.WatchRequest, Messages.WatchResponse)
      const key = new TextEncoder().encode("key")
      for (let i = 0; i < writes; i++) {
        const revision = (yield* put({ key })).header?.revision ?? 0n
        // Software transactions of etcd's clients name the revision.
        const found = yield* range({ key, serializable: true, revision: i % 2 === 0 ? 0n : revision })
        assert.strictEqual(found.kvs[0]?.modRevision, revision)

        const next = (yield* put({ key })).header?.revision ?? 0n
        send({ requestUnion: { case: "createRequest", value: { key } } })
        const created = yield* take
        assert.deepStrictEqual([created.created, created.header?.revision], [true, next])
        send({ requestUnion: { case: "cancelRequest", value: { watchId: created.watchId } } })
        assert.isTrue((yield* take).canceled)
      }
      const future = yield* Effect.flip(range({ key, serializable: true, revision: 2n ** 52n }))
      assert.include(future.details, "future revision")
    }
  }), { tags: "long/etcd" })

it.live(
  "a server that has restarted without a leader serves its status, but not its old state",
  () =>
    Effect.gen(function*() {
      const first = yield* freePorts(4)
      const root = yield* directory
      const ids = ["n1", "n2"]
      const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${first + i}`]))
      const serve = (id: string) =>
        start({ id, peers, etcdListen: `127.0.0.1:${first + 2 + ids.indexOf(id)}`, directory: join(root, id) })
      const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), serializable: true }
      yield* Effect.scoped(Effect.gen(function*() {
        const [{ call }] = yield* Effect.all([serve("n1"), serve("n2")])
        yield* call("KV/Put", Messages.PutRequest, Messages.PutResponse)({ key: all.key })
      }))
      const { call, open } = yield* serve("n1")
      const range = call("KV/Range", Messages.RangeRequest, Messages.RangeResponse)
      const noLeader = new Refused({ code: codes.unavailable, details: "etcdserver: no leader" })
      assert.deepStrictEqual(yield* Effect.flip(range(all)), noLeader)
      const hash = call("Maintenance/HashKV", Messages.HashKVRequest, Messages.HashKVResponse)
      assert.deepStrictEqual(yield* Effect.flip(hash({})), noLeader)
      const { send, take } = yield* open("Watch/Watch", Messages.WatchRequest, Messages.WatchResponse)
      send({ requestUnion: { case: "createRequest", value: all } })
      const ended = yield* Effect.flip(take)
      // After the other error, Go's client would not open the watch again.
      assert.deepStrictEqual([ended.code, ended.details === noLeader.details], [codes.unavailable, false])
      const status = yield* call("Maintenance/Status", Messages.StatusRequest, Messages.StatusResponse)({})
      assert.deepStrictEqual([status.leader, status.errors], [0n, [noLeader.details]])
      const list = call("Cluster/MemberList", Messages.MemberListRequest, Messages.MemberListResponse)
      assert.strictEqual((yield* list({})).members.length, 2)
      yield* serve("n2")
      assert.strictEqual((yield* range(all)).kvs.length, 1)
    }),
  { tags: "long/etcd" }
)

it.effect("a new cluster with a leader has a header for its members before its store is ready", () =>
  Effect.gen(function*() {
    const readStale = () => Effect.succeed({ answer: Reply.unreadable, appliedIndex: 1, leaderContactAgeMs: 0 })
    const here = FakeHere.make({ service: { ...FakeNode.make().service, readStale } })
    const asked = yield* Effect.forkChild(Effect.all([LocalState.header(here), Effect.flip(here.described)]))
    yield* TestClock.adjust("3 seconds")
    const [header, { code, message }] = yield* Fiber.join(asked)
    assert.deepStrictEqual([header, code], [here.header(0), codes.unavailable])
    assert.include(message, "which ones to start or to upgrade")
  }))
