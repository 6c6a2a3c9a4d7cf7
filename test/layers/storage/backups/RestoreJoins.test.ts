/**
 * A restore or a recovery leaves a snapshot in which one server is the only voter. If that server
 * later returns with an empty directory, it must not take this snapshot for the present.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import * as TransportMemory from "../../../../src/layers/peer/TransportMemory.ts"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import * as LostQuorum from "../../../../src/layers/storage/backups/LostQuorum.ts"
import * as Restore from "../../../../src/layers/storage/backups/Restore.ts"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import * as Connection from "../../../../src/services/client/Connection.ts"
import { IsPlanned } from "../../../../src/services/node/snapshots/FinalSnapshot.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import * as Backups from "../../backups.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const ids = ["n1", "n2", "n3"]
const segmentBytes = 1 << 14
const patiently = { schedule: Schedule.spaced(10), times: 3000 }

/** Restores n1 as one of `voters`, and returns the id of the cluster. */
const restore = Effect.fnUntraced(function*(root: string, voters: ReadonlyArray<string>) {
  const file = join(root, "titan.snapshot")
  writeFileSync(file, yield* Backups.bytesOf(Backups.some))
  const urls = new Map(voters.map((id) => [id, `http://${id}`]))
  const options = {
    directory: join(root, "n1"),
    nodeId: "n1",
    urls,
    skippedIndices: 1e9,
    restoredAtMs: 0,
    segmentBytes
  }
  return (yield* Restore.restore(yield* BackupFile.open(file), options)).identity.clusterId
}, Effect.scoped)

const recover = Effect.fnUntraced(function*(root: string) {
  yield* restore(root, ids)
  const found = yield* LostQuorum.examine(join(root, "n1"))
  if (found._tag !== "Member") return assert.fail(found._tag)
  return (yield* LostQuorum.recover(found, { segmentBytes })).identity.clusterId
}, Effect.scoped)

/** Runs servers on the directories in `root`. One with an empty directory waits to be added. */
const serversIn = Effect.fnUntraced(function*(root: string, clusterId: string, network: TransportMemory.Network) {
  const parent = yield* Effect.scope
  const up = new Map<string, { readonly node: RaftNode.RaftNode["Service"]; readonly scope: Scope.Closeable }>()
  const start = Effect.fnUntraced(function*(id: string) {
    const scope = yield* Scope.fork(parent)
    const layer = RaftNode.layer({ configuration: Configuration.unknown }).pipe(Layer.provide([
      StorageFile.layer({ directory: join(root, id), clusterId, nodeId: id, segmentBytes }),
      TransportMemory.layer({ network, id }),
      Layer.succeed(IsPlanned, false),
      Layer.fresh(Store.layer)
    ]))
    up.set(id, { node: Context.get(yield* Layer.buildWithScope(layer, scope), RaftNode.RaftNode), scope })
  })
  const node = (id: string) => up.get(id)?.node ?? assert.fail(`${id} is down`)
  const stop = (id: string) => {
    const { scope } = up.get(id) ?? assert.fail(`${id} is down`)
    up.delete(id)
    return Scope.close(scope, Exit.void)
  }
  const client = yield* RaftClient.make({ endpoints: ids, deadlineMs: 30_000 }, (id) =>
    Effect.suspend(() =>
      up.has(id)
        ? Effect.succeed(Connection.ofNode(node(id), (leader) => leader))
        : Effect.fail(new RaftClient.Unreachable({ reason: "it is down" }))
    ))
  const change = (one: Configuration.Change) => Effect.retry(client.reconfigure([one]), patiently)
  const add = (id: string) => change({ _tag: "Add", id, address: `http://${id}`, becomes: "Voter" })
  const until = (id: string, isSo: (status: RaftNode.Status) => boolean) =>
    Effect.retry(Effect.filterOrFail(node(id).status, isSo), patiently)
  const untilVoter = (id: string) =>
    until(id, ({ configuration: { voters } }) => voters.length > 1 && voters.includes(id))
  return { add, change, node, start, stop, store: Protocol.wire.on(client), until, untilVoter }
})

const put = (value: string): Protocol.Command => ({ _tag: "Put", key: "balance", value: Buffer.from(value) })

const textOf = (found: Protocol.Answer): string | undefined =>
  found._tag === "Found" ? new TextDecoder().decode(found.value) : undefined

const returnsEmpty = Effect.fnUntraced(function*(root: string, clusterId: string, isRestarted: boolean) {
  let isArmed = false
  const network = TransportMemory.makeNetwork({
    seed: 1,
    // The last chunk of the snapshot still arrives, but none of the entries after it do.
    tap: ({ fate, message, to }) => {
      if (!isArmed || to !== "n1" || fate !== "Delivered" || message._tag !== "InstallSnapshot") return
      if (message.offset + message.bytes.length === message.snapshot.sizeBytes) network.isolate(to)
    }
  })
  const { add, change, node, start, stop, store, until, untilVoter } = yield* serversIn(root, clusterId, network)
  yield* start("n1")
  yield* store.propose(put("old"))
  for (const id of ["n2", "n3"]) yield* Effect.all([start(id), add(id)]).pipe(Effect.andThen(() => untilVoter(id)))
  yield* stop("n1")
  rmSync(join(root, "n1"), { recursive: true })
  yield* change({ _tag: "Remove", id: "n1" })
  yield* store.propose(put("new"))

  isArmed = true
  yield* start("n1")
  yield* add("n1")
  yield* until("n1", ({ lastApplied }) => lastApplied > 0)
  if (isRestarted) yield* Effect.andThen(stop("n1"), start("n1"))
  // Its election timeout has passed, unless it has just started.
  const { configuration, role } = yield* until("n1", ({ leaderId }) => leaderId === undefined || leaderId === "n1")
  assert.deepStrictEqual([configuration.voters, configuration.learners], [["n2", "n3"], ["n1"]])
  assert.notStrictEqual(role, "Leader")
  const alone = Protocol.wire.on(node("n1"))
  assert.strictEqual((yield* Effect.flip(alone.propose(put("lost"))))._tag, "NotLeader")

  isArmed = false
  network.heal()
  yield* untilVoter("n1")
  // The remaining two are a majority only with n1.
  yield* until("n3", ({ configuration: { voters } }) => voters.length === 3)
  yield* stop("n2")
  assert.strictEqual(textOf(yield* store.read({ _tag: "Get", key: "balance" })), "new")
  assert.strictEqual(textOf(yield* store.read({ _tag: "Get", key: "a" })), "value of a")
}, Effect.scoped)

const beginnings = { "a restore": (root: string) => restore(root, ["n1"]), "a recovery": recover }

for (const [name, begin] of Object.entries(beginnings)) {
  describe(`the only voter after ${name}, which is removed and returns empty,`, () => {
    for (const fault of ["stalled", "restarted"]) {
      it.live(`does not lead if it is ${fault} during its catch-up, and votes again afterwards`, () =>
        Effect.gen(function*() {
          const root = yield* temporaryDirectory
          yield* returnsEmpty(root, yield* begin(root), fault === "restarted")
        }).pipe(quietly))
    }
  })
}
