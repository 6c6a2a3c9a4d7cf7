/** Checks for `StorageContract`: a storage keeps the log, the vote and other small values. */
import * as Effect from "effect/Effect"
import { ofVoters } from "../../domain/Configuration.ts"
import { type Entry, origin } from "../../domain/Entry.ts"
import { isDiskId } from "../../domain/NodeId.ts"
import { none } from "../../domain/Snapshot.ts"
import { type KnownDisks, noKnownDisks, Storage, type StorageError } from "../../services/Storage.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { everyEntry, jointConfiguration } from "./Samples.ts"
import { entriesOf, initial, plain, reopen, session, type StorageLayer, writeOf } from "./StorageCalls.ts"

const keepsNotes = (kind: "machine" | "verdict"): Claim<StorageLayer> =>
  claim(`the last ${kind} notes are there after a restart, and a new storage has none`, function*(create) {
    const layer = yield* create
    let before: Uint8Array | undefined
    for (const bytes of [Uint8Array.of(0, 255, 128), Uint8Array.of(7), Uint8Array.of(8)]) {
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          const notes = storage[`${kind}Notes`]
          if (notes === undefined) return
          Expect.equal(`the ${kind} notes`, yield* notes.read, before)
          yield* notes.write(bytes)
        }))
      before = bytes
    }
  })

const diskIdOf = (layer: StorageLayer) => session(layer, (storage) => Effect.succeed(storage.identity.diskId))

const knownAt = (i: number): KnownDisks => ({ isAdmitted: true, disks: new Map([["n2", `disk ${i}`]]) })

