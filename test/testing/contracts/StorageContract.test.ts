/** The contract must notice typical mistakes, and name them. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Configuration, StorageMemory } from "titan-raft"
import { type Entry, type Recovered, Storage, type Write } from "titan-raft/Storage"
import { StorageContract } from "titan-raft/testing"

type Service = Storage["Service"]

/** Replaces members of a correct storage. `rows` survives restarts. */
type Mistake = (storage: Service, rows: Map<number, Entry>) => Partial<Service>

const writing = (change: (write: Write) => Partial<Write>): Mistake => ({ persist }) => ({
  persist: (write) => persist({ ...write, ...change(write) })
})

const recovering = (change: (recovered: Recovered) => Partial<Recovered>): Mistake => ({ recover }) => ({
  recover: (initial) => Effect.map(recover(initial), (recovered) => ({ ...recovered, ...change(recovered) }))
})

const withCommands = (entries: ReadonlyArray<Entry>, change: (bytes: Uint8Array) => Uint8Array): ReadonlyArray<Entry> =>
  entries.map(({ index, payload, term }) => ({
    index,
    term,
    payload: "bytes" in payload ? { ...payload, bytes: change(payload.bytes) } : payload
  }))

const mistakes: ReadonlyArray<readonly [title: string, finding: string, mistake: Mistake]> = [
  [
    "forgets its vote",
    "the recovered hardState.votedFor: expected 'n12', but found undefined",
    recovering(({ hardState }) => ({ hardState: { ...hardState, votedFor: undefined } }))
  ],
  [
    "keeps a truncated entry",
    `from their first index on" failed: the recovered entries[5]: expected nothing, but found '6:1:`,
    (storage, rows) => ({
      ...recovering(() => ({ entries: [...rows.values()] }))(storage, rows),
      persist: (write) => {
        for (const entry of write.entries) rows.set(entry.index, entry)
        return storage.persist(write)
      }
    })
  ],
  [
    "skips a write without entries",
    "hardState.term: expected 140737488355328, but found 0",
    writing(({ entries }) => entries.length === 0 ? { hardState: undefined } : {})
  ],
  [
    "resets its term in a write without one",
    "hardState.term: expected 1, but found 0",
    writing(({ hardState = { term: 0, votedFor: undefined } }) => ({ hardState }))
  ],
  [
    "sorts indices as text",
    "the recovered entries[1]: expected '2:1:",
    recovering(({ entries }) => ({ entries: entries.toSorted((a, b) => `${a.index}`.localeCompare(`${b.index}`)) }))
  ],
  [
    "keeps 32 bits of an index",
    "entries[0].index: expected 140737488355330, but found 2",
    recovering(({ entries }) => ({ entries: entries.map((entry) => ({ ...entry, index: entry.index | 0 })) }))
  ],
  [
    "stores commands as text",
    "payload.bytes.length: expected 256, but found 512",
    writing(({ entries }) => ({
      entries: withCommands(entries, (bytes) => Buffer.from(Buffer.from(bytes).toString()))
    }))
  ],
  [
    "loses the learners",
    "configuration.learners[0]: expected",
    recovering(({ configuration: { addresses, voters } }) => ({
      configuration: Configuration.ofVoters(voters, addresses)
    }))
  ],
  [
    "has a constant disk id",
    "two storages have the same disk id",
    ({ identity }) => ({ identity: { ...identity, diskId: "0".repeat(32) } })
  ],
  ["forgets the known disks", "knownDisks.isAdmitted: expected true", () => ({ rememberDisks: () => Effect.void })],
  [
    "forgets the machine notes",
    "the machine notes: expected",
    () => ({ machineNotes: { read: Effect.undefined, write: () => Effect.void } })
  ],
  [
    "forgets the verdict notes",
    "the verdict notes: expected",
    () => ({ verdictNotes: { read: Effect.undefined, write: () => Effect.void } })
  ],
  [
    "keeps both kinds of notes in one place",
    "notes beside the others",
    ({ machineNotes }) => ({ verdictNotes: machineNotes ?? assert.fail("no notes") })
  ],
  ["ignores begin", "the recovered configuration.voters[2]", () => ({ begin: () => Effect.void })],
  ["never compacts", "the recovered prev.term: expected 1, but found 0", () => ({ compact: () => Effect.void })],
  ["accepts a damaged snapshot", "finish accepts a wrong snapshot (CRC)", ({ receiveSnapshot }) => ({
    receiveSnapshot: (snapshot) =>
      Effect.map(receiveSnapshot(snapshot), ({ finish, write }) => ({ write, finish: Effect.as(finish, undefined) }))
  })],
  ["throws", "no such table", () => ({ persist: () => Effect.die(new Error("no such table")) })]
]

for (const [title, finding, mistake] of mistakes) {
  it.effect(`the contract fails a storage that ${title}`, () =>
    Effect.gen(function*() {
      const checks = StorageContract.checks((owner) =>
        Effect.sync(() => {
          const rows = new Map<number, Entry>()
          const faulty = Effect.map(Storage, (storage) => ({ ...storage, ...mistake(storage, rows) }))
          return Layer.provide(
            Layer.effect(Storage, faulty),
            StorageMemory.layer({ disk: StorageMemory.makeDisk(owner) })
          )
        })
      )
      const { message } = yield* Effect.flip(Effect.forEach(checks, ({ run }) => run))
      assert.include(message, finding)
    }))
}
