/**
 * Simulates a power loss at every point of a scripted run, and recovers each possible state of the
 * disk.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { HardState, Write } from "../../../src/domain/Command.ts"
import type { Entry } from "../../../src/domain/Entry.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { entriesOf, entryAt, initial, plain, reopen, session, writeOf } from "../../contracts/storage.ts"
import {
  applyChange,
  type Change,
  digestOf,
  type Image,
  memoryDirectory,
  quietly,
  recoverOnly,
  restore,
  watchChanges
} from "../storageDirectory.ts"

const sectorBytes = 512
const segmentBytes = 8192
const layerOf = (directory: string) => StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes })

const script: ReadonlyArray<Write> = [
  writeOf([], { term: 1, votedFor: "n2" }),
  writeOf(entriesOf(1, 1, 3, 300)),
  writeOf(entriesOf(1, 4, 4, 1900)),
  writeOf(entriesOf(2, 3, 6, 20), { term: 2, votedFor: undefined }),
  writeOf(entriesOf(2, 7, 8, 900)),
  writeOf([entryAt(3, 8, 12_000)], { term: 3, votedFor: "n1" }),
  writeOf(entriesOf(3, 9, 9, 10)),
  writeOf(entriesOf(4, 2, 3, 700)),
  writeOf([], { term: 5, votedFor: "n3" }),
  writeOf(entriesOf(5, 4, 6, 1000))
]

interface Logical {
  readonly hardState: HardState
  readonly entries: ReadonlyArray<Entry>
}

const fresh: Logical = { hardState: { term: 0, votedFor: undefined }, entries: [] }

const after = (state: Logical, write: Write): Logical => ({
  hardState: write.hardState ?? state.hardState,
  entries: write.entries.length === 0
    ? state.entries
    : [...state.entries.slice(0, (write.entries[0]?.index ?? 1) - 1), ...write.entries]
})

/** `states[i]` is the stored state after the first `i` writes of the script. */
const states: Array<Logical> = [fresh]
for (const write of script) states.push(after(states.at(-1) ?? fresh, write))

const print = ({ entries, hardState }: Logical): string => JSON.stringify([hardState, plain(entries)])

/** One possible crash: the files on disk, and the numbers of acknowledged and attempted writes. */
interface Crash {
  readonly image: Image
  readonly acknowledged: number
  readonly attempted: number
  readonly what: string
}

/**
 * Returns variants of a write that reached the disk only in some sectors: a prefix, all but one,
 * only one, or every other sector.
 */
const tornWrites = (change: Change & { readonly _tag: "Write" }, before: Image): ReadonlyArray<Change> => {
  const old = before.get(change.name) ?? Buffer.alloc(0)
  const first = Math.floor(change.position / sectorBytes)
  const last = Math.floor((change.position + change.bytes.length - 1) / sectorBytes)
  const some = (isWritten: (sector: number) => boolean): Change => {
    const bytes = Buffer.from(change.bytes)
    for (let sector = first; sector <= last; sector++) {
      if (isWritten(sector)) continue
      const from = Math.max(0, sector * sectorBytes - change.position)
      const to = Math.min(bytes.length, (sector + 1) * sectorBytes - change.position)
      bytes.fill(0, from, to).set(old.subarray(change.position + from, change.position + to), from)
    }
    return { ...change, bytes }
  }
  const sectors = Array.from({ length: last - first + 1 }, (_, i) => first + i)
  return [
    ...sectors.flatMap((sector) => [some((s) => s < sector), some((s) => s !== sector), some((s) => s === sector)]),
    some((s) => s % 2 === 0),
    some((s) => s % 2 === 1),
    change
  ]
}

interface Marked {
  readonly change: Change
  readonly acknowledged: number
  readonly attempted: number
}

const crashes = (run: ReadonlyArray<Marked>): ReadonlyArray<Crash> => {
  const all: Array<Crash> = []
  let image: Image = new Map()
  for (const [i, { change, ...counts }] of run.entries()) {
    const variants = change._tag === "Write" ? tornWrites(change, image) : [change]
    for (const [j, variant] of variants.entries()) {
      const what = `change ${i} of ${run.length}, ${change._tag} ${change.name}, variant ${j} of ${variants.length}`
      all.push({ image: applyChange(image, variant), what, ...counts })
    }
    image = applyChange(image, change)
  }
  return all
}

