/**
 * Fuzzes data directories with the damage of disks, backups and mistakes: several changes at once
 * to bytes, names and owners. A directory that opens must hold a state that the server once had.
 * One that is refused must stay unchanged.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import Fs from "node:fs"
import * as Path from "node:path"
import { crc32 } from "node:zlib"
import type { HardState } from "../../src/domain/Command.ts"
import { ofVoters } from "../../src/domain/Configuration.ts"
import { command, type Entry } from "../../src/domain/Entry.ts"
import * as LostQuorum from "../../src/layers/storage/backups/LostQuorum.ts"
import * as StorageFile from "../../src/layers/storage/StorageFile.ts"
import { Storage, StorageError } from "../../src/services/Storage.ts"
import { isSameTree, type Tree, treeOf, writeTree } from "../layers/directoryTree.ts"
import { quietly, recoverOnly, temporaryDirectory } from "../layers/storageDirectory.ts"
import { boundary, type Tally, wrong } from "./Fuzz.ts"
import { mutate, Mutations, oddNumbers, whole } from "./Mutation.ts"

const configuration = ofVoters(["n1", "n2", "n3"])
const segmentBytes = 5120

/**
 * The content of a directory after a write. Each write is one record, so a log and a vote belong
 * together only if one write left both.
 */
interface Written {
  readonly log: ReadonlyArray<Entry>
  readonly hardState: HardState
  /** The file that contains the record. */
  readonly segment: string | undefined
}

interface Kept {
  readonly tree: Tree
  /** The first element is the new directory before any write. */
  readonly writes: ReadonlyArray<Written>
}

const segmentsAmong = (names: Iterable<string>): ReadonlyArray<string> =>
  [...names].filter((name) => /^\d{15}\.wal$/.test(name)).toSorted()

const textOf = ({ index, payload, term }: Entry): string =>
  `${index}.${term}.${"bytes" in payload ? Buffer.from(payload.bytes).toString("latin1") : payload._tag}`

interface Owner {
  readonly clusterId: string
  readonly nodeId: string
  readonly hasSnapshot: boolean
}

/**
 * Writes a log that grows, is truncated and grows again over several segments, and a snapshot if
 * the owner has one.
 */
const write = Effect.fnUntraced(function*(directory: string, { clusterId, hasSnapshot, nodeId }: Owner) {
  const writes: Array<Written> = [{ log: [], hardState: { term: 0, votedFor: undefined }, segment: undefined }]
  const written = Effect.gen(function*() {
    const storage = yield* Storage
    yield* storage.recover(configuration)
    yield* storage.rememberDisks({ isAdmitted: true, disks: new Map([["n2", "2".repeat(32)]]) })
    let log: ReadonlyArray<Entry> = []
    for (let i = 1; i <= 12; i++) {
      const hardState = { term: i, votedFor: i % 2 === 0 ? "n2" : undefined }
      // Every fourth write replaces the end of the log.
      const kept = i % 4 === 0 ? log.slice(0, -2) : log
      const entries = Array.from({ length: 3 }, (_, j): Entry => ({
        term: i,
        index: kept.length + 1 + j,
        payload: command(Buffer.from(`${i}/${j} `.repeat(20 + 9 * i)))
      }))
      yield* storage.persist({ hardState, install: undefined, entries })
      log = [...kept, ...entries]
      writes.push({ log, hardState, segment: segmentsAmong(Fs.readdirSync(directory)).at(-1) })
      if (!hasSnapshot || i !== 8) continue
      const last = log[9] ?? wrong("the log is shorter")
      yield* storage.saveSnapshot({ last, configuration }, Stream.make(Buffer.alloc(3000, "s")))
      yield* storage.compact({ prev: last, configuration })
    }
  })
  const layer = StorageFile.layer({ directory, clusterId, nodeId, segmentBytes })
  yield* Effect.scoped(Effect.provide(written, layer, { local: true }))
  const kept: Kept = { tree: treeOf(directory), writes }
  return kept
})

