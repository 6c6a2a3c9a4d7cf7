/**
 * Watches, as a gRPC client sees them.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import type { Given, TypeOf } from "../../../../src/server/etcd/Protobuf.ts"
import { directory } from "../../../cli/titan.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { type EtcdServer, start } from "../etcdServer.ts"

const bytes = (text: string) => new TextEncoder().encode(text)
const text = (value: Uint8Array | undefined) => new TextDecoder().decode(value)

const all = { key: bytes("\0"), rangeEnd: bytes("\0") }

/** Calls for one server, with a stream for watches. */
const open = Effect.fnUntraced(function*(server: EtcdServer) {
  const putCall = server.call("KV/Put", Messages.PutRequest, Messages.PutResponse)
  const deleteCall = server.call("KV/DeleteRange", Messages.DeleteRangeRequest, Messages.DeleteRangeResponse)
  const revisionOf = ({ header }: { readonly header: { readonly revision: bigint } | undefined }) =>
    header?.revision ?? 0n
  const { send, take } = yield* server.open("Watch/Watch", Messages.WatchRequest, Messages.WatchResponse)
  const request = (requestUnion: Given<TypeOf<typeof Messages.WatchRequest>["requestUnion"]>) => send({ requestUnion })
  return {
    compact: server.call("KV/Compact", Messages.CompactionRequest, Messages.CompactionResponse),
    put: (key: string, value: string) => Effect.map(putCall({ key: bytes(key), value: bytes(value) }), revisionOf),
    del: (key: string) => Effect.map(deleteCall({ key: bytes(key) }), revisionOf),
    delAll: deleteCall(all),
    create: (value: Given<Messages.WatchCreateRequest>) => request({ case: "createRequest", value }),
    cancel: (watchId: bigint) => request({ case: "cancelRequest", value: { watchId } }),
    askProgress: () => request({ case: "progressRequest", value: {} }),
    take
  }
})

type Response = TypeOf<typeof Messages.WatchResponse>

const eventsOf = ({ events }: Response) =>
  events.map(({ kv, prevKv, type }) =>
    [type === 0 ? "put" : "delete", text(kv?.key), text(kv?.value), kv?.modRevision, text(prevKv?.value)].join(" ")
      .trim()
  )

