/**
 * Tests a follower that lacks one row of a 2 MB database.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import { join } from "node:path"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as Server from "../../../../src/server/Server.ts"
import type { OwnStorage } from "../../../../src/services/adapters/OwnLayers.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import { Storage, type StorageError } from "../../../../src/services/Storage.ts"
import { Transport } from "../../../../src/services/Transport.ts"
import { temporaryDirectory } from "../../../layers/storageDirectory.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import * as Transfers from "../../../processes/transfers.ts"
import { encrypted, observed, writing } from "../../adapters/decorators.ts"

const patiently = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.retry(effect, { schedule: Schedule.spaced(20), times: 1500 })

const decorated =
  (change: (storage: Storage["Service"]) => Storage["Service"]): OwnStorage<StorageError> => (_, standard) =>
    Layer.provide(Layer.effect(Storage, Effect.map(Storage, change)), standard)

/** Returns the share of its snapshot that the leader sends to a learner that is behind its log. */
const sentShare = Effect.fnUntraced(function*(storage: OwnStorage<StorageError>) {
  const port = yield* freePorts(2)
  const root = yield* temporaryDirectory
  const first = `http://127.0.0.1:${port}`
  const second = `http://127.0.0.1:${port + 1}`
  const optionsOf = (id: string) => ({
    id,
    storage,
    directory: join(root, id),
    databases: { shop: { statementMsMax: 60_000, recordsChanges: false } },
    settings: { logTailEntriesMax: 0 },
    client: { deadlineMs: 60_000 }
  })
  let sentBytes = 0
  const counting = Layer.effect(
    Transport,
    Effect.map(Transport, (transport) => ({
      ...observed(transport),
      send: (to, message) => {
        if (message._tag === "InstallSnapshot") sentBytes = message.snapshot.sizeBytes
        return transport.send(to, message)
      }
    }))
  )
  const leader = yield* Layer.build(
    Server.layer({ ...optionsOf("n1"), peers: { n1: first }, transport: (_, own) => Layer.provide(counting, own) })
  )
  const shop = Database.make(Context.get(leader, RaftClient), "shop")
  const learner = Server.layer({
    ...optionsOf("n2"),
    listen: `127.0.0.1:${port + 1}`,
    join: [first],
    learner: true
  })
  const sql = "select name, hex(substr(bytes, -8)) from files"
  const catchUp = Effect.gen(function*() {
    const snapshot = yield* Context.get(leader, RaftNode).takeSnapshot
    yield* Layer.build(learner)
    const rows = yield* patiently(Transfers.read({ url: second }, "shop", sql))
    assert.deepEqual(rows, yield* Transfers.read({ url: first }, "shop", sql))
    return sentBytes / snapshot.sizeBytes
  }).pipe(Effect.scoped)
  yield* shop.migrate("create table files (name, bytes); insert into files values ('large', randomblob(2000000))")
  assert.isAbove(yield* catchUp, 0.9)
  sentBytes = 0
  yield* shop.run("insert into files values ('small', randomblob(8))")
  return yield* catchUp
}, Effect.provideService(References.MinimumLogLevel, "None"))

describe("a follower behind the leader's log", () => {
  it.live("gets only the pages that it lacks, with spans around all members of the Layers", () =>
    Effect.map(sentShare(decorated(observed)), (share) => assert.isTrue(share > 0 && share < 0.1, `${share}`)))

  it.live.each(
    [
      ["encrypts it", encrypted],
      ["reads its pieces", writing((bytes) => bytes)]
    ] as const
  )(
    "gets the whole snapshot if a decorator %s",
    ([, decorator]) => Effect.map(sentShare(decorated(decorator)), (share) => assert.strictEqual(share, 1))
  )
})
