/** The methods for leases, as a gRPC client sees them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { codes } from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { type EtcdServer, Refused, start } from "../etcdServer.ts"

const bytes = (text: string) => new TextEncoder().encode(text)

const callsOf = ({ call, open }: EtcdServer) => ({
  grant: call("Lease/LeaseGrant", Messages.LeaseGrantRequest, Messages.LeaseGrantResponse),
  revoke: call("Lease/LeaseRevoke", Messages.LeaseRevokeRequest, Messages.LeaseRevokeResponse),
  timeToLive: call("Lease/LeaseTimeToLive", Messages.LeaseTimeToLiveRequest, Messages.LeaseTimeToLiveResponse),
  leases: call("Lease/LeaseLeases", Messages.LeaseLeasesRequest, Messages.LeaseLeasesResponse),
  keepAlive: open("Lease/LeaseKeepAlive", Messages.LeaseKeepAliveRequest, Messages.LeaseKeepAliveResponse),
  put: call("KV/Put", Messages.PutRequest, Messages.PutResponse),
  range: call("KV/Range", Messages.RangeRequest, Messages.RangeResponse)
})

const refused = (code: number, details: string) => new Refused({ code, details: `etcdserver: ${details}` })

describe("leases of etcd clients", () => {
  it.live("delete their keys when they are revoked", () =>
    Effect.gen(function*() {
      const { grant, put, range, revoke, timeToLive } = callsOf(yield* start())
      const { ID } = yield* grant({ TTL: 100n })
      yield* put({ key: bytes("a"), value: bytes("1"), lease: ID })
      yield* put({ key: bytes("b"), value: bytes("2"), lease: ID })

      const found = yield* timeToLive({ ID, keys: true })
      assert.strictEqual(found.grantedTTL, 100n)
      assert.isTrue(found.TTL > 90n && found.TTL <= 100n, `${found.TTL} seconds are left`)
      assert.deepStrictEqual(found.keys, [bytes("a"), bytes("b")])
      assert.deepStrictEqual((yield* timeToLive({ ID })).keys, [])

      const before = found.header?.revision ?? 0n
      const { header } = yield* revoke({ ID })
      assert.isTrue((header?.revision ?? 0n) > before, "the revocation has a revision of its own")
      assert.strictEqual((yield* range({ key: bytes("a"), rangeEnd: bytes("z") })).count, 0n)
      assert.deepStrictEqual(yield* Effect.flip(revoke({ ID })), refused(codes.notFound, "requested lease not found"))
      const ended = yield* timeToLive({ ID, keys: true })
      assert.deepStrictEqual([ended.ID, ended.TTL, ended.grantedTTL], [ID, -1n, 0n])
    }))

  it.live("have the ids and times to live that etcd allows", () =>
    Effect.gen(function*() {
      const { grant, leases } = callsOf(yield* start())
      const chosen = yield* grant({ ID: 7n, TTL: 10n })
      assert.deepStrictEqual([chosen.ID, chosen.TTL], [7n, 10n])
      assert.deepStrictEqual(
        yield* Effect.flip(grant({ ID: 7n, TTL: 10n })),
        refused(codes.failedPrecondition, "lease already exists")
      )
      const shortest = yield* grant({ TTL: -1n })
      assert.strictEqual(shortest.TTL, 2n)
      const longest = yield* grant({ TTL: 9_000_000_000n })
      assert.strictEqual(longest.TTL, 9_000_000_000n)
      assert.deepStrictEqual(
        yield* Effect.flip(grant({ TTL: 9_000_000_001n })),
        refused(codes.outOfRange, "too large lease TTL")
      )
      for (const ID of [2n ** 53n, -1n]) {
        const { code, details } = yield* Effect.flip(grant({ ID, TTL: 10n }))
        assert.strictEqual(code, codes.invalidArgument)
        assert.include(details, "the lease ID must be from 1 to 9007199254740991")
      }
      const ids = (yield* leases({})).leases.map(({ ID }) => ID)
      assert.includeMembers(ids, [7n, longest.ID])
    }))

  it.live("are renewed in one stream, which answers 0 for those that have ended", () =>
    Effect.gen(function*() {
      const { grant, keepAlive, revoke } = callsOf(yield* start())
      const first = yield* grant({ TTL: 100n })
      const second = yield* grant({ TTL: 200n })
      const ended = yield* grant({ TTL: 100n })
      yield* revoke({ ID: ended.ID })

      const { send, take } = yield* keepAlive
      const asked = [first.ID, ended.ID, second.ID, 2n ** 60n, first.ID]
      for (const ID of asked) send({ ID })
      const answers = yield* Effect.replicateEffect(take, asked.length)
      assert.deepStrictEqual(answers.map(({ ID, TTL }) => [ID, TTL]), [
        [first.ID, 100n],
        [ended.ID, 0n],
        [second.ID, 200n],
        [2n ** 60n, 0n],
        [first.ID, 100n]
      ])
    }))
})