describe("watches of etcd clients", () => {
  it.live("deliver changes in order, from the past on and with the previous values", () =>
    Effect.gen(function*() {
      const { create, del, put, take } = yield* open(yield* start())
      const first = yield* put("a", "1")
      create({ key: bytes("a"), startRevision: first, prevKv: true })
      const created = yield* take
      assert.deepStrictEqual([created.watchId, created.created, created.canceled], [0n, true, false])
      assert.strictEqual(created.header?.revision, first)
      assert.deepStrictEqual(eventsOf(yield* take), [`put a 1 ${first}`])
      const second = yield* put("a", "2")
      yield* put("b", "1")
      const changed = yield* take
      assert.deepStrictEqual(eventsOf(changed), [`put a 2 ${second} 1`])
      assert.strictEqual(changed.header?.revision, second)
      const third = yield* del("a")
      assert.deepStrictEqual(eventsOf(yield* take), [`delete a  ${third} 2`])
    }))

  it.live("go on after the revision of an empty store", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const { create, put, take } = yield* open(server)
      const range = server.call("KV/Range", Messages.RangeRequest, Messages.RangeResponse)
      const { header } = yield* range(all)
      const first = yield* put("a", "1")
      create({ ...all, startRevision: (header?.revision ?? 0n) + 1n })
      assert.isTrue((yield* take).created)
      assert.deepStrictEqual(eventsOf(yield* take), [`put a 1 ${first}`])
    }))

  it.live("belong to one stream, with ids of the client or of the server", () =>
    Effect.gen(function*() {
      const { cancel, create, put, take } = yield* open(yield* start())
      const a = { key: bytes("a") }
      const b = { key: bytes("b") }
      for (const request of [a, { ...b, watchId: 7n }, { ...b, watchId: 7n }, { ...b, rangeEnd: bytes("a") }, b]) {
        create(request)
      }
      const created = yield* Effect.replicateEffect(take, 5)
      assert.deepStrictEqual(created.map(({ cancelReason, created, watchId }) => [watchId, created, cancelReason]), [
        [0n, true, ""],
        [7n, true, ""],
        [-1n, true, "mvcc: duplicate watch ID provided on the WatchStream"],
        [-1n, true, "mvcc: watcher range is empty"],
        [1n, true, ""]
      ])
      cancel(1n)
      const canceled = yield* take
      assert.deepStrictEqual([canceled.watchId, canceled.canceled, canceled.created], [1n, true, false])
      // A cancellation of an unknown watch has no answer.
      cancel(1n)
      yield* put("b", "1")
      assert.strictEqual((yield* take).watchId, 7n)
      yield* put("a", "1")
      assert.strictEqual((yield* take).watchId, 0n)
    }))

  it.live("leave out what the filters name", () =>
    Effect.gen(function*() {
      const { create, del, put, take } = yield* open(yield* start())
      for (const filters of [[0], [1], [0, 1]]) create({ ...all, filters })
      yield* Effect.replicateEffect(take, 3)
      const first = yield* put("a", "1")
      const puts = yield* take
      assert.deepStrictEqual([puts.watchId, eventsOf(puts)], [1n, [`put a 1 ${first}`]])
      const second = yield* del("a")
      const deletes = yield* take
      assert.deepStrictEqual([deletes.watchId, eventsOf(deletes)], [0n, [`delete a  ${second}`]])
    }))

  it.live("end if the changes after their revision are compacted", () =>
    Effect.gen(function*() {
      const { compact, create, put, take } = yield* open(yield* start())
      const first = yield* put("a", "1")
      const second = yield* put("a", "2")
      const third = yield* put("a", "3")
      yield* compact({ revision: second })
      create({ ...all, startRevision: first })
      assert.isTrue((yield* take).created)
      const ended = yield* take
      assert.deepStrictEqual([ended.watchId, ended.canceled, ended.compactRevision], [0n, true, second])
      create({ ...all, startRevision: ended.compactRevision })
      assert.isTrue((yield* take).created)
      // The values of the compacted revision itself are left.
      assert.deepStrictEqual(eventsOf(yield* take), [`put a 2 ${second}`])
      assert.deepStrictEqual(eventsOf(yield* take), [`put a 3 ${third}`])
    }))

  it.live(
    "get the deletions of the compacted revision, also from a snapshot after a restart",
    () =>
      Effect.gen(function*() {
        const port = yield* freePorts(2)
        const options = {
          directory: yield* directory,
          peers: { n1: `http://127.0.0.1:${port}` },
          etcdListen: `127.0.0.1:${port + 1}`
        }
        const check = Effect.fnUntraced(function*(server: EtcdServer, startRevision: bigint) {
          const { create, take } = yield* open(server)
          for (const [keys, deleted] of [[all, ["a", "b"]], [{ key: bytes("b") }, ["b"]]] as const) {
            create({ ...keys, startRevision })
            assert.isTrue((yield* take).created)
            assert.deepStrictEqual(eventsOf(yield* take), deleted.map((key) => `delete ${key}  ${startRevision}`))
          }
        })
        const revision = yield* Effect.scoped(Effect.gen(function*() {
          const server = yield* start(options)
          const { compact, delAll, put } = yield* open(server)
          for (const key of ["a", "b"]) yield* put(key, "1")
          const revision = (yield* delAll).header?.revision ?? 0n
          yield* compact({ revision })
          yield* check(server, revision)
          yield* server.node.takeSnapshot
          return revision
        }))
        yield* check(yield* start(options), revision)
      }),
    { tags: ["slow"] }
  )

  it.live(
    "end, and name the next revision, if the compacted one has deleted too many keys to keep",
    () =>
      Effect.gen(function*() {
        const { compact, create, delAll, put, take } = yield* open(yield* start())
        yield* Effect.forEach(Array.from({ length: 1100 }), (_, i) => put(String(i).padEnd(4000, "k"), ""), {
          concurrency: 200
        })
        const revision = (yield* delAll).header?.revision ?? 0n
        yield* compact({ revision })
        create({ ...all, startRevision: revision })
        assert.isTrue((yield* take).created)
        const { canceled, compactRevision } = yield* take
        assert.deepStrictEqual([canceled, compactRevision], [true, revision + 1n])
      }),
    { tags: ["slow"] }
  )

  it.live("can begin in the future", () =>
    Effect.gen(function*() {
      const { create, put, take } = yield* open(yield* start())
      const first = yield* put("a", "1")
      const startRevision = first + 5n
      create({ ...all, startRevision })
      assert.strictEqual((yield* take).header?.revision, first)
      const later = yield* Effect.repeat(put("a", "2"), { until: (revision) => revision >= startRevision })
      assert.deepStrictEqual(eventsOf(yield* take), [`put a 2 ${later}`])
      create({ ...all, startRevision: 2n ** 63n - 1n })
      assert.deepStrictEqual([(yield* take).created, (yield* take).canceled], [true, true])
      yield* put("a", "3")
      assert.strictEqual((yield* take).watchId, 0n)
    }))

  it.live("deliver a revision as a whole, or in fragments if the client wants them", () =>
    Effect.gen(function*() {
      const { create, delAll, put, take } = yield* open(yield* start())
      for (const key of ["x", "y", "z"]) yield* put(key, "v".repeat(600_000))
      create({ ...all, prevKv: true })
      create({ ...all, prevKv: true, fragment: true })
      yield* Effect.replicateEffect(take, 2)
      yield* delAll
      const responses = yield* Effect.replicateEffect(take, 4)
      const shown = (id: bigint) =>
        responses.filter(({ watchId }) => watchId === id).map(({ events, fragment }) => [events.length, fragment])
      assert.deepStrictEqual(shown(0n), [[3, false]])
      assert.deepStrictEqual(shown(1n), [[1, true], [1, true], [1, false]])
    }))

  it.live("tell the revision that all of them have reached", () =>
    Effect.gen(function*() {
      const { askProgress, create, put, take } = yield* open(yield* start())
      create({ key: bytes("a") })
      create({ key: bytes("b"), progressNotify: true })
      yield* Effect.replicateEffect(take, 2)
      const changed = yield* put("a", "1")
      assert.deepStrictEqual(eventsOf(yield* take), [`put a 1 ${changed}`])
      const latest = yield* put("other", "1")
      askProgress()
      const { events, header, watchId } = yield* take
      assert.deepStrictEqual([watchId, header?.revision, events], [-1n, latest, []])
      // The store has not changed since then.
      askProgress()
      assert.strictEqual((yield* take).header?.revision, latest)
    }))
})

