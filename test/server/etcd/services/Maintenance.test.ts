/**
 * Status, alarms, hashes and backups, as a gRPC client sees them.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { Buffer } from "node:buffer"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import { memberId } from "../../../../src/server/etcd/Call.ts"
import { codes } from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { directory } from "../../../cli/titan.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { type EtcdServer, Refused, settings, start } from "../etcdServer.ts"

const callsOf = ({ call, open }: EtcdServer) => ({
  status: call("Maintenance/Status", Messages.StatusRequest, Messages.StatusResponse),
  alarm: call("Maintenance/Alarm", Messages.AlarmRequest, Messages.AlarmResponse),
  defragment: call("Maintenance/Defragment", Messages.DefragmentRequest, Messages.DefragmentResponse),
  hash: call("Maintenance/Hash", Messages.HashRequest, Messages.HashResponse),
  hashKv: call("Maintenance/HashKV", Messages.HashKVRequest, Messages.HashKVResponse),
  moveLeader: call("Maintenance/MoveLeader", Messages.MoveLeaderRequest, Messages.MoveLeaderResponse),
  snapshot: open("Maintenance/Snapshot", Messages.SnapshotRequest, Messages.SnapshotResponse),
  put: call("KV/Put", Messages.PutRequest, Messages.PutResponse),
  compact: call("KV/Compact", Messages.CompactionRequest, Messages.CompactionResponse)
})

const bytes = (text: string) => new TextEncoder().encode(text)
const refused = (code: number, details: string) => new Refused({ code, details: `etcdserver: ${details}` })
const get = 0
const deactivate = 2
const noSpace = 1

describe("the maintenance of etcd clients", () => {
  it.live("reports the status, and raises an alarm while the store is full", () =>
    Effect.gen(function*() {
      const { alarm, defragment, put, status } = callsOf(yield* start({ storeBytesMax: 1 << 20 }))
      const ID = memberId("n1")
      yield* put({ key: bytes("a"), value: new Uint8Array(600 << 10) })
      const found = yield* status({})
      assert.deepStrictEqual([found.version, found.leader, found.errors], ["3.4.34", ID, []])
      assert.isTrue(found.dbSize > 600 << 10 && found.raftAppliedIndex > 0n && found.raftTerm > 0n)
      assert.deepStrictEqual((yield* alarm({ action: get })).alarms, [])
      assert.deepStrictEqual((yield* alarm({ action: deactivate, alarm: noSpace, memberID: ID })).alarms, [])

      const full = yield* Effect.flip(put({ key: bytes("b"), value: new Uint8Array(600 << 10) }))
      assert.deepStrictEqual(full, refused(codes.resourceExhausted, "mvcc: database space exceeded"))
      const { alarms } = yield* alarm({ action: get })
      assert.deepStrictEqual(alarms.map((one) => [one.memberID, one.alarm]), [[ID, noSpace]])
      assert.deepStrictEqual((yield* status({})).errors, [`memberID:${ID} alarm:NOSPACE `])
      assert.include(
        (yield* Effect.flip(alarm({ action: deactivate, alarm: noSpace, memberID: ID }))).details,
        "delete keys"
      )
      yield* defragment({})
    }))

  it.live("hashes the state at a revision, however many pages it has", () =>
    Effect.gen(function*() {
      const { compact, hash, hashKv, put } = callsOf(yield* start())
      const revisionOf = ({ header }: { readonly header: { readonly revision: bigint } | undefined }) =>
        header?.revision ?? 0n
      const empty = yield* hashKv({})
      assert.notStrictEqual(empty.hash, 0)
      yield* Effect.forEach(Array.from({ length: 1100 }, (_, i) => i), (i) => put({ key: bytes(`k${i}`) }), {
        concurrency: 100
      })
      const first = revisionOf(yield* put({ key: bytes("a"), value: bytes("1") }))
      const before = yield* hashKv({})
      assert.strictEqual((yield* hash({})).hash, before.hash)
      const last = revisionOf(yield* put({ key: bytes("k1099"), value: bytes("2") }))
      assert.notStrictEqual((yield* hashKv({})).hash, before.hash)
      assert.strictEqual((yield* hashKv({ revision: first })).hash, before.hash)
      assert.strictEqual((yield* hashKv({ revision: revisionOf(empty) })).hash, empty.hash)
      assert.deepStrictEqual(
        yield* Effect.flip(hashKv({ revision: last + 1000n })),
        refused(codes.outOfRange, "mvcc: required revision is a future revision")
      )
      yield* compact({ revision: last })
      assert.strictEqual((yield* hashKv({})).compactRevision, last)
      assert.deepStrictEqual(
        yield* Effect.flip(hashKv({ revision: first })),
        refused(codes.outOfRange, "mvcc: required revision has been compacted")
      )
    }), { tags: "slow" })

  it.live("sends a backup that Titan restores", () =>
    Effect.gen(function*() {
      const { put, snapshot } = callsOf(yield* start())
      yield* put({ key: bytes("a"), value: bytes("the value") })
      const { send, stream, take } = yield* snapshot
      send({})
      stream.end()
      const blobs: Array<Uint8Array> = []
      const ended = yield* Effect.flip(Effect.forever(Effect.map(take, ({ blob }) => blobs.push(blob))))
      assert.strictEqual(ended.code, 0)
      const file = Buffer.concat(blobs)
      // etcdctl refuses a file of another length.
      assert.strictEqual(file.length % 512, 32)
      const path = join(yield* directory, "etcd.db")
      writeFileSync(path, file)
      const backup = yield* BackupFile.open(path)
      assert.strictEqual(backup.head.takenBy, "n1")
      assert.isTrue(file.includes("the value"))
    }))

  it.live("moves the leader, and servers with the same state have the same hash", () =>
    Effect.gen(function*() {
      const first = yield* freePorts(4)
      const peers = { n1: `http://127.0.0.1:${first}`, n2: `http://127.0.0.1:${first + 1}` }
      const serve = (id: string, port: number) =>
        Effect.map(start({ id, peers, settings, etcdListen: `127.0.0.1:${port}` }), callsOf)
      const one = yield* serve("n1", first + 2)
      const two = yield* serve("n2", first + 3)
      const n1 = memberId("n1")
      const n2 = memberId("n2")
      yield* one.put({ key: bytes("a") })
      assert.strictEqual((yield* one.hashKv({})).hash, (yield* two.hashKv({})).hash)
      const { leader } = yield* one.status({})
      const [leading, following, target] = leader === n1 ? [one, two, n2] : [two, one, n1]
      assert.deepStrictEqual(
        yield* Effect.flip(following.moveLeader({ targetID: target })),
        refused(codes.failedPrecondition, "not leader")
      )
      assert.deepStrictEqual(
        yield* Effect.flip(leading.moveLeader({ targetID: 1n })),
        refused(codes.failedPrecondition, "bad leader transferee")
      )
      yield* leading.moveLeader({ targetID: target })
      yield* following.status({}).pipe(Effect.repeat({
        until: (answer) => answer.leader === target,
        schedule: Schedule.spaced("20 millis")
      }))
    }), { tags: "slow" })
})