const owners: ReadonlyArray<Owner> = [
  { clusterId: "c1", nodeId: "n1", hasSnapshot: false },
  { clusterId: "c1", nodeId: "n1", hasSnapshot: true },
  { clusterId: "c2", nodeId: "n1", hasSnapshot: true },
  { clusterId: "c1", nodeId: "n2", hasSnapshot: false }
]

const File = whole(0, 15)
const names = [
  "000000000000099.wal",
  "000000000000002.wal",
  "1.wal",
  "5.tmp",
  "disks.partial",
  "000000000000010-9.snapshot",
  "lost+found",
  ".wal"
] as const

const Slight = Schema.TaggedStruct("Slight", { file: File, at: whole(0, 1 << 20), bit: whole(0, 7) })

const Change = Schema.Union([
  Schema.TaggedStruct("Bytes", { file: File, mutations: Mutations }),
  /**
   * Changes the records after a segment's header, which is the larger part of these files; keeps
   * the length.
   */
  Schema.TaggedStruct("Records", { file: File, mutations: Mutations }),
  // Checksums mainly protect against small changes, so half of all changes are of this kind.
  ...Array.from({ length: 8 }, () => Slight),
  Schema.TaggedStruct("Delete", { file: File }),
  Schema.TaggedStruct("Rename", { file: File, to: Schema.Literals(names) }),
  Schema.TaggedStruct("Copy", { file: File, to: Schema.Literals(names) }),
  Schema.TaggedStruct("Exchange", { file: File, with: File }),
  /** Replaces a file with one from another directory. */
  Schema.TaggedStruct("Foreign", { owner: whole(0, owners.length - 1), file: File, inPlaceOf: File }),
  Schema.TaggedStruct("Directory", { name: Schema.Literals(names) }),
  /** Changes a number in the header and corrects its checksum, which only a program could do. */
  Schema.TaggedStruct("Head", {
    file: File,
    at: Schema.Literals([8, 16, 18, 20, 22, 24, 26, 36, 38]),
    width: Schema.Literals([2, 4, 6]),
    odd: whole(0, oddNumbers.length - 1)
  })
])

const Input = Schema.Struct({
  owner: whole(0, 1),
  /**
   * Most inputs are read without taking the lock that keeps out other processes, because the lock
   * takes far longer than the rest.
   */
  way: Schema.Literals(["read", "read", "read", "read", "read", "open", "recover"]),
  changes: Schema.Array(Change).check(Schema.isMaxLength(4))
})
type Input = typeof Input.Type

/** Size of a segment's header. */
const headBytes = 4096

const nameAt = (tree: Tree, place: number): string => [...tree.keys()][place % Math.max(tree.size, 1)] ?? "nothing"

/**
 * Changes a number in the header of a segment or of the file with disk ids, and corrects the
 * checksum. Both have the checksum at byte 12. It covers the whole file except itself, or only the
 * header in a segment.
 */
const withHead = (bytes: Buffer, at: number, width: number, value: number): Buffer => {
  if (bytes.length < 64) return bytes
  const copy = Buffer.from(bytes)
  copy.subarray(0, headBytes).writeUIntBE(value % 256 ** width, at, width)
  // The last sector of a segment's header has a checksum of its own, except in version 2.
  const checkedBytes = copy.readUInt32BE(8) === 2 ? headBytes : headBytes - 512
  const head = copy.subarray(0, copy.toString("latin1", 0, 8) === "TITANWAL" ? checkedBytes : copy.length)
  head.writeUInt32BE(crc32(head.subarray(16), crc32(head.subarray(0, 12))), 12)
  return copy
}

