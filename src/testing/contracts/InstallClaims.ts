/** Checks for `StorageContract`: a storage receives or prepares a snapshot, and installs it. */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import type { Install } from "../../domain/Command.ts"
import { ofVoters } from "../../domain/Configuration.ts"
import { origin } from "../../domain/Entry.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { jointConfiguration } from "./Samples.ts"
import { idOf, readLatest, receive, save, sent, streamOf, wrongSnapshots } from "./SnapshotCalls.ts"
import { entriesOf, entryAt, plain, reopen, session, type StorageLayer, writeOf } from "./StorageCalls.ts"

const other = ofVoters(["n2", "n7"])

const install = (snapshot: Snapshot, keepsLog: boolean): Install => ({ snapshot, keepsLog })

export const installing: ReadonlyArray<Claim<StorageLayer>> = [
  claim("a received and installed snapshot is the latest one, and with keepsLog the log continues", function*(create) {
    const layer = yield* create
    const incoming = sent(idOf(1, 3), "from the leader", other)
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 5)))
        yield* save(storage, idOf(1, 2), "own")
        Expect.equal("the result of finish", yield* receive(storage, incoming), undefined)
        Expect.equal("the content of the latest snapshot", (yield* readLatest(storage))?.text, "own")
        yield* storage.persist(writeOf(entriesOf(1, 6, 6), undefined, install(incoming.snapshot, true)))
        yield* storage.persist(writeOf(entriesOf(1, 7, 7)))
        const expected = { snapshot: incoming.snapshot, text: "from the leader" }
        Expect.equal("the latest snapshot", yield* readLatest(storage), expected)
      }))
    const recovered = yield* reopen(layer)
    Expect.equal("the recovered snapshot", recovered.snapshot, incoming.snapshot)
    Expect.equal("the recovered prev", recovered.prev, origin)
    Expect.equal("the recovered entries", plain(recovered.entries), plain(entriesOf(1, 1, 7)))
  }),
  claim(
    "an installed snapshot without keepsLog empties the log, which continues after the snapshot",
    function*(create) {
      for (const stored of [0, 3, 12]) {
        const layer = yield* create
        const incoming = sent(idOf(4, 8), `over ${stored}`, other)
        const check = (entries: number) =>
          session(layer, (storage, recovered) =>
            Effect.gen(function*() {
              Expect.equal("the recovered snapshot", recovered.snapshot, incoming.snapshot)
              Expect.equal("the recovered prev", recovered.prev, idOf(4, 8))
              Expect.equal("the recovered configuration", recovered.configuration, other)
              Expect.equal("the recovered entries", plain(recovered.entries), plain(entriesOf(5, 9, 8 + entries)))
              Expect.equal("the recovered damage", recovered.damage, undefined)
              Expect.equal("the content of the latest snapshot", (yield* readLatest(storage))?.text, `over ${stored}`)
            }))
        yield* session(layer, (storage) =>
          Effect.gen(function*() {
            if (stored > 0) yield* storage.persist(writeOf(entriesOf(2, 1, stored)))
            Expect.equal("the result of finish", yield* receive(storage, incoming), undefined)
            yield* storage.persist(writeOf([], undefined, install(incoming.snapshot, false)))
          }))
        yield* check(0)
        yield* session(layer, (storage) => storage.persist(writeOf(entriesOf(5, 9, 11))))
        yield* check(3)
      }
    }
  ),
  claim("one write can contain a vote, an installed snapshot and entries", function*(create) {
    const layer = yield* create
    const incoming = sent(idOf(4, 8), "s", other)
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(2, 1, 9), { term: 2, votedFor: "n1" }))
        yield* receive(storage, incoming)
        const hardState = { term: 5, votedFor: undefined }
        yield* storage.persist(writeOf(entriesOf(5, 9, 10), hardState, install(incoming.snapshot, false)))
      }))
    const recovered = yield* reopen(layer)
    Expect.equal("the recovered hardState", recovered.hardState, { term: 5, votedFor: undefined })
    Expect.equal("the recovered snapshot", recovered.snapshot, incoming.snapshot)
    Expect.equal("the recovered entries", plain(recovered.entries), plain(entriesOf(5, 9, 10)))
  }),
  claim("an installed snapshot does not replace a later one", function*(create) {
    const layer = yield* create
    const incoming = sent(idOf(1, 3), "three")
    const own = yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 5)))
        yield* receive(storage, incoming)
        const snapshot = yield* save(storage, idOf(1, 5), "five")
        yield* storage.persist(writeOf([], undefined, install(incoming.snapshot, true)))
        Expect.equal("the content of the latest snapshot", (yield* readLatest(storage))?.text, "five")
        return snapshot
      }))
    Expect.equal("the recovered snapshot", (yield* reopen(layer)).snapshot, own)
  }),
  claim("a prepared snapshot becomes the latest one only when it is installed", function*(create) {
    const layer = yield* create
    if (yield* session(layer, (storage) => Effect.succeed(storage.prepareSnapshot === undefined))) return
    const last = idOf(1, 1000)
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        if (storage.prepareSnapshot === undefined) return
        yield* storage.persist(writeOf(entriesOf(1, 1, 2)))
        const snapshot = yield* storage.prepareSnapshot({ last, configuration: other }, streamOf("the initial state"))
        Expect.equal("the prepared snapshot", [snapshot.last, snapshot.configuration], [last, other])
        Expect.equal("the latest snapshot", yield* readLatest(storage), undefined)
        yield* storage.persist({ ...writeOf(entriesOf(1, 1001, 1001)), install: { snapshot, keepsLog: false } })
        Expect.equal("the latest snapshot", yield* readLatest(storage), { snapshot, text: "the initial state" })
      }))
    yield* session(layer, (_, recovered) =>
      Effect.sync(() => {
        Expect.equal("the recovered prev and snapshot.last", [recovered.prev, recovered.snapshot.last], [last, last])
        Expect.equal("the recovered entries", plain(recovered.entries), plain(entriesOf(1, 1001, 1001)))
      }))
  }),
  claim("a received snapshot that differs from the announced one is refused", function*(create) {
    yield* session(yield* create, (storage) =>
      Effect.gen(function*() {
        for (const [hint, incoming] of wrongSnapshots()) {
          const reason = yield* receive(storage, incoming)
          Expect.that(reason !== undefined, `finish accepts a wrong snapshot (${hint}); use Codecs.snapshotChecker`)
        }
        Expect.equal("the latest snapshot", yield* readLatest(storage), undefined)
      }))
  }),
  claim("a received snapshot that is not installed changes nothing", function*(create) {
    const layer = yield* create
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 2)))
        yield* save(storage, idOf(1, 2), "own")
        yield* receive(storage, sent(idOf(1, 2), "own"))
        yield* storage.discardSnapshot(idOf(1, 2))
        yield* receive(storage, sent(idOf(2, 6), "received"))
      }))
    Expect.equal("the content of the latest snapshot", (yield* session(layer, readLatest))?.text, "own")
  }),
  claim("a saved snapshot can be installed in another storage, with indices above 32 bits", function*(create) {
    const first = sent(idOf(2 ** 40, 2 ** 47), "first")
    const last = idOf(2 ** 40, 2 ** 47 + 1)
    const outgoing = yield* session(yield* create, (storage) =>
      Effect.scoped(Effect.gen(function*() {
        yield* receive(storage, first)
        yield* storage.persist(writeOf([entryAt(last.term, last.index)], undefined, install(first.snapshot, false)))
        const snapshot = yield* save(storage, last, "second", jointConfiguration)
        const reader = (yield* storage.openSnapshot) ?? Expect.fail("openSnapshot finds no snapshot")
        return { snapshot, bytes: Buffer.from(yield* reader.read(0, snapshot.sizeBytes)) }
      })))
    const layer = yield* create
    const entries = entriesOf(last.term, last.index + 1, last.index + 2)
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        Expect.equal("the result of finish", yield* receive(storage, outgoing), undefined)
        yield* storage.persist(writeOf(entries, undefined, install(outgoing.snapshot, false)))
      }))
    Expect.equal("the recovered entries", (yield* reopen(layer)).entries, entries)
    Expect.equal("the latest snapshot", yield* session(layer, readLatest), {
      snapshot: outgoing.snapshot,
      text: "second"
    })
  })
]
