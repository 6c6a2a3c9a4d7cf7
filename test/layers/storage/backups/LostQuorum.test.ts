/**
 * Tests the recovery from a lost quorum: the directory of one of three servers starts a new
 * cluster of one, with all its data, even if power is lost in between.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { ofVoters, unknown } from "../../../../src/domain/Configuration.ts"
import type { EntryId } from "../../../../src/domain/Entry.ts"
import { command, type Entry } from "../../../../src/domain/Entry.ts"
import * as Numbering from "../../../../src/domain/Numbering.ts"
import * as LostQuorum from "../../../../src/layers/storage/backups/LostQuorum.ts"
import { indexAt } from "../../../../src/layers/storage/backups/Succession.ts"
import * as File from "../../../../src/layers/storage/wal/File.ts"
import * as SchemaLayout from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import * as SchemaNotes from "../../../../src/services/machine/encoding/SchemaNotes.ts"
import type { Storage, StorageError } from "../../../../src/services/Storage.ts"
import { runHere } from "../../../cli/titan.ts"
import { entryAt, reopen, session, writeOf } from "../../../contracts/storage.ts"
import { isSameTree, powerLossTrees, type Tree, treeOf, writeTree } from "../../directoryTree.ts"
import {
  content,
  directories,
  layerOf,
  log,
  segmentBytes,
  three,
  withoutConfigurations
} from "../../lostQuorumDirectories.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const recovered = (directory: string) =>
  Effect.scoped(Effect.gen(function*() {
    const found = yield* LostQuorum.examine(directory)
    return found._tag === "Alone" ? found.held : yield* LostQuorum.recover(found, { segmentBytes })
  }))

/**
 * Opens a recovered directory as its server would. Checks that the server is the only member, has
 * all its data at the old indices, and moves after every index that the others may have written.
 */
const isRecovered = Effect.fnUntraced(function*(
  directory: string,
  expected: {
    readonly snapshot: { readonly index: number }
    readonly content: Buffer | undefined
    readonly entries: ReadonlyArray<Entry>
  }
) {
  yield* session(layerOf(directory, "ignored"), (storage, found) =>
    Effect.gen(function*() {
      assert.match(storage.identity.clusterId, /^[0-9a-f]{8}-recovered-/)
      assert.isFalse(storage.knownDisks.isAdmitted)
      const alone = ofVoters(["n1"], new Map([["n1", "http://10.0.0.1:7101"]]))
      assert.deepStrictEqual(found.configuration, alone)
      assert.isUndefined(found.hardState.votedFor)
      assert.isAtLeast(found.hardState.term, Numbering.at(Date.UTC(2026, 5, 1)).firstTerm)
      assert.isUndefined(found.damage)
      assert.isAtLeast(found.movesTo ?? 0, 7 + Numbering.lostIndicesMax)
      assert.strictEqual(found.snapshot.last.index, expected.snapshot.index)
      assert.deepStrictEqual(JSON.stringify(found.entries), JSON.stringify(expected.entries))
      assert.deepStrictEqual(found.snapshot.configuration, alone)
      const reader = yield* storage.openSnapshot
      const pieces = reader === undefined ? undefined : yield* Stream.runCollect(reader.content)
      assert.deepStrictEqual(pieces && Buffer.concat([...pieces]), expected.content)
    })).pipe(quietly)
})

const below = (tree: Tree, name: string): Tree =>
  new Map(
    [...tree].flatMap(([path, bytes]) =>
      path.startsWith(`${name}/`) ? [[path.slice(name.length + 1), bytes] as const] : []
    )
  )

const refusal = (directory: string): Effect.Effect<StorageError> =>
  Effect.flip(Effect.scoped(LostQuorum.examine(directory))).pipe(Effect.orDie)