const changed = (tree: Map<string, Buffer | undefined>, change: typeof Change.Type, all: ReadonlyArray<Kept>): void => {
  const name = "file" in change ? nameAt(tree, change.file) : ""
  const bytes = tree.get(name) ?? Buffer.alloc(0)
  switch (change._tag) {
    case "Bytes":
      return void tree.set(name, mutate(bytes, change.mutations, [...tree.values()].at(-1) ?? bytes))
    case "Slight": {
      const copy = Buffer.from(bytes)
      const from = copy.length > headBytes ? headBytes : 0
      const at = from + change.at % Math.max(copy.length - from, 1)
      if (copy.length > 0) copy.writeUInt8((copy[at] ?? 0) ^ (1 << change.bit), at)
      return void tree.set(name, copy)
    }
    case "Records": {
      const after = mutate(bytes.subarray(headBytes), change.mutations, bytes.subarray(headBytes, headBytes + 600))
      const records = Buffer.alloc(Math.max(bytes.length - headBytes, 0))
      records.set(after.subarray(0, records.length))
      return void tree.set(name, Buffer.concat([bytes.subarray(0, headBytes), records]))
    }
    case "Delete":
      return void tree.delete(name)
    case "Rename":
      tree.delete(name)
      return void tree.set(change.to, bytes)
    case "Copy":
      return void tree.set(change.to, bytes)
    case "Exchange": {
      const other = nameAt(tree, change.with)
      tree.set(name, tree.get(other) ?? Buffer.alloc(0))
      return void tree.set(other, bytes)
    }
    case "Foreign": {
      const theirs = all[change.owner]?.tree ?? new Map()
      return void tree.set(nameAt(tree, change.inPlaceOf), theirs.get(nameAt(theirs, change.file)) ?? bytes)
    }
    case "Directory":
      return void tree.set(change.name, undefined)
    case "Head":
      return void tree.set(name, withHead(bytes, change.at, change.width, oddNumbers[change.odd] ?? 0))
    default:
      return change satisfies never
  }
}

type Recovered = Pick<LostQuorum.Held, "entries" | "hardState" | "prev">

const isSame = (a: Buffer | undefined, b: Buffer | undefined): boolean =>
  a !== undefined && b !== undefined && a.equals(b)

/**
 * Returns whether bytes of a file are now zero or missing. If that hits the last record, it looks
 * like an interrupted write.
 */
const isZeroed = (before: Buffer | undefined, now: Buffer | undefined): boolean =>
  before === undefined || now?.length !== before.length || before.some((byte, at) => byte !== 0 && now[at] === 0)

/**
 * Returns the first write that may be the last one recovered. Each record proves those before it,
 * so an unchanged segment proves all writes up to its last record. A last segment without zeroed
 * bytes must be recovered completely or be refused.
 */
const leastFound = ({ tree, writes }: Kept, now: Tree): number => {
  const last = segmentsAmong(tree.keys()).at(-1)
  const proving = segmentsAmong(tree.keys()).filter((name) =>
    isSame(tree.get(name), now.get(name)) || (name === last && !isZeroed(tree.get(name), now.get(name)))
  )
  return writes.findLastIndex(({ segment }) => segment !== undefined && segment <= (proving.at(-1) ?? ""))
}

/**
 * Checks that the recovered state is what one of the writes left: its vote and its log, from the
 * recovered start.
 */
const judgeRecovered = (kept: Kept, now: Tree, { entries, hardState, prev }: Recovered): void => {
  for (const [i, { index, term }] of entries.entries()) {
    const before = entries[i - 1] ?? prev
    if (index !== before.index + 1 || term < before.term) {
      wrong(`entry ${index} of term ${term} follows ${before.index}`)
    }
  }
  const found = entries.map(textOf).join("\n")
  const write = kept.writes.findLastIndex(({ hardState: { term, votedFor }, log }) =>
    term === hardState.term && votedFor === hardState.votedFor && log.slice(prev.index).map(textOf).join("\n") === found
  )
  const said = `${JSON.stringify(hardState)} and ${found.replaceAll("\n", ", ").slice(0, 500)}`
  if (write === -1) wrong(`a vote and a log that never existed together: ${said}`)
  const least = leastFound(kept, now)
  if (write < least) wrong(`write ${write} is recovered, but write ${least} was acknowledged and is intact: ${said}`)
}

