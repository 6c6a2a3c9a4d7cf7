/**
 * Followers whose missing entries were compacted (rule L7): bugs that send them snapshots forever,
 * or none. Also servers that have a log but no state because their own snapshot is damaged, and
 * logs that have lost a file.
 */
import type { Canary } from "./canaries.ts"

const damage = "test/domain/CompactionDamage.test.ts"
const snapshots = "test/domain/CompactionSnapshots.test.ts"
const closing = "test/layers/storage/StorageFileClosing.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "P2a",
    rule: "L7",
    bug: "a follower that has installed a snapshot receives no more entries",
    file: "src/domain/Replication.ts",
    find: "if (progress.matchIndex >= state.log.prev.index) {",
    replace: "if (progress.matchIndex < 0) {",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "P2b",
    rule: "L7",
    bug: "a follower whose entries were compacted receives no snapshot",
    file: "src/domain/Pipeline.ts",
    find: "if (progress.nextIndex <= state.log.prev.index) return sendSnapshot(state, peer, progress, turn)",
    replace: "if (progress.nextIndex <= state.log.prev.index) return state",
    caughtBy: "simulation",
    property: /^(?:Liveness|what is to be sent is in the log)/
  },
  {
    id: "P2d",
    rule: "L7",
    bug: "a leader marks a follower as receiving a snapshot but sends none",
    file: "src/domain/Pipeline.ts",
    find: `turn.commands.push({ _tag: "SendSnapshot", to: peer })`,
    replace: "void turn",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "P2e",
    rule: "L7",
    bug: "a follower that receives a snapshot receives no heartbeats",
    file: "src/domain/Pipeline.ts",
    find: "  // The log knows no terms before its start.",
    replace: `  if (progress._tag === "Snapshot") return\n  //`,
    caughtBy: "tests",
    tests: [snapshots],
    property: /sends only heartbeats during the transfer/
  },
  {
    id: "P2f",
    rule: "L7",
    bug: "a follower that installed a snapshot too old for the log receives no other one",
    file: "src/domain/Replication.ts",
    find: "return progress.matchIndex >= progress.snapshotIndex\n",
    replace: "return progress.matchIndex < 0\n",
    caughtBy: "tests",
    tests: [snapshots],
    property: /if a snapshot is outdated when it is installed/
  },
  {
    id: "P2g",
    rule: "L7",
    bug: "a follower receives no other snapshot if the first was too old and its acknowledgement was lost",
    file: "src/domain/Replication.ts",
    find: "    return isTooOld\n",
    replace: "    return isTooOld && progress.matchIndex < 0\n",
    caughtBy: "tests",
    tests: [snapshots],
    property: /if an outdated snapshot's acknowledgement is lost/
  },
  {
    id: "P2h",
    rule: "L7",
    bug: "a lost connection ends the transfer of a snapshot",
    file: "src/domain/Replication.ts",
    find: `  if (progress._tag === "Snapshot") return state\n`,
    replace: "",
    caughtBy: "tests",
    tests: [snapshots],
    property: /PeerLost changes nothing about that/
  },
  {
    id: "N1a",
    rule: "snapshot",
    bug: "a server that has lost its state commits entries that it cannot apply",
    file: "src/domain/Replication.ts",
    find: "if (hasLostState) return stored",
    replace: "",
    caughtBy: "simulation",
    property: /^(?:commitIndex never falls|Liveness|entries are applied in order)/
  },
  {
    id: "N1l",
    rule: "L7",
    bug: "a server that has lost its state acknowledges no entries, although the majority needs it",
    file: "src/domain/Replication.ts",
    find: "if (hasLostState && message.entries.length === 0) {",
    replace: "if (hasLostState) {",
    caughtBy: "tests",
    tests: [damage],
    property: /commits entries with that server's help/
  },
  {
    id: "N1b",
    rule: "snapshot",
    bug: "a server that has lost its state becomes a candidate",
    file: "src/domain/Election.ts",
    find: "if (!mayStandForElection(state) || needsSnapshot(state)",
    replace: "if (!mayStandForElection(state)",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "N1c",
    rule: "L7",
    bug: "a server that has lost its state does not tell the leader",
    file: "src/domain/Replication.ts",
    find: `  if (hasLostState && message.entries.length === 0) {
    Turn.send(turn, from, needsSnapshotAnswer(follower, message))`,
    replace: "  if (hasLostState && message.entries.length === 0) {",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "N1d",
    rule: "L7",
    bug: "a leader sends no snapshot to a follower that has lost its state",
    file: "src/domain/Compaction.ts",
    find: `  turn.commands.push({ _tag: "SendSnapshot", to: from })
  return Pipeline`,
    replace: "  return Pipeline",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "N1e",
    rule: "L7",
    bug: "a leader sends a follower a snapshot that ends before the follower's log starts",
    file: "src/domain/Compaction.ts",
    find: "if (state.snapshot.last.index < Math.max(prevIndex, 1))",
    replace: "if (state.snapshot.last.index < 1)",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /gets a new one from the leader if the leader's latest one does not reach far enough/
  },
  {
    id: "N1f",
    rule: "L7",
    bug: "a leader whose snapshot ends before a follower's log starts takes no new one for it",
    file: "src/domain/Compaction.ts",
    find: "return state.lastApplied < prevIndex ? state : takeSnapshot(state, turn)",
    replace: "return state",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /gets a new one from the leader/
  },
  {
    id: "N1g",
    rule: "snapshot",
    bug: "a server that has lost its state installs a snapshot that ends before its log starts",
    file: "src/domain/Compaction.ts",
    find: "needsSnapshot(follower) ? last.index < follower.log.prev.index :",
    replace: "needsSnapshot(follower) ? last.index < 0 :",
    caughtBy: "tests",
    tests: [damage],
    property: /discards an older snapshot, which would leave a gap/
  },
  {
    id: "N1h",
    rule: "V4",
    bug: "a server that has lost its state denies its vote",
    file: "src/domain/Election.ts",
    find: "const voteGranted = repeated || (free",
    replace: "const voteGranted = repeated || (!needsSnapshot(state) && free",
    caughtBy: "simulation",
    property: /^term, log and the one vote decide a vote, and nothing else \(V3, V4\)/
  },
  {
    id: "N1i",
    rule: "R2",
    bug: "a leader does not count answers of a server that has lost its state, so they confirm no reads",
    file: "src/domain/Replication.ts",
    find: "ReadIndex.confirmReads(Pipeline.withProgress(state, from, progress), turn),\n      from",
    replace: "state,\n      from",
    caughtBy: "tests",
    tests: [damage],
    property: /counts that server's answers, which confirm reads/
  },
  {
    id: "N1j",
    rule: "snapshot",
    bug: "a server that has lost its state starts although no other server can send it a snapshot",
    file: "src/services/node/recovery/NodeRecovery.ts",
    find: "if (NodeState.listPeers(state).length === 0) {",
    replace: "if (state.term < 0) {",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /refuses to start if no other server could send one/
  },
  {
    id: "N1k",
    rule: "snapshot",
    bug: "a server that has lost its state answers stale reads from an empty state",
    file: "src/services/node/requests/ReadRequests.ts",
    find: "const index = Math.max(minIndex, state().log.prev.index)",
    replace: "const index = minIndex",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /answers no stale read/
  },
  {
    id: "N2a",
    rule: "L7",
    bug: "an acknowledgement from a server without its state counts as its recovery",
    file: "src/domain/Replication.ts",
    find: `if (progress._tag !== "Snapshot") return Pipeline.withProgress(state, from, progress)`,
    replace: `if (progress._tag !== "Snapshot") {
    return Pipeline.withProgress(state, from, { ...progress, needsState: false })
  }`,
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts", "test/domain/CompactionDamage.test.ts"],
    property: /entries/
  },
  {
    id: "N2b",
    rule: "L7",
    bug: "a server without its state receives no entries, although the majority may need it",
    file: "src/domain/Pipeline.ts",
    find: `progress.nextIndex > state.log.lastIndex || progress._tag === "Snapshot") return state`,
    replace:
      `progress.nextIndex > state.log.lastIndex || progress._tag === "Snapshot" || progress.needsState) return state`,
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts", "test/domain/CompactionDamage.test.ts"],
    property: /stores entries and acknowledges them|keeps sending entries to that server/
  },
  {
    id: "N2c",
    rule: "L7",
    bug: "a snapshot piece with an absurdly high term blocks all later snapshots",
    file: "src/services/node/snapshots/SnapshotReceiver.ts",
    find: "      if (!isBelievable(parts.state(), request.term)) return\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /no cluster reaches its term/
  },
  {
    id: "N3a",
    rule: "disk",
    bug: "a log segment does not record that another one follows, so the loss of the last one goes unnoticed",
    file: "src/layers/storage/wal/Writer.ts",
    find: "yield* Effect.onError(closed, () => File.close(segment.fd))",
    replace: "",
    caughtBy: "tests",
    tests: [closing],
    property: /refuses to start and names the missing file/
  },
  {
    id: "N3b",
    rule: "disk",
    bug: "a server starts although its last log segment records that another one follows",
    file: "src/layers/storage/wal/Recovery.ts",
    find: `if (closing !== "None") return yield* Segment.missingAfter(current.path, state.sequence + 1)`,
    replace: "",
    caughtBy: "tests",
    tests: [closing],
    property: /refuses to start and names the missing file/
  },
  {
    id: "N3c",
    rule: "disk",
    bug: "a segment that a crash left open is never closed",
    file: "src/layers/storage/wal/Recovery.ts",
    find: "  if (toClose !== undefined) yield* closeSegment(toClose, state.sequence + 1)\n",
    replace: "",
    caughtBy: "tests",
    tests: [closing],
    property: /detects a deleted last file after the next write/
  },
  {
    id: "N3d",
    rule: "disk",
    bug: "a segment records its successor before the successor's name is durable",
    file: "src/layers/storage/wal/Recovery.ts",
    find: "  yield* File.syncDirectory(Path.dirname(path))\n  const closed",
    replace: "  const closed",
    caughtBy: "tests",
    tests: [closing],
    property: /after a second power loss during the repair/
  }
]
