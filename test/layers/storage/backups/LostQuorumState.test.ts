/**
 * A recovered server has the state that it had before, because it applies its old entries at their
 * old indices. Only then do the entries after its last snapshot get other numbers. Its new entries
 * get indices that the lost servers cannot have used.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { EntryId } from "../../../../src/domain/Entry.ts"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import type { StoreCommand } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import * as Content from "../../../../src/layers/kv/store/Content.ts"
import * as StoredValue from "../../../../src/layers/kv/store/StoredValue.ts"
import * as SessionContent from "../../../../src/services/snapshot-content/SessionContent.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { powerLossTrees, writeTree } from "../../directoryTree.ts"
import { clientOf, latestSnapshot, recover, type Server, start } from "../../soleServer.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

type Below = (max: number) => number

const keys = ["a", "b", "c"]

/**
 * Draws a command for a key that has `revision`. Most conditions name that revision, and some name
 * another one.
 */
const draw = (below: Below, key: string, present: number, leases: ReadonlyArray<number>): StoreCommand => {
  const revision = Math.max(0, present - (below(4) === 0 ? 1 : 0))
  const lease = leases[below(leases.length + 1)]
  const put: Operation = {
    _tag: "Put",
    key: bytes(key),
    value: bytes(`${below(1000)}`),
    ...(lease === undefined ? {} : { lease })
  }
  switch (below(8)) {
    case 0:
      return { _tag: "GrantLease", ttlMs: 600_000 }
    case 1:
      return { _tag: "RevokeLease", lease: lease ?? 1 }
    case 2:
      return { _tag: "Write", operation: { _tag: "Delete", keys: { from: bytes(key) } } }
    default: {
      const is = { keys: { from: bytes(key) }, is: "=", to: { _tag: "Revision", revision } } as const
      return { _tag: "Write", operation: { _tag: "Txn", compare: [is], then: [put], else: [] } }
    }
  }
}

/**
 * Sends random commands of several clients, each with a session. Returns how many applied.
 */
const write = Effect.fnUntraced(function*(server: Server, below: Below) {
  const clients = yield* Effect.forEach([1, 2], () => clientOf(() => server))
  const leases: Array<number> = []
  let applied = 0
  for (let i = 0; i < 40; i++) {
    const client = clients[below(clients.length)] ?? assert.fail("no client")
    const key = keys[below(keys.length)] ?? "a"
    const found = yield* Protocol.wire.on(client).read({ _tag: "Get", key })
    const command = draw(below, key, found._tag === "Found" ? found.revision : 0, leases)
    const result = yield* Protocol.store.on(client).propose(command)
    if (result._tag === "Granted") leases.push(result.lease)
    if (result._tag === "Revoked" && command._tag === "RevokeLease") leases.splice(leases.indexOf(command.lease), 1)
    if (result._tag === "Done" && result.result._tag === "Ran" && result.result.succeeded) applied++
  }
  return applied
}, Effect.scoped)

/** Returns the state that the stopped server has when it starts again, without changing it. */
const stateIn = Effect.fnUntraced(function*(directory: string, machine?: Parameters<typeof start>[1]) {
  const copy = `${directory}-copy`
  Fs.cpSync(directory, copy, { recursive: true })
  const server = yield* start(copy, machine)
  const read = yield* clientOf(() => server)
  yield* read.read(new Uint8Array())
  yield* server.node.takeSnapshot
  const { content } = yield* latestSnapshot(server)
  yield* server.stop
  return content
}, Effect.scoped)

/**
 * Returns the content of a snapshot, in which each index above `after` is replaced by its sum with
 * `by`. The sessions that were opened after it are left out.
 */
const readable = Effect.fnUntraced(function*(content: Uint8Array, after = Infinity, by = 0) {
  const moved = (index: number): number => index > after ? index + by : index
  const records: Array<unknown> = []
  const { sessions } = yield* SessionContent.read(Stream.succeed(content), (machine) =>
    Effect.map(
      Content.read(machine, {
        onLease: (lease, { revision, ttlMs }) => records.push([moved(lease), moved(revision), ttlMs]),
        onRecord: (key, stored) =>
          records.push([
            key,
            Buffer.from(StoredValue.value(stored)).toString(),
            moved(StoredValue.revision(stored)),
            moved(StoredValue.createRevision(stored)),
            StoredValue.version(stored),
            moved(StoredValue.lease(stored))
          ])
      }),
      ({ lastRevision, level, timeline }) => records.push({ revision: moved(lastRevision), level, timeline })
    ))
  return { records, sessions: sessions.filter(({ id }) => id <= after) }
})

