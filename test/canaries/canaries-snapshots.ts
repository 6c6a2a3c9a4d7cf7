/**
 * Snapshots in the driver: bugs in their content, in their storage on disk, and in the replacement
 * of the state, which must happen completely, once and at the right time.
 */
import type { Canary } from "./canaries.ts"

const kvSnapshot = "test/layers/kv/store/Content.test.ts"
const snapshots = "test/services/RaftNodeSnapshots.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "B1a",
    rule: "snapshot",
    bug: "a snapshot names one entry more than its state has applied",
    file: "src/services/node/apply/Applier.ts",
    find: "Effect.succeed({ last, level, content })",
    replace: "Effect.succeed({ last: { ...last, index: last.index + 1 }, level, content })",
    caughtBy: "simulation",
    property: /^(?:a snapshot stands for committed entries|the contract of Storage is kept)/
  },
  {
    id: "B1b",
    rule: "snapshot",
    bug: "a snapshot names one entry less than its state has applied",
    file: "src/services/node/apply/Applier.ts",
    find: "Effect.succeed({ last, level, content })",
    replace: "Effect.succeed({ last: { ...last, index: last.index - 1 }, level, content })",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "B1c",
    rule: "snapshot",
    bug: "a snapshot has the leader's term instead of the term of its last entry",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "storage.saveSnapshot(captured.of",
    replace: "storage.saveSnapshot({ ...captured.of, last: { ...captured.of.last, term: state().term } }",
    caughtBy: "simulation",
    property: /^a snapshot stands for committed entries/
  },
  {
    id: "B2a",
    rule: "snapshot",
    bug: "the store's snapshot is the live map, which later writes change",
    file: "src/layers/kv/store/Snapshots.ts",
    find: "const keys = state.keys.view()",
    replace: "const { keys } = state",
    caughtBy: "tests",
    tests: [kvSnapshot],
    property: /does not change while every one of its 5,000 keys is written or deleted/
  },
  {
    id: "B2b",
    rule: "snapshot",
    bug: "a restored store keeps keys that are not in the snapshot",
    file: "src/layers/kv/store/LocalStore.ts",
    find: "        this.#state = state\n",
    replace: "        for (const [key, stored] of this.#state.keys.entries()) {\n"
      + "          if (!state.keys.has(key)) state.restoreKey(key, stored)\n        }\n        this.#state = state\n",
    caughtBy: "simulation",
    property: /^(?:Liveness|Linearizability|every server gets the same result from an entry)/
  },
  {
    id: "B2c",
    rule: "snapshot",
    bug: "a restored store forgets its last revision",
    file: "src/layers/kv/store/Snapshots.ts",
    find: "state.revision = lastRevision",
    replace: "void lastRevision",
    caughtBy: "simulation",
    property: /^(?:Liveness|Linearizability|Revisions rise|a stale answer)/
  },
  {
    id: "B2d",
    rule: "snapshot",
    bug: "a snapshot of a reducer contains another state than that at the time of taking it",
    file: "src/services/machine/versions/RunningVersion.ts",
    find: "const state = content.write(held.capture(),",
    replace: "const state = content.write(this.current.definition.reducer.initial,",
    caughtBy: "tests",
    tests: ["test/services/StateMachine.test.ts"],
    property: /snapshot/
  },
  {
    id: "B3a",
    rule: "snapshot",
    bug: "the state is restored before the installed snapshot is durable",
    file: "src/services/node/loops/Interpreter.ts",
    find: "return persister.submit(emptyWrite, [command])",
    replace: `return command._tag === "Restore"
        ? Effect.sync(() => parts.applier.restore(command.last))
        : persister.submit(emptyWrite, [command])`,
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|no defects|Liveness)/
  },
  {
    id: "B3b",
    rule: "snapshot",
    bug: "the state is not replaced by an installed snapshot",
    file: "src/services/node/loops/Interpreter.ts",
    find: "parts.applier.restore(command.last)",
    replace: "",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "B3c",
    rule: "snapshot",
    bug: "entries that a restored snapshot contains are applied again",
    file: "src/services/node/apply/Applier.ts",
    find: "    ;({ last, level, sessions } = restored)\n",
    replace: "    ;({ level, sessions } = restored)\n    last = { ...to, index: to.index - 1 }\n",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|no defects|Liveness)/
  },
  {
    id: "B3d",
    rule: "snapshot",
    bug: "the entry after a restored snapshot is skipped",
    file: "src/services/node/apply/Applier.ts",
    find: "    ;({ last, level, sessions } = restored)\n",
    replace: "    ;({ level, sessions } = restored)\n    last = { ...restored.last, index: restored.last.index + 1 }\n",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "B3f",
    rule: "snapshot",
    bug: "a restarted server applies entries again that its snapshot contains",
    file: "src/services/node/apply/Applier.ts",
    find: "{ last: reader.snapshot.last, ...yield*",
    replace: "{ last: { term: 0, index: reader.snapshot.last.index - 1 }, ...yield*",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|Liveness)/
  },
  {
    id: "B3g",
    rule: "snapshot",
    bug: "a restarted server does not restore its snapshot",
    file: "src/services/node/recovery/NodeRecovery.ts",
    find: "stored.snapshot.last.index > 0",
    replace: "stored.snapshot.last.index < 0",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|the feature level only rises|Liveness)/
  },
  {
    id: "B3h",
    rule: "snapshot",
    bug: "the log is searched for entries that an installed snapshot has replaced",
    file: "src/services/node/apply/Applier.ts",
    find: "if (from <= log.prev.index) return undefined",
    replace: "",
    caughtBy: "simulation",
    property: /^no defects/
  },
  {
    id: "B3i",
    rule: "R4",
    bug: "commands whose entries a snapshot has replaced are reported as not applied",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: "for (const [, id] of replaced) this.#expireOne(id)",
    replace: `this.refuse(replaced.map(([, id]) => id), { _tag: "NotLeader", leaderId: undefined })`,
    caughtBy: "tests",
    tests: ["test/services/node/waiting/PendingRequests.test.ts"],
    property: /snapshot/
  },
  {
    id: "B4a",
    rule: "L6",
    bug: "a snapshot counts as complete before it is durable",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "    taken = yield* storage.saveSnapshot(",
    replace: `    offer({ _tag: "SnapshotTaken", snapshot: { ...captured.of, sizeBytes: 1 } })
    taken = yield* storage.saveSnapshot(`,
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/Compactor.test.ts"],
    property: /reports a snapshot once it is durable/
  },
  {
    id: "B4b",
    rule: "L6",
    bug: "a snapshot request is answered before the snapshot is durable",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "return answer(parts, job.taken, take(false))",
    replace: `Deferred.doneUnsafe(job.taken, Effect.succeed(state().snapshot))
        return answer(parts, job.taken, take(false))`,
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/Compactor.test.ts", "test/services/RaftNodeSnapshots.test.ts"],
    property: /asked/
  },
  {
    id: "B4c",
    rule: "snapshot",
    bug: "every snapshot request gets the answer of the first one",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "        requested = undefined\n",
    replace: "",
    caughtBy: "tests",
    tests: [snapshots],
    property: /takes a snapshot when it is asked to, and none where there is nothing new/
  },
  {
    id: "B4d",
    rule: "snapshot",
    bug: "a server takes no more snapshots after an installed one has overtaken its own",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "      return skip(parts, latest)",
    replace: "      return latest",
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/Compactor.test.ts"],
    property: /tells its core/
  },
  {
    id: "B5a",
    rule: "D4",
    bug: "writes before and after an installed snapshot are merged",
    file: "src/services/node/loops/Persister.ts",
    find: "if (bytes + size > groupBytesMax || job.write.install !== undefined) {",
    replace: "if (bytes + size > groupBytesMax) {",
    caughtBy: "simulation",
    property:
      /^(?:the contract of Storage is kept|no defects|a match is durable first|entries are applied in order, each once)/
  },
  {
    id: "B5b",
    rule: "D4",
    bug: "a merged write loses the snapshot that it installs",
    file: "src/domain/Command.ts",
    find: "const install = writes[0]?.install",
    replace: "const install = writes.length > 1 ? undefined : writes[0]?.install",
    caughtBy: "simulation",
    property: /^(?:the contract of Storage is kept|no defects|a match is durable first)/
  },
  {
    id: "B6b",
    rule: "snapshot",
    bug: "after a crash during the installation of a snapshot, the old log is used again",
    file: "src/layers/storage/StorageMemory.ts",
    find: "if (snapshot.last.index > 0 && !SnapshotFormat.logContains(snapshot.last, disk.prev, disk.entries)) {",
    replace: "if (snapshot.last.index < 0) {",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageMemory.test.ts", "test/layers/storage/StorageMemorySnapshot.test.ts"],
    property: /and recovery completes the reset/
  },
  {
    id: "B6c",
    rule: "snapshot",
    bug: "a log counts as matching its snapshot if it is long enough, even if its terms differ",
    file: "src/layers/wire/SnapshotFormat.ts",
    find: "(last.index === prev.index ? prev : entries[last.index - prev.index - 1])?.term === last.term",
    replace: "(last.index === prev.index ? prev : entries[last.index - prev.index - 1]) !== undefined",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageMemory.test.ts", "test/layers/storage/StorageMemorySnapshot.test.ts"],
    property: /long enough but has diverged/
  },
  {
    id: "B6d",
    rule: "snapshot",
    bug: "the checksum of a snapshot is not compared",
    file: "src/layers/wire/SnapshotFormat.ts",
    find: "if (trailer.readUInt32BE(6) !== crc) return",
    replace: "if (crc < 0) return",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "B6e",
    rule: "snapshot",
    bug: "a received snapshot is not compared with its announcement",
    file: "src/layers/storage/StorageMemory.ts",
    find: "const problem = SnapshotFormat.mismatch(checker.end(), snapshot, this.#disk.identity.clusterId)",
    replace: "const problem = checker.end() === undefined ? \"\" : undefined",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageMemory.test.ts", "test/layers/storage/StorageMemorySnapshot.test.ts"],
    property: /differs from the announced one/
  },
  {
    id: "B6f",
    rule: "snapshot",
    bug: "an older snapshot replaces a newer one",
    file: "src/layers/storage/MemoryDisk.ts",
    find: "  if (snapshot.last.index < disk.snapshot.last.index) return\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageMemory.test.ts", "test/layers/storage/StorageMemorySnapshot.test.ts"],
    property: /with the highest index stays the latest/
  },
  {
    id: "B6g",
    rule: "M2",
    bug: "a restarted log on disk keeps its old first configuration",
    file: "src/layers/storage/MemoryDisk.ts",
    find: "  disk.configuration = configuration\n  disk.entries.length = 0",
    replace: "  disk.entries.length = 0",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageMemory.test.ts", "test/layers/storage/StorageMemorySnapshot.test.ts"],
    property: /without keepsLog empties the log/
  }
]