/** Drops repeated crashes. A torn write of zeros over zeros, for example, has only one result. */
const distinct = (all: ReadonlyArray<Crash>): Iterable<Crash> =>
  new Map(all.map((crash) => [`${crash.acknowledged} ${crash.attempted} ${digestOf(crash.image)}`, crash])).values()

/** Runs the script in a new directory, and records every change. */
const record = Effect.scoped(Effect.gen(function*() {
  const directory = yield* memoryDirectory
  const changes = yield* watchChanges
  const run: Array<Marked> = []
  const note = (acknowledged: number, attempted: number) => {
    for (const change of changes.splice(0)) run.push({ change, acknowledged, attempted })
  }
  yield* session(layerOf(directory), (storage) =>
    Effect.gen(function*() {
      note(0, 0)
      for (const [i, write] of script.entries()) {
        yield* storage.persist(write)
        note(i, i + 1)
      }
    }))
  note(script.length, script.length)
  return run
}))

const check = (crash: Crash, recovered: Logical): number => {
  const found = print(recovered)
  for (let i = crash.acknowledged; i <= crash.attempted; i++) if (print(states[i] ?? fresh) === found) return i
  return assert.fail(`${crash.what}: recovered ${found}, acknowledged ${print(states[crash.acknowledged] ?? fresh)}`)
}

describe("StorageFile, after a power loss", () => {
  it.live(
    "at any sector of any write, has every acknowledged write and at most the next one",
    () =>
      Effect.gen(function*() {
        const directory = yield* memoryDirectory
        const all = crashes(yield* record)
        const outcomes = new Set<string>()
        for (const crash of distinct(all)) {
          if (![...crash.image.keys()].some((name) => name.endsWith(".wal"))) {
            assert.strictEqual(crash.acknowledged, 0, crash.what)
            continue
          }
          restore(directory, crash.image)
          const { entries, hardState } = yield* recoverOnly(directory)
          const count = check(crash, { hardState: hardState ?? fresh.hardState, entries })
          outcomes.add(count === crash.attempted ? "attempted" : "acknowledged")
          // The torn tail must be gone: a second recovery finds the same state.
          const again = yield* recoverOnly(directory)
          assert.strictEqual(
            print({ hardState: again.hardState ?? fresh.hardState, entries: again.entries }),
            print({ hardState: hardState ?? fresh.hardState, entries }),
            crash.what
          )
        }
        assert.deepStrictEqual([...outcomes].toSorted(), ["acknowledged", "attempted"])
        assert.isAbove(all.length, 200)
      }).pipe(quietly),
    120_000
  )

  it.live("overwrites a torn tail, and recovers the new writes", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const all = crashes(yield* record)
      for (const crash of all.filter((_, i) => i % 9 === 0)) {
        restore(directory, crash.image)
        const written = yield* session(layerOf(directory), (storage, { entries, hardState }) => {
          check(crash, { hardState, entries })
          const write = writeOf([entryAt(9, entries.length + 1, 5)])
          return Effect.as(storage.persist(write), after({ hardState, entries }, write))
        })
        const recovered = yield* reopen(layerOf(directory))
        assert.strictEqual(print(recovered), print(written), crash.what)
        assert.deepStrictEqual(recovered.configuration, initial)
      }
    }).pipe(quietly), { tags: "long/faults", timeout: 120_000 })

  it.live(
    "and a second one while a torn tail is removed, still has every acknowledged write",
    () =>
      Effect.gen(function*() {
        const directory = yield* memoryDirectory
        const torn = crashes(yield* record).filter(({ what }) => what.includes("Write 000"))
        for (const crash of distinct(torn.filter((_, i) => i % 7 === 0))) {
          restore(directory, crash.image)
          const changes = yield* Effect.scoped(Effect.gen(function*() {
            const changes = yield* watchChanges
            yield* recoverOnly(directory)
            return changes
          }))
          const later: Array<Crash> = []
          let image = crash.image
          for (const change of changes) {
            for (const variant of change._tag === "Write" ? tornWrites(change, image) : [change]) {
              later.push({ ...crash, image: applyChange(image, variant) })
            }
            image = applyChange(image, change)
          }
          for (const second of distinct(later)) {
            restore(directory, second.image)
            const { entries, hardState } = yield* recoverOnly(directory)
            check(second, { hardState: hardState ?? fresh.hardState, entries })
          }
        }
      }).pipe(quietly),
    120_000
  )
})