/** Returns the state after the recovery of a server with the state `before`. */
const expectedAfter = (
  before: Uint8Array,
  { movesTo, snapshot }: { readonly movesTo: number; readonly snapshot: { readonly last: EntryId } | undefined }
) => {
  const after = snapshot?.last.index ?? 0
  return readable(before, after, Math.floor((movesTo - after) / 2))
}

describe("a recovered server", () => {
  it.live(
    "keeps its state, and the distance to lost indices, after a power loss at any point of its first start",
    () =>
      Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const directory = Path.join(root, "n1")
        const old = yield* start(directory)
        yield* write(old, randomBelow(7))
        yield* old.stop
        const before = yield* stateIn(directory)
        for (const name of Fs.readdirSync(root)) {
          if (name !== "n1") Fs.rmSync(Path.join(root, name), { recursive: true })
        }
        const recovered = yield* recover(directory)
        const expected = yield* expectedAfter(before, recovered)
        const { movesTo } = recovered
        const moved = Effect.gen(function*() {
          const server = yield* start(directory)
          const client = yield* clientOf(() => server)
          yield* client.read(new Uint8Array())
          const snapshot = yield* latestSnapshot(server)
          const session = yield* server.node.openSession
          yield* server.stop
          return { ...snapshot, session }
        })
        const { trees } = yield* powerLossTrees(root, Effect.scoped(moved))
        assert.isAbove(trees.length, 5)
        for (const [i, tree] of trees.entries()) {
          writeTree(root, tree)
          const { content, last, session } = yield* moved
          assert.deepStrictEqual(yield* readable(content), expected, `tree ${i} of ${trees.length}`)
          assert.strictEqual(last.index, movesTo)
          assert.isAbove(session, movesTo)
        }
      }).pipe(Effect.scoped, quietly),
    { tags: "long/faults", timeout: 120_000 }
  )

  for (const [what, hasSnapshot] of [["without", false], ["with", true]] as const) {
    it.live(
      `has the state that it had before, ${what} a snapshot in the middle of its log`,
      () =>
        Effect.gen(function*() {
          for (let seed = 1; seed <= 3; seed++) {
            const directory = Path.join(yield* temporaryDirectory, "n1")
            const below = randomBelow(seed)
            const old = yield* start(directory)
            let applied = yield* write(old, below)
            if (hasSnapshot) yield* old.node.takeSnapshot
            applied += yield* write(old, below)
            assert.isAbove(applied, 20, `seed ${seed}`)
            yield* old.stop
            const before = yield* stateIn(directory)
            const recovered = yield* recover(directory)

            const server = yield* start(directory)
            const client = Protocol.store.on(yield* clientOf(() => server))
            const found = yield* client.read({ _tag: "Describe" })
            assert.strictEqual(found._tag, "Description")
            const moved = yield* latestSnapshot(server)
            const expected = yield* expectedAfter(before, recovered)
            assert.deepStrictEqual(yield* readable(moved.content), expected, `seed ${seed}`)
            const { movesTo } = recovered
            assert.strictEqual(moved.last.index, movesTo)
            const granted = yield* client.propose({ _tag: "GrantLease", ttlMs: 600_000 })
            assert.isAbove(granted._tag === "Granted" ? granted.lease : 0, movesTo)
            assert.isAbove(yield* server.node.openSession, movesTo)
            yield* server.stop
          }
        }).pipe(Effect.scoped, quietly),
      { tags: "slow" }
    )
  }

  it.live("gives its own state machine the old indices of old commands, and higher ones after each recovery", () =>
    Effect.gen(function*() {
      /** Accepts a command only if it names the index of the last accepted one. */
      const Chain = StateMachine.make({
        command: Schema.Int,
        result: Schema.Int,
        query: Schema.Void,
        answer: Schema.Array(Schema.Int),
        state: Schema.Array(Schema.Int),
        initial: [],
        apply: (chain, after, { index }) =>
          after === (chain.at(-1) ?? 0) ? { state: [...chain, index], result: index } : { state: chain, result: 0 },
        respond: (chain) => chain
      })
      const directory = Path.join(yield* temporaryDirectory, "n1")
      let server = yield* start(directory, Chain.layer)
      const chain = Chain.on(yield* clientOf(() => server))
      let last = 0
      for (let i = 0; i < 5; i++) last = yield* chain.propose(last)
      const before = yield* chain.read()
      assert.lengthOf(before, 5)
      yield* server.stop
      for (let recoveries = 1; recoveries <= 2; recoveries++) {
        const { movesTo } = yield* recover(directory)
        assert.isAbove(movesTo, last)
        server = yield* start(directory, Chain.layer)
        assert.deepStrictEqual((yield* chain.read()).slice(0, before.length), before)
        last = yield* chain.propose(last)
        assert.isAbove(last, movesTo)
        yield* server.stop
      }
    }).pipe(Effect.scoped, quietly))
})
