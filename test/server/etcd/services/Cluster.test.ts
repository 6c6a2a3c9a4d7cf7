/**
 * The methods for members, as a gRPC client sees them.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { memberId } from "../../../../src/server/etcd/Call.ts"
import { codes } from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import type { TypeOf } from "../../../../src/server/etcd/Protobuf.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { type EtcdServer, Refused, settings, start } from "../etcdServer.ts"
import { untilUpgraded } from "../teams.ts"

const callsOf = ({ call }: EtcdServer) => ({
  list: call("Cluster/MemberList", Messages.MemberListRequest, Messages.MemberListResponse),
  add: call("Cluster/MemberAdd", Messages.MemberAddRequest, Messages.MemberAddResponse),
  remove: call("Cluster/MemberRemove", Messages.MemberRemoveRequest, Messages.MemberRemoveResponse),
  update: call("Cluster/MemberUpdate", Messages.MemberUpdateRequest, Messages.MemberUpdateResponse),
  promote: call("Cluster/MemberPromote", Messages.MemberPromoteRequest, Messages.MemberPromoteResponse)
})

const plain = (all: ReadonlyArray<TypeOf<typeof Messages.Member>>) =>
  all.map(({ ID, clientURLs, isLearner, name, peerURLs }) => ({ ID, name, peerURLs, clientURLs, isLearner }))

const refused = (code: number, details: string) => new Refused({ code, details: `etcdserver: ${details}` })

describe("the members that etcd clients see", () => {
  it.live("have the URLs of all servers, and can be removed", () =>
    Effect.gen(function*() {
      const first = yield* freePorts(6)
      const ids = ["n1", "n2", "n3"]
      const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${first + i}`]))
      const serve = (id: string, port: number) => start({ id, peers, settings, etcdListen: `127.0.0.1:${port}` })
      const n1 = yield* serve("n1", first + 3)
      const started = [n1, yield* serve("n2", first + 4), yield* serve("n3", first + 5)]
      // A server refuses calls between the first election and the rise of the feature level.
      yield* Effect.forEach(started, untilUpgraded)
      const one = callsOf(n1)
      const servers = started.map(callsOf)
      const members = ids.map((id, i) => ({
        ID: memberId(id),
        name: id,
        peerURLs: [`http://127.0.0.1:${first + i}`],
        clientURLs: [`http://127.0.0.1:${first + 3 + i}`],
        isLearner: false
      }))
      for (const { list } of servers) {
        const listed = yield* list({}).pipe(Effect.repeat({
          until: (answer) => answer.members.every(({ clientURLs }) => clientURLs.length > 0),
          schedule: Schedule.spaced("50 millis")
        }))
        assert.deepStrictEqual(plain(listed.members), members)
      }
      assert.deepStrictEqual(plain((yield* one.remove({ ID: memberId("n3") })).members), members.slice(0, 2))
      assert.deepStrictEqual(
        yield* Effect.flip(one.remove({ ID: memberId("n3") })),
        refused(codes.notFound, "member not found")
      )
    }), { tags: "slow" })

  it.live("can't be added or moved by a client, which learns how Titan does it", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const url = `http://127.0.0.1:${port}`
      const { add, promote, update } = callsOf(yield* start({ peers: { n1: url } }))
      const ID = memberId("n1")
      assert.deepStrictEqual(
        yield* Effect.flip(add({ peerURLs: ["http://10.0.0.4:7100"] })),
        refused(
          codes.unimplemented,
          `a server joins a cluster of Titan by itself: start it with titan serve --id ID --peer ID=http://10.0.0.4:7100 --data-dir DIR --join ${url}, and the flags of the other servers for TLS, tokens and databases`
        )
      )
      assert.include(
        (yield* Effect.flip(add({ peerURLs: ["http://10.0.0.4:7100"], isLearner: true }))).details,
        `--join ${url} --learner`
      )
      assert.include(
        (yield* Effect.flip(update({ ID, peerURLs: ["http://10.0.0.4:7100"] }))).details,
        "--peer n1=http://10.0.0.4:7100"
      )
      assert.strictEqual((yield* update({ ID, peerURLs: [url] })).members.length, 1)
      const existing = refused(codes.failedPrecondition, "Peer URLs already exists")
      assert.deepStrictEqual(yield* Effect.flip(add({ peerURLs: [url] })), existing)
      const invalid = refused(codes.invalidArgument, "given member URLs are invalid")
      for (const peerURLs of [[], ["nonsense"], ["ftp://10.0.0.4"]]) {
        assert.deepStrictEqual(yield* Effect.flip(add({ peerURLs })), invalid)
      }
      const voter = refused(codes.failedPrecondition, "can only promote a learner member")
      assert.deepStrictEqual(yield* Effect.flip(promote({ ID })), voter)
    }))
})