describe("the directory of one of three servers", () => {
  for (const [what, { fill, ...expected }] of Object.entries(directories)) {
    it.live(`${what} starts a cluster of one, and a backup of it is kept`, () =>
      Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const directory = Path.join(root, "n1")
        yield* fill(directory)
        const before = treeOf(root)
        const found = yield* Effect.scoped(LostQuorum.examine(directory))
        assert.isTrue(isSameTree(treeOf(root), before), "examine changed the directory")
        if (found._tag !== "Member") return assert.fail(found._tag)
        assert.deepStrictEqual(LostQuorum.lastHeld(found.held), {
          ...LostQuorum.lastHeld(found.held),
          term: 4,
          index: 7
        })
        yield* recovered(directory)
        yield* isRecovered(directory, expected)
        assert.strictEqual(found.backup, `${directory}.before-recovery`)
        assert.isTrue(isSameTree(below(treeOf(root), "n1.before-recovery"), below(before, "n1")))
        assert.sameMembers(Fs.readdirSync(root), ["n1", "n1.before-recovery"])
        // A second recovery has nothing to do.
        assert.strictEqual((yield* Effect.scoped(LostQuorum.examine(directory)))._tag, "Alone")
      }))
  }

  /** Recovers a new directory whose log ends at `last`, at this time. */
  const recoveredAt = Effect.fnUntraced(function*(last: EntryId, timeMs: number) {
    const directory = Path.join(yield* temporaryDirectory, "n1")
    yield* session(layerOf(directory), (storage) =>
      Effect.gen(function*() {
        const snapshot = yield* storage.prepareSnapshot?.({ last, configuration: three }, Stream.make(content)) ??
          Effect.die("no snapshot")
        yield* storage.persist({ ...writeOf([]), install: { snapshot, keepsLog: false } })
      }), three)
    const clock = Object.create(yield* Clock.Clock, { currentTimeMillis: { value: Effect.succeed(timeMs) } })
    const { hardState, movesTo } = yield* Effect.provideService(recovered(directory), Clock.Clock, clock)
    return { term: hardState.term, index: movesTo }
  }, quietly)

  const startMs = Date.UTC(2027, 0, 1)

  it.live("continues above a cluster that was restored a second before, although its own log is old", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* recoveredAt({ term: 3, index: 40 }, startMs + 1000), {
        term: Numbering.termAt(startMs) + 5,
        index: indexAt(startMs) + 131_072
      })
    }))

  it.live("continues at higher indices each time that a copy of a recovered directory is recovered", () =>
    Effect.gen(function*() {
      const last = { term: Numbering.termAt(startMs), index: indexAt(startMs) + 7 }
      for (const hours of [1, 2, 3]) {
        const { index } = yield* recoveredAt(last, startMs + hours * 3_600_000)
        assert.strictEqual(index, indexAt(startMs) + 3e9 + hours * 117_964_800)
      }
    }))

  it.live("keeps the note that its log must move, in every new file, until the log has moved", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "n1")
      yield* directories["with all of its log"].fill(directory)
      const { movesTo } = yield* recovered(directory)
      const large = (index: number): Entry => ({ term: 9, index, payload: command(Buffer.alloc(3000)) })
      const versions = () =>
        Fs.readdirSync(directory).filter((name) => name.endsWith(".wal"))
          .map((name) => Fs.readFileSync(Path.join(directory, name)).readUInt32BE(8))
      const before = versions().length
      for (const index of [8, 9, 10]) {
        yield* session(layerOf(directory), (storage) => storage.persist(writeOf([large(index)])))
        assert.strictEqual((yield* reopen(layerOf(directory))).movesTo, movesTo)
      }
      assert.isAbove(versions().length, before)
      assert.strictEqual(versions().at(-1), 5)
      const last = { term: 9, index: movesTo }
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          const snapshot = yield* storage.prepareSnapshot?.({ last, configuration: three }, Stream.make(content)) ??
            Effect.die("no snapshot")
          yield* storage.persist(writeOf([large(movesTo + 1)], undefined, { snapshot, keepsLog: false }))
          yield* storage.persist(writeOf([large(movesTo + 2)]))
          yield* storage.persist(writeOf([large(movesTo + 3)]))
        }))
      assert.isUndefined((yield* reopen(layerOf(directory))).movesTo)
      // Earlier programs can't read the file that the log moved in, and could read later ones.
      assert.strictEqual(versions().at(-1), 4)
    }).pipe(quietly))

  it.live("keeps the notes on the state machine", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "n1")
      const form = SchemaLayout.describe(Schema.String)
      const notes = { initial: new Uint8Array([1, 2, 3]), isUnsure: true, writers: [{ from: 3, form, isAlone: true }] }
      const notesOf = ({ machineNotes }: Storage["Service"]) => machineNotes ?? assert.fail("no notes")
      yield* session(layerOf(directory), (storage) =>
        Effect.andThen(
          storage.persist(writeOf(log)),
          notesOf(storage).write(SchemaNotes.notes.encode(notes))
        ), three)
      yield* recovered(directory)
      const found = yield* session(layerOf(directory), (storage) => notesOf(storage).read)
      assert.deepStrictEqual(found && SchemaNotes.notes.decode(found), notes)
    }).pipe(quietly))

  it.live("warns of a verdict, and leaves it behind, because the new cluster has no other state to differ from", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "n1")
      const verdict = JSON.stringify({ diverged: [{ machine: "orders", index: 3 }] })
      const notesOf = ({ verdictNotes }: Storage["Service"]) => verdictNotes ?? assert.fail("no notes")
      const verdictIn = (path: string) => session(layerOf(path), (storage) => notesOf(storage).read)
      yield* session(
        layerOf(directory),
        (storage) => Effect.andThen(storage.persist(writeOf(log)), notesOf(storage).write(Buffer.from(verdict))),
        three
      )
      const command = ["recover", "--data-dir", directory, "--as-single-node"]
      const warning = "WRONG STATE: on n1, orders differed from the majority at entry 3"
      assert.include((yield* runHere(command)).stderr, warning)
      const { stderr, stdout } = yield* runHere([...command, "--json"])
      assert.deepInclude(JSON.parse(stdout), JSON.parse(verdict))
      assert.include(JSON.parse(stderr), { _tag: "Usage" })
      assert.lengthOf((yield* recovered(directory)).entries, log.length)
      assert.isUndefined(yield* verdictIn(directory))
      assert.strictEqual(new TextDecoder().decode(yield* verdictIn(`${directory}.before-recovery`)), verdict)
      // This is the state of a recovery that was interrupted before its last step.
      Fs.renameSync(directory, `${directory}.recovered`)
      assert.include((yield* runHere(command)).stderr, warning)
    }).pipe(quietly))

  it.live("warns of a verdict that it can't read, and is recovered anyway", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "n1")
      yield* session(layerOf(directory), (storage) => storage.persist(writeOf(log)), three)
      const command = ["recover", "--data-dir", directory, "--as-single-node"]
      assert.deepInclude(JSON.parse((yield* runHere([...command, "--json"])).stdout), { diverged: [] })
      Fs.writeFileSync(Path.join(directory, "verdict"), "damaged")
      assert.include((yield* runHere(command)).stderr, "UNKNOWN STATE: the verdict of the last comparison on n1")
      const { stdout } = yield* runHere([...command, "--json", "--yes"])
      assert.include(JSON.parse(stdout), { done: true, diverged: null })
    }).pipe(quietly))

  // The third directory is left out, because its recovery makes the same changes as the second's.
  for (const [what, { fill, ...expected }] of Object.entries(directories).slice(0, 2)) {
    it.live(
      `${what} is completely recovered by a second attempt after a power loss at any point`,
      () =>
        Effect.gen(function*() {
          const root = yield* temporaryDirectory
          const directory = Path.join(root, "n1")
          yield* fill(directory)
          const before = below(treeOf(root), "n1")
          const { trees } = yield* powerLossTrees(root, recovered(directory))
          assert.isAbove(trees.length, 15)
          const tags = new Set<string>()
          for (const [i, tree] of trees.entries()) {
            writeTree(root, tree)
            const { _tag } = yield* Effect.scoped(LostQuorum.examine(directory))
            tags.add(_tag)
            // The server would start with an empty directory here, so it must detect the
            // interrupted recovery.
            const interrupted = yield* LostQuorum.findInterrupted(directory)
            assert.strictEqual(interrupted, _tag === "Interrupted" ? `${directory}.recovered` : undefined)
            yield* recovered(directory)
            yield* isRecovered(directory, expected)
            assert.sameMembers(Fs.readdirSync(root), ["n1", "n1.before-recovery"], `tree ${i}`)
            assert.isTrue(isSameTree(below(treeOf(root), "n1.before-recovery"), before), `tree ${i}`)
          }
          assert.sameMembers([...tags], ["Member", "Interrupted", "Alone"])
        }).pipe(quietly),
      { tags: "long/faults", timeout: 120_000 }
    )
  }

  it.live("is recovered from scratch if its server has run since an interrupted recovery", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const directory = Path.join(root, "n1")
      yield* directories["with all of its log"].fill(directory)
      const { trees } = yield* powerLossTrees(root, recovered(directory))
      const complete = trees.find((tree) => tree.has("n1.recovered") && tree.has("n1/000000000000001.wal"))
      writeTree(root, complete ?? assert.fail("no such tree"))
      const later = entryAt(4, 8)
      yield* session(layerOf(directory), (storage) => storage.persist(writeOf([later])))
      yield* recovered(directory)
      yield* isRecovered(directory, {
        ...directories["with all of its log"],
        entries: [...withoutConfigurations, later]
      })
    }).pipe(quietly))

  it.live("is recovered from scratch whatever files an earlier recovery left beside it", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const directory = Path.join(root, "n1")
      yield* directories["with all of its log"].fill(directory)
      for (const name of ["n1.recovering", "n1.recovered"]) {
        Fs.mkdirSync(Path.join(root, name))
        Fs.writeFileSync(Path.join(root, name, "000000000000001.wal"), "what a crash left")
      }
      yield* recovered(directory)
      yield* isRecovered(directory, directories["with all of its log"])
      assert.sameMembers(Fs.readdirSync(root), ["n1", "n1.before-recovery"])
    }).pipe(quietly))

  it.live("is found through a symbolic link, even after an interrupted recovery", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const directory = Path.join(root, "n1")
      const link = Path.join(root, "link")
      yield* directories["with all of its log"].fill(directory)
      Fs.symlinkSync("n1", link)
      const { directory: found } = yield* Effect.scoped(LostQuorum.examine(link))
      assert.strictEqual(found, directory)
      Fs.renameSync(directory, `${directory}.recovered`)
      assert.strictEqual((yield* Effect.scoped(LostQuorum.examine(link)))._tag, "Interrupted")
    }))

  it.live("keeps every earlier backup", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const directory = Path.join(root, "n1")
      for (const backups of [["n1.before-recovery"], ["n1.before-recovery", "n1.before-recovery-2"]]) {
        Fs.rmSync(directory, { recursive: true, force: true })
        yield* directories["with all of its log"].fill(directory)
        yield* recovered(directory)
        assert.sameMembers(Fs.readdirSync(root), ["n1", ...backups])
      }
    }))
})

