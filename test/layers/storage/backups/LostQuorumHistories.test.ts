/**
 * The recovered server had lost contact with the others before they were lost. So they have written
 * other entries than this server, at the same indices, and their clients hold these indices.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import type { StoreCommand } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Compare, Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { get, itemsOf, one, put, txn, write } from "../../kv/store/coordinated.ts"
import { clientOf, recover, type Server, start } from "../../soleServer.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const storeOf = (server: Server) => Effect.map(clientOf(() => server), (client) => Protocol.store.on(client))

const revisionIs = (key: string, to: "Revision" | "CreateRevision", revision: number): Compare => ({
  keys: one(key),
  is: "=",
  to: { _tag: to, revision }
})

/** Writes the same kinds of entries in each history, so that they get the same indices. */
const writeHistory = Effect.fnUntraced(function*(directory: string, text: string, machine?: Layer.Layer<StateMachine>) {
  const server = yield* start(directory, machine)
  const store = yield* storeOf(server)
  // Waits for the election.
  yield* store.read({ _tag: "Describe" })
  const session = yield* server.node.openSession
  const granted = yield* store.propose({ _tag: "GrantLease", ttlMs: 600_000 })
  const lease = granted._tag === "Granted" ? granted.lease : assert.fail(granted._tag)
  const done = yield* store.propose(write(put("account", text, { lease })))
  yield* server.stop
  return { session, lease, revision: done._tag === "Done" ? done.revision : assert.fail(done._tag) }
}, Effect.scoped)

/** The store of a program without timelines, such as Titan 0.1.0. */
const earlier = Layer.fresh(
  Layer.effect(
    StateMachine,
    Effect.map(StateMachine, (machine) => {
      const { timelines: _, ...without } = machine
      return machine.levels === undefined ? without : { ...without, levels: { ...machine.levels, supported: 1 } }
    })
  ).pipe(Layer.provide(Store.layer))
)

describe("a client of the lost servers", () => {
  for (const [title, machine] of [["", undefined], [", also if they ran an earlier version", earlier]] as const) {
    it.live(
      `finds no other client's data, lease or session at the indices that it holds${title}`,
      () =>
        Effect.gen(function*() {
          const root = yield* temporaryDirectory
          const directory = Path.join(root, "n1")
          const lost = Path.join(root, "lost")
          const common = yield* start(directory, machine)
          const { revision: certain } = yield* Effect.flatMap(
            storeOf(common),
            (store) =>
              Effect.map(
                store.propose(write(put("common", "1"))),
                (done) => done._tag === "Done" ? done : assert.fail(done._tag)
              )
          )
          yield* common.node.takeSnapshot
          yield* common.stop
          Fs.cpSync(directory, lost, { recursive: true })
          const held = yield* writeHistory(lost, "lost", machine)
          assert.deepStrictEqual(yield* writeHistory(directory, "kept", machine), held)
          const { movesTo } = yield* recover(directory)

          let kept = 0
          for (const restarts of [0, 1]) {
            const server = yield* start(directory)
            const store = yield* storeOf(server)
            const read = (operation: Operation) => store.read({ _tag: "Run", operation })
            const tagOf = (command: StoreCommand) => Effect.map(store.propose(command), ({ _tag }) => _tag)
            for (const to of ["Revision", "CreateRevision"] as const) {
              const stale = txn([revisionIs("account", to, held.revision)], [put("account", "wrong")])
              const done = yield* store.propose(write(stale))
              assert.deepInclude(done, { _tag: "Done", result: { _tag: "Ran", succeeded: false, results: [] } })
            }
            assert.strictEqual(yield* tagOf(write(put("k", "", { lease: held.lease }))), "LeaseNotFound")
            assert.strictEqual(yield* tagOf({ _tag: "RevokeLease", lease: held.lease }), "LeaseNotFound")
            assert.strictEqual((yield* read(get(one("account"), { revision: held.revision })))._tag, "Compacted")
            const late = server.node.proposeInSession(new Uint8Array(), {
              session: held.session,
              sequence: 1,
              firstUnanswered: 1
            })
            assert.strictEqual((yield* Effect.flip(late))._tag, "SessionExpired")

            const found = yield* read(get(one("account")))
            assert.deepStrictEqual(itemsOf(found), ["account=kept"])
            const item = found._tag === "Done" && found.result._tag === "Got" ? found.result.items[0] : undefined
            assert.isAbove(item?.revision ?? 0, held.revision)
            assert.isBelow(item?.revision ?? Infinity, movesTo)
            assert.strictEqual(item?.revision, restarts === 0 ? item?.revision : kept)
            kept = item?.revision ?? 0
            const certainly = txn([revisionIs("common", "Revision", certain)], [get(one("common"))])
            assert.deepInclude(yield* read(certainly), { _tag: "Done" })
            const timeline = yield* store.read({ _tag: "Timeline" })
            assert.isAbove(timeline._tag === "Timeline" ? timeline.timeline?.revision ?? 0 : 0, movesTo)
            yield* server.stop
          }
        }).pipe(Effect.scoped, quietly),
      { tags: "slow" }
    )
  }
})