const outcomeOf = (directory: string, way: Input["way"]): Effect.Effect<Recovered, unknown> => {
  const hasSegments = segmentsAmong(Fs.readdirSync(directory)).length > 0
  if (way === "read" && hasSegments) {
    const none: HardState = { term: 0, votedFor: undefined }
    return Effect.map(
      recoverOnly(directory),
      ({ entries, hardState = none, isReset, prev, snapshot }) =>
        isReset && snapshot !== undefined
          ? { entries: [], hardState, prev: snapshot.last }
          : { entries, hardState, prev }
    )
  }
  if (way === "recover") {
    return Effect.scoped(
      Effect.gen(function*() {
        const found = yield* LostQuorum.examine(directory)
        if (found._tag !== "Alone") yield* LostQuorum.recover(found, { segmentBytes })
        return found.held
      })
    )
  }
  return Effect.scoped(
    Effect.gen(function*() {
      const storage = yield* Storage
      return yield* storage.recover(configuration)
    }).pipe(
      Effect.provide(Layer.fresh(StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes })), {
        local: true
      })
    )
  )
}

/** Far more than the size of all files in a directory. */
const memoryMax = 64 << 20

const property = (all: ReadonlyArray<Kept>, above: string) =>
  Effect.fnUntraced(function*({ changes, owner, way }: Input, tally: Tally) {
    for (const name of Fs.readdirSync(above)) Fs.rmSync(Path.join(above, name), { recursive: true })
    const directory = Path.join(above, "data")
    Fs.mkdirSync(directory)
    const kept = all[owner] ?? wrong("no such owner")
    const tree = new Map(kept.tree)
    for (const change of changes) changed(tree, change, all)
    writeTree(directory, tree)
    const before = treeOf(above)
    const memory = process.memoryUsage().arrayBuffers
    const exit = yield* Effect.exit(outcomeOf(directory, way))
    const taken = process.memoryUsage().arrayBuffers - memory
    if (taken > memoryMax) wrong(`${taken} bytes of memory were used`)
    if (Exit.isSuccess(exit)) {
      // A header that a program could have written is valid, so its content is believed.
      if (!changes.some(({ _tag }) => _tag === "Head")) judgeRecovered(kept, tree, exit.value)
      return tally.accept(way)
    }
    const error = Cause.squash(exit.cause)
    if (!(error instanceof StorageError)) return yield* Effect.failCause(exit.cause)
    if (changes.length === 0) wrong(`an unchanged directory is refused: ${error.message}`)
    if (!error.message.includes(above) || error.message.length > 2000) {
      wrong(`the refusal does not name the directory: ${error.message}`)
    }
    if (error.reason !== "DiskFull" && !isSameTree(treeOf(above), before)) {
      wrong(`refused as ${error.reason}, but the directory was changed: ${error.message}`)
    }
    tally.refuse(`${way}: ${error.reason}`)
  }, quietly)

export const files = boundary({
  name: "files",
  claim:
    "a directory that opens holds a state that it once had, whatever was damaged; one that is refused stays unchanged, and the error says why",
  casesInTest: 120,
  isLive: true,
  weight: 1,
  sees: ["read", "open", "recover", "read: Corrupt", "open: Corrupt", "recover: Corrupt"],
  inputs: Arbitrary.schema(Input),
  open: Effect.gen(function*() {
    const from = yield* temporaryDirectory
    const all: Array<Kept> = []
    for (const [i, owner] of owners.entries()) all.push(yield* write(Path.join(from, String(i)), owner))
    return property(all, yield* temporaryDirectory)
  })
})