describe("recovery refuses, and does not change,", () => {
  const refused = Effect.fnUntraced(function*(
    change: (directory: string) => Effect.Effect<unknown, StorageError>,
    fill: (directory: string) => Effect.Effect<unknown, StorageError> = directories["with all of its log"].fill
  ) {
    const directory = Path.join(yield* temporaryDirectory, "n1")
    yield* fill(directory)
    yield* change(directory)
    const before = treeOf(Path.dirname(directory))
    const error = yield* refusal(directory)
    assert.isTrue(isSameTree(treeOf(Path.dirname(directory)), before))
    assert.include(error.message, "Nothing was changed")
    return error
  })
  const damage = (pattern: RegExp, at: number) => (directory: string) =>
    Effect.sync(() => {
      const name = Fs.readdirSync(directory).find((one) => pattern.test(one)) ?? assert.fail("no such file")
      const bytes = Fs.readFileSync(Path.join(directory, name))
      bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at)
      Fs.writeFileSync(Path.join(directory, name), bytes)
    })
  const nothing = () => Effect.void

  it.live("a missing or empty directory, and one of a server without a log", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      assert.include((yield* refusal(Path.join(root, "none"))).message, "does not exist")
      assert.include((yield* refusal(root)).message, "does not contain the state of a server")
      for (const configuration of [unknown, three]) {
        const fresh = (directory: string) => reopen(layerOf(directory), configuration)
        assert.include((yield* refused(nothing, fresh)).message, "the log of n1")
      }
    }))

  it.live("the directory of a running server", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "n1")
      yield* directories["with all of its log"].fill(directory)
      const error = yield* session(layerOf(directory), () => refusal(directory))
      assert.strictEqual(error.reason, "Locked")
    }))

  it.live("a damaged log, a damaged snapshot that the log needs, and a damaged file of known disks", () =>
    Effect.gen(function*() {
      const { fill } = directories["with a snapshot"]
      const knowing = (directory: string) =>
        Effect.andThen(
          fill(directory),
          session(layerOf(directory), (storage) => storage.rememberDisks({ isAdmitted: true, disks: new Map() }))
        )
      const inLog = yield* refused(damage(/wal$/, 4100))
      assert.deepInclude(inLog, { reason: "Corrupt" })
      assert.include(inLog.message, "is damaged at byte 4096")
      const inSnapshot = yield* refused(damage(/snapshot$/, 1000), fill)
      assert.deepInclude(inSnapshot, { reason: "Corrupt" })
      assert.include(inSnapshot.message, "Recover another server")
      assert.deepInclude(yield* refused(damage(/^disks$/, 30), knowing), { reason: "Corrupt" })
    }).pipe(quietly))

  it.live.skipIf(process.platform !== "linux")(
    "a mount point, because it can't be replaced",
    () =>
      Effect.gen(function*() {
        assert.isTrue(yield* File.isMountPoint("/proc"))
        assert.isFalse(yield* File.isMountPoint(yield* temporaryDirectory))
      })
  )
})