describe("a request for progress, on which Kubernetes relies from etcd 3.4.31 on,", () => {
  it.live("is answered after the past events of a new watch, also if it has none", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const { put } = yield* open(server)
      const revisions = yield* Effect.replicateEffect(put("a", "v".repeat(400_000)), 8)
      for (const [key, expected] of [["a", revisions], ["b", []]] as const) {
        const { askProgress, create, take } = yield* open(server)
        create({ key: bytes(key), startRevision: revisions[0] ?? 0n })
        askProgress()
        const seen: Array<bigint | undefined> = []
        const kept = Effect.tap(
          take,
          ({ events }) => Effect.sync(() => seen.push(...events.map(({ kv }) => kv?.modRevision)))
        )
        const { header } = yield* Effect.repeat(kept, {
          until: ({ watchId }) => watchId === -1n
        })
        assert.deepStrictEqual([seen, header?.revision], [expected, revisions.at(-1)])
      }
    }))

  it.live("reaches the revision of a range, also after requests that change no key", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const { askProgress, compact, create, del, put, take } = yield* open(server)
      const range = server.call("KV/Range", Messages.RangeRequest, Messages.RangeResponse)
      const grant = server.call("Lease/LeaseGrant", Messages.LeaseGrantRequest, Messages.LeaseGrantResponse)
      const revision = Effect.map(range({ key: bytes("a") }), ({ header }) => header?.revision ?? 0n)
      create({ key: bytes("a"), startRevision: (yield* revision) + 1n })
      yield* take
      const compacted = Effect.flatMap(revision, (revision) => compact({ revision }))
      for (const request of [Effect.void, put("b", "1"), grant({ TTL: 60n }), del("c"), compacted]) {
        yield* request
        askProgress()
        assert.strictEqual((yield* take).header?.revision, yield* revision)
      }
    }))

  it.live("gets no answer that would move a watch back before its start", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const ahead = yield* open(server)
      const other = yield* open(server)
      const startRevision = (yield* ahead.put("a", "1")) + 5n
      ahead.create({ key: bytes("a"), startRevision })
      yield* ahead.take
      for (const { askProgress } of [ahead, other]) askProgress()
      yield* other.take
      const later = yield* Effect.repeat(ahead.put("a", "2"), { until: (revision) => revision >= startRevision })
      const next = yield* Effect.repeat(ahead.take, {
        while: ({ header, watchId }) => watchId === -1n && (header?.revision ?? 0n) >= startRevision - 1n
      })
      assert.deepStrictEqual(eventsOf(next), [`put a 2 ${later}`])
    }))
})
