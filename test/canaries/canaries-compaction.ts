/**
 * Snapshots in the core (paper §7, rule M2): which entries they allow the log to delete, and what
 * an installed snapshot replaces.
 */
import type { Canary } from "./canaries.ts"

const compaction = "test/domain/Compaction.test.ts"
const install = "test/domain/CompactionInstall.test.ts"
const limits = "test/domain/CompactionLogLimits.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "M2a",
    rule: "M2",
    bug: "a snapshot contains no voters",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "const configuration = configurationAt(state(), last.index)",
    replace: "const configuration = { ...configurationAt(state(), last.index), voters: [] }",
    caughtBy: "simulation",
    property: /^(?:a snapshot has the configuration in force|Liveness)/
  },
  {
    id: "M2b",
    rule: "M2",
    bug: "a snapshot contains all voters except the server that took it",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "const configuration = configurationAt(state(), last.index)",
    replace: `const configuration = {
        ...configurationAt(state(), last.index),
        voters: configurationAt(state(), last.index).voters.filter((voter) => voter !== state().id)
      }`,
    caughtBy: "simulation",
    property: /^a snapshot has the configuration in force \(M2\)/
  },
  {
    id: "M2c",
    rule: "M2",
    bug: "the configuration of an installed snapshot does not take effect",
    file: "src/domain/Compaction.ts",
    find: ": ConfigurationHistory.beginning({ index: last.index, configuration: known(follower, snapshot) })",
    replace: ": ConfigurationHistory.beginning({ index: last.index, configuration: follower.configuration.latest })",
    caughtBy: "tests",
    tests: [install],
    property: /its configuration in force \(rule M2\)/
  },
  {
    id: "M2d",
    rule: "M2",
    bug: "after a restart, configurations in the log are ignored",
    file: "src/domain/NodeState.ts",
    find: "      configurationsIn(entries)\n    ),",
    replace: "      []\n    ),",
    caughtBy: "simulation",
    property: /^the configuration is a function of snapshot and log \(M2\)/
  },
  {
    id: "M2e",
    rule: "M2",
    bug: "after a restart, the log starts with the configuration of a later snapshot",
    file: "src/domain/NodeState.ts",
    find: "ConfigurationHistory.beginning({ index: prev.index, configuration: options.configuration })",
    replace: "ConfigurationHistory.beginning({ index: prev.index, configuration: snapshot.configuration })",
    caughtBy: "simulation",
    property: /^the configuration is a function of snapshot and log \(M2\)/
  },
  {
    id: "M2f",
    rule: "M2",
    bug: "a compacted log starts with the wrong configuration",
    file: "src/domain/Compaction.ts",
    find: "configuration: configurationAt(state, index) }",
    replace: "configuration: { ...configurationAt(state, index), voters: [state.id] } }",
    caughtBy: "tests",
    tests: [compaction],
    property: /rule M2: records the configuration that is in force at the log's new start/
  },
  {
    id: "S1a",
    rule: "snapshot",
    bug: "the log is compacted up to the commit index, beyond the end of the snapshot",
    file: "src/domain/Compaction.ts",
    find: "compact(next, indexForReceivers(state, tailIndex), turn)",
    replace: "compact(next, state.commitIndex, turn)",
    caughtBy: "simulation",
    property: /^a snapshot stands for all that is compacted/
  },
  {
    id: "S1b",
    rule: "snapshot",
    bug: "the log is compacted up to the last applied entry, beyond the end of the snapshot",
    file: "src/domain/Compaction.ts",
    find: "compact(next, indexForReceivers(state, tailIndex), turn)",
    replace: "compact(next, state.lastApplied, turn)",
    caughtBy: "simulation",
    property: /^a snapshot stands for all that is compacted/
  },
  {
    id: "S1c",
    rule: "snapshot",
    bug: "the log is compacted when a snapshot is requested, not when it is taken",
    file: "src/domain/Compaction.ts",
    find: "  return { ...state, isTakingSnapshot: true }",
    replace: "  return compact({ ...state, isTakingSnapshot: true }, state.lastApplied, turn)",
    caughtBy: "simulation",
    property: /^a snapshot stands for all that is compacted/
  },
  {
    id: "S1d",
    rule: "snapshot",
    bug: "compaction keeps no entries for followers that are slightly behind",
    file: "src/domain/Compaction.ts",
    find: "while (index > log.prev.index && last.index - index < logTailEntriesMax) {",
    replace: "while (index > last.index) {",
    caughtBy: "tests",
    tests: [compaction],
    property: /keeps the last logTailEntriesMax entries as a tail/
  },
  {
    id: "S1e",
    rule: "L7",
    bug: "the log is compacted while a follower receives the snapshot after which it needs those entries",
    file: "src/domain/Compaction.ts",
    find: "if (isReceiving || isJoining) index",
    replace: "if (isJoining) index",
    caughtBy: "tests",
    tests: ["test/domain/CompactionSnapshots.test.ts"],
    property: /compaction is postponed once for a follower/
  },
  {
    id: "S1f",
    rule: "L7",
    bug: "a leader that compacts its log continues to send entries that it no longer has",
    file: "src/domain/Compaction.ts",
    find: "if (known.nextIndex <= index && known._tag !== \"Snapshot\") progress.set",
    replace: "if (known.nextIndex < 0) progress.set",
    caughtBy: "simulation",
    property: /^what is to be sent is in the log, or a snapshot is sent \(L7\)/
  },
  {
    id: "S1g",
    rule: "snapshot",
    bug: "an older snapshot that is finished late replaces the current one",
    file: "src/domain/Compaction.ts",
    find: "if (snapshot.last.index < state.snapshot.last.index) return taken",
    replace: "",
    caughtBy: "tests",
    tests: [compaction],
    property: /drops nothing if the snapshot is not later than the present one/
  },
  {
    id: "S1h",
    rule: "snapshot",
    bug: "no further snapshot is taken after the first one",
    file: "src/domain/Compaction.ts",
    find: "const taken: NodeState = { ...state, isTakingSnapshot: false }",
    replace: "const taken: NodeState = state",
    caughtBy: "tests",
    tests: [compaction],
    property: /only after the running snapshot has ended/
  },
  {
    id: "S1i",
    rule: "snapshot",
    bug: "a compacted log forgets where its terms start",
    file: "src/domain/Log.ts",
    find: "...log.terms.filter((run) => run.index > index + 1)]",
    replace: "]",
    caughtBy: "simulation",
    property: /^(?:Log Matching|State Machine Safety|Leader Completeness|a committed entry stays|a leader)/
  },
  {
    id: "S1j",
    rule: "snapshot",
    bug: "a compacted log is off by one within its first chunk",
    file: "src/domain/Log.ts",
    find: "const offset = dropped % chunkSize",
    replace: "const offset = Math.max(0, dropped % chunkSize - 1)",
    caughtBy: "simulation",
    property: /^(?:indices are positions|Log Matching|State Machine Safety)/
  },
  {
    id: "S1k",
    rule: "snapshot",
    bug: "a log that is compacted completely forgets the term of its last entry",
    file: "src/domain/Log.ts",
    find: "if (next === undefined) return empty(prev)",
    replace: "if (next === undefined) return empty({ term: 0, index })",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "S1l",
    rule: "L10",
    bug: "a large state postpones the next snapshot without limit",
    file: "src/domain/Compaction.ts",
    find: "if (2 * entries >= logEntriesMax || 2 * unsnapshottedBytes >= logBytesMax || isFull(state)) return true",
    replace: "void [logBytesMax, logEntriesMax]",
    caughtBy: "tests",
    tests: [limits],
    property: /is postponed if the last one was large/
  },
  {
    id: "S1m",
    rule: "L10",
    bug: "a leader accepts commands although its log is full",
    file: "src/domain/Proposing.ts",
    find: "Compaction.isFull(state) ? [] : proposals",
    replace: "proposals",
    caughtBy: "tests",
    tests: [limits],
    property: /refuses commands and new sessions as Overloaded/
  },
  {
    id: "S1n",
    rule: "L10",
    bug: "a follower accepts entries although its log is full",
    file: "src/domain/Replication.ts",
    find: "lastNewIndex > follower.log.lastIndex && Compaction.isMakingRoom(follower)",
    replace: "lastNewIndex < 0",
    caughtBy: "tests",
    tests: [limits],
    property: /takes no more entries, and the others go on without it/
  },
  {
    id: "S1o",
    rule: "L10",
    bug: "a follower whose log fills up after its last entry was applied never takes a snapshot",
    file: "src/domain/Replication.ts",
    find: "return Compaction.makeRoom(follower, turn)",
    replace: "return follower",
    caughtBy: "tests",
    tests: [limits],
    property: /takes a snapshot when it refuses entries/
  },
  {
    id: "S1p",
    rule: "L10",
    bug: "a leader keeps a full log for a follower that receives a snapshot, and accepts no more commands",
    file: "src/domain/Compaction.ts",
    find: "const compacted = isFull(kept) ? compact(kept, tailIndex, turn) : kept",
    replace: "const compacted = kept",
    caughtBy: "tests",
    tests: [limits],
    property: /does not keep entries for a follower that still receives the previous snapshot/
  },
  {
    id: "S2a",
    rule: "L4",
    bug: "a follower that has compacted the entries of a message acknowledges its whole log",
    file: "src/domain/Replication.ts",
    find:
      "if (message.prev.index < follower.log.prev.index) {\n    acknowledge(follower, from, message, follower.commitIndex, turn)",
    replace:
      "if (message.prev.index < follower.log.prev.index) {\n    acknowledge(follower, from, message, follower.log.lastIndex, turn)",
    caughtBy: "tests",
    tests: ["test/domain/CompactionSnapshots.test.ts"],
    property: /acknowledges up to its commit index/
  },
  {
    id: "I1a",
    rule: "L3",
    bug: "an installed snapshot keeps a log that conflicts with it",
    file: "src/domain/Compaction.ts",
    find: "const keepsLog = Log.matches(follower.log, last)",
    replace: "const keepsLog = last.index <= follower.log.lastIndex",
    caughtBy: "simulation",
    property: /^(?:State Machine Safety|Log Matching|Leader Completeness|an entry that counts as matched|Durability)/
  },
  {
    id: "I1b",
    rule: "L3",
    bug: "an installed snapshot discards later entries although the log contains its last entry",
    file: "src/domain/Compaction.ts",
    find: "const keepsLog = Log.matches(follower.log, last)",
    replace: "const keepsLog = false",
    caughtBy: "simulation",
    property: /^(?:Liveness|Durability|Leader Completeness|an entry that counts as matched)/
  },
  {
    id: "I1c",
    rule: "L3",
    bug: "the disk discards the log of an installed snapshot although the core keeps it",
    file: "src/domain/Compaction.ts",
    find: "turn.install = { snapshot, keepsLog }",
    replace: "turn.install = { snapshot, keepsLog: false }",
    caughtBy: "simulation",
    property:
      /^(?:the contract of Storage is kept|Durability|an entry that counts as matched|the configuration is a function)/
  },
  {
    id: "I1d",
    rule: "L3",
    bug: "a snapshot at or below the commit index is installed",
    file: "src/domain/Compaction.ts",
    find: ": last.index <= follower.commitIndex) {",
    replace: ": last.index < 0) {",
    caughtBy: "tests",
    tests: [install],
    property: /at or below the commit index it changes nothing/
  },
  {
    id: "I1e",
    rule: "L7",
    bug: "a snapshot at or below the commit index is not acknowledged",
    file: "src/domain/Compaction.ts",
    find: "if (!needsSnapshot(follower)) acknowledge(follower, from, follower.commitIndex, turn)",
    replace: "",
    caughtBy: "tests",
    tests: [install],
    property: /is acknowledged so that the leader continues \(rule L7\)/
  },
  {
    id: "I1f",
    rule: "snapshot",
    bug: "a snapshot from a leader of an older term is installed",
    file: "src/domain/Step.ts",
    find: "if (term < state.term || !isBelievable(state, term)) {",
    replace: "if (!isBelievable(state, term)) {",
    caughtBy: "simulation",
    property: /^(?:only the events of rule V10 postpone an election|Election Safety)/
  },
  {
    id: "I1g",
    rule: "snapshot",
    bug: "a server does not adopt the newer term of a leader that sends a snapshot",
    file: "src/domain/Step.ts",
    find: "const current = term > state.term ? adoptTerm(state, term, from, turn) : state",
    replace: "const current = state",
    caughtBy: "tests",
    tests: [install],
    property: /a follower adopts a newer term, writes it with the snapshot/
  },
  {
    id: "I2a",
    rule: "L6",
    bug: "an installed snapshot is acknowledged before it is durable",
    file: "src/domain/Compaction.ts",
    find: "Turn.sendAfterSync(turn, from, {",
    replace: "Turn.send(turn, from, {",
    caughtBy: "simulation",
    property: /^AppendEntriesResponse waits for the disk \(L6, V1\)/
  },
  {
    id: "I2b",
    rule: "snapshot",
    bug: "a snapshot is installed, but the state machine is not restored from it",
    file: "src/domain/Step.ts",
    find:
      `if (turn.install !== undefined) commands.push({ _tag: "Restore", last: turn.install.snapshot.last })\n  else if`,
    replace: "if (turn.install === undefined)\n    if",
    caughtBy: "simulation",
    property: /^what becomes committed is applied/
  },
  {
    id: "I2c",
    rule: "snapshot",
    bug: "a second copy of a snapshot deletes the file of the one that is being installed",
    file: "src/domain/Compaction.ts",
    find: "if (!mayBeInstalling && !mayBegin) turn.commands.push",
    replace: "turn.commands.push",
    caughtBy: "tests",
    tests: [install],
    property: /is kept if it duplicates one that is being installed/
  },
  {
    id: "S1w",
    rule: "R4",
    bug: "the entries that are kept in little memory lose the numbers of their sessions",
    file: "src/domain/PackedEntries.ts",
    find: "numbers[at + 3] = sequenced.sequence",
    replace: "numbers[at + 3] = 1",
    caughtBy: "tests",
    tests: ["test/domain/Log.test.ts"],
    property: /has the same entries in less memory/
  },
  {
    id: "V10h",
    rule: "V10",
    bug: "the pieces of a snapshot do not postpone the election",
    file: "src/domain/Step.ts",
    find: ": followLeader(current, from, turn)",
    replace: ": becomeFollower(current, from, turn)",
    caughtBy: "simulation",
    property:
      /^(?:term, log and leader stickiness decide a pre-vote|a server that hears a leader|term, log and the one vote)/
  },
  {
    id: "V10i",
    rule: "V10",
    bug: "a received snapshot postpones the election after its check, however long that took",
    file: "src/domain/Step.ts",
    find: "Compaction.onSnapshotReceived(becomeFollower(current, from, turn), from, event.snapshot, turn)",
    replace: "Compaction.onSnapshotReceived(followLeader(current, from, turn), from, event.snapshot, turn)",
    caughtBy: "simulation",
    property: /^only the events of rule V10 postpone an election \(V10\)/
  }
]