export const log: ReadonlyArray<Claim<StorageLayer>> = [
  claim("a new storage is empty and has the configuration of its first recovery", function*(create) {
    const layer = yield* create
    for (const configuration of [initial, ofVoters(["other"])]) {
      const recovered = yield* reopen(layer, configuration)
      Expect.equal("the recovered hardState", recovered.hardState, { term: 0, votedFor: undefined })
      Expect.equal("the recovered configuration", recovered.configuration, initial)
      Expect.equal("the recovered entries", recovered.entries, [])
      Expect.equal("the recovered prev", recovered.prev, origin)
      Expect.equal("the recovered snapshot", recovered.snapshot, none(initial))
      Expect.equal("the recovered damage", recovered.damage, undefined)
    }
  }),
  claim("an empty log begins with the configuration of the last call of begin", function*(create) {
    const layer = yield* create
    const corrected = ofVoters(["n1", "n2"], new Map([["n1", "http://127.0.0.1:1"]]))
    if (yield* session(layer, (storage) => Effect.succeed(storage.begin === undefined))) return
    yield* session(layer, (storage) => storage.begin?.(corrected) ?? Effect.void)
    yield* session(layer, (storage, { configuration }) => {
      Expect.equal("the recovered configuration", configuration, corrected)
      return storage.persist(writeOf(entriesOf(1, 1, 2, 0), { term: 1, votedFor: "n1" }))
    })
    const last = yield* reopen(layer)
    Expect.equal(
      "the recovered configuration and number of entries",
      [last.configuration, last.entries.length],
      [corrected, 2]
    )
  }),
  claim("persisted data is recovered after any number of restarts", function*(create) {
    const layer = yield* create
    const expected: Array<Entry> = []
    for (let round = 1; round <= 12; round++) {
      const added = entriesOf(round, expected.length + 1, expected.length + 3, round % 4 === 0 ? 0 : round * 5)
      yield* session(layer, (storage, recovered) => {
        Expect.equal("the recovered entries", plain(recovered.entries), plain(expected))
        Expect.equal("the recovered hardState.term", recovered.hardState.term, round - 1)
        return storage.persist(writeOf(added, { term: round, votedFor: `n${round}` }))
      })
      expected.push(...added)
    }
    const last = yield* reopen(layer)
    Expect.equal("the recovered entries", plain(last.entries), plain(expected))
    Expect.equal("the recovered hardState", last.hardState, { term: 12, votedFor: "n12" })
    Expect.equal("the recovered configuration", last.configuration, initial)
  }),
  claim("entries that overlap the log replace all entries from their first index on", function*(create) {
    const layer = yield* create
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 9)))
        yield* storage.persist(writeOf(entriesOf(2, 4, 5)))
      }))
    const cut = [...entriesOf(1, 1, 3), ...entriesOf(2, 4, 5)]
    Expect.equal("the recovered entries", plain((yield* reopen(layer)).entries), plain(cut))
    yield* session(layer, (storage) => storage.persist(writeOf(entriesOf(3, 1, 1))))
    Expect.equal("the recovered entries", plain((yield* reopen(layer)).entries), plain(entriesOf(3, 1, 1)))
  }),
  claim("the last hard state is recovered, with or without a vote", function*(create) {
    const layer = yield* create
    for (const votedFor of ["n2", undefined, "ñ3", ""]) {
      yield* session(layer, (storage) =>
        Effect.andThen(
          storage.persist(writeOf([], { term: 7, votedFor: "before" })),
          storage.persist(writeOf([], { term: 2 ** 47, votedFor }))
        ))
      Expect.equal("the recovered hardState", (yield* reopen(layer)).hardState, { term: 2 ** 47, votedFor })
    }
  }),
  claim("an empty write changes nothing", function*(create) {
    const layer = yield* create
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf([]))
        yield* storage.persist(writeOf(entriesOf(1, 1, 2), { term: 1, votedFor: "n1" }))
        yield* storage.persist(writeOf([]))
      }))
    const recovered = yield* reopen(layer)
    Expect.equal("the recovered entries", plain(recovered.entries), plain(entriesOf(1, 1, 2)))
    Expect.equal("the recovered hardState", recovered.hardState, { term: 1, votedFor: "n1" })
  }),
  claim("the disk id is permanent and unique", function*(create) {
    const one = yield* create
    const other = yield* create
    const diskId = yield* diskIdOf(one)
    Expect.that(isDiskId(diskId), `the disk id ${diskId} must have 32 lowercase hexadecimal digits`)
    Expect.equal("the disk id after a restart", yield* diskIdOf(one), diskId)
    Expect.that((yield* diskIdOf(other)) !== diskId, "two storages have the same disk id")
  }),
  claim("the last known disks are there after a restart, and a new storage has none", function*(create) {
    const layer = yield* create
    const opened = (use: (storage: Storage["Service"]) => Effect.Effect<void, StorageError>) =>
      Effect.scoped(Effect.flatMap(Storage, use).pipe(Effect.provide(layer, { local: true })))
    const memories: ReadonlyArray<KnownDisks> = [
      { isAdmitted: true, disks: new Map([["n2", "a".repeat(32)], ["__proto__", "ñ"]]) },
      { isAdmitted: true, disks: new Map([["n3", "b".repeat(32)]]) },
      { isAdmitted: false, disks: new Map() }
    ]
    let before = noKnownDisks
    for (const known of memories) {
      // Call `rememberDisks` twice, without recovering the storage first. The next opening must
      // find the value of the second call.
      yield* opened((storage) => {
        Expect.equal("knownDisks", storage.knownDisks, before)
        return Effect.andThen(storage.rememberDisks(noKnownDisks), storage.rememberDisks(known))
      })
      before = known
    }
  }),
  claim("rememberDisks and persist can run at the same time", function*(create) {
    const layer = yield* create
    const rounds = [1, 2, 3, 4, 5, 6, 7, 8]
    yield* session(layer, (storage) =>
      Effect.all([
        Effect.forEach(rounds, (i) => storage.persist(writeOf(entriesOf(1, i, i)))),
        Effect.forEach(rounds, (i) => storage.rememberDisks(knownAt(i)))
      ], { concurrency: 2 }))
    yield* session(layer, (storage, { entries }) => {
      Expect.equal("the recovered entries", plain(entries), plain(entriesOf(1, 1, 8)))
      Expect.equal("knownDisks", storage.knownDisks, knownAt(8))
      return Effect.void
    })
  }),
  claim("an open storage is locked until it is closed", function*(create) {
    const layer = yield* create
    const second = yield* session(
      layer,
      () => Effect.match(reopen(layer), { onFailure: ({ reason }) => reason, onSuccess: () => undefined })
    )
    Expect.equal("the error of a second opening", second, "Locked")
    yield* reopen(layer)
  }),
  claim("a write without a hard state keeps the term and the vote", function*(create) {
    const layer = yield* create
    const hardState = { term: 2, votedFor: "n2" }
    yield* session(
      layer,
      (storage) => Effect.andThen(storage.persist(writeOf([], hardState)), storage.persist(writeOf(entriesOf(2, 1, 2))))
    )
    Expect.equal("the recovered hardState", (yield* reopen(layer)).hardState, hardState)
  }),
  claim("entries of every kind are recovered, and persist does not change them", function*(create) {
    const layer = yield* create
    const entries = [...entriesOf(1, 1, 9), ...everyEntry]
    const written = structuredClone(entries)
    yield* session(layer, (storage) => storage.persist(writeOf(written)))
    Expect.equal("after persist, the caller's entries", written, entries)
    Expect.equal("the recovered entries", (yield* reopen(layer)).entries, entries)
  }),
  claim(
    "a configuration is recovered with all its fields, or without members on a server that joins",
    function*(create) {
      for (const configuration of [jointConfiguration, ofVoters([])]) {
        const layer = yield* create
        yield* reopen(layer, configuration)
        Expect.equal("the recovered configuration", (yield* reopen(layer, configuration)).configuration, configuration)
      }
    }
  ),
  keepsNotes("machine"),
  keepsNotes("verdict"),
  claim("machine notes and verdict notes don't replace each other, even if their writes overlap", function*(create) {
    const layer = yield* create
    const written = { machine: Uint8Array.of(1), verdict: Uint8Array.of(2, 3) }
    const kinds = ["machine", "verdict"] as const
    yield* session(
      layer,
      (storage) =>
        Effect.all(kinds.flatMap((kind) => storage[`${kind}Notes`]?.write(written[kind]) ?? []), { concurrency: 2 })
    )
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        for (const kind of kinds) {
          const notes = storage[`${kind}Notes`]
          if (notes !== undefined) Expect.equal(`the ${kind} notes beside the others`, yield* notes.read, written[kind])
        }
      }))
  })
]
