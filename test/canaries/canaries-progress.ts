/**
 * Durable copies, the progress of followers, and limits (rules L6 to L11).
 */
import type { Canary } from "./canaries.ts"

const commit = "test/domain/ReplicationCommit.test.ts"
const repair = "test/domain/ReplicationRepair.test.ts"
const forgotten = "test/domain/ForgottenEntries.test.ts"
const disks = "test/layers/peer/membership/PeerDisks.test.ts"
const pipeline = "test/domain/Pipeline.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "hung-disk-counts",
    rule: "L11",
    bug: "a voter whose disk hangs counts as healthy, because it answers heartbeats",
    file: "src/server/health/ClusterHealth.ts",
    find: "isUp(answers, one) && isStoring(answers.leader, one.id)",
    replace: "isUp(answers, one)",
    caughtBy: "simulation",
    property: /^as many servers may fail as the status says/
  },
  {
    id: "L6a",
    rule: "L6",
    bug: "a follower acknowledges entries before they are on disk",
    file: "src/domain/Replication.ts",
    find: "Turn.sendAfterSync(turn, from, matched(state, message, matchIndex))",
    replace: "Turn.send(turn, from, matched(state, message, matchIndex))",
    caughtBy: "simulation",
    property: /^AppendEntriesResponse waits for the disk \(L6, V1\)/
  },
  {
    id: "L6b",
    rule: "L6",
    bug: "a leader counts its own copy before it is on disk",
    file: "src/domain/Replication.ts",
    find: "(id) => state.role.progress.get(id)?.matchIndex ?? 0",
    replace: "(id) => id === state.id ? state.log.lastIndex : state.role.progress.get(id)?.matchIndex ?? 0",
    caughtBy: "simulation",
    property: /^Durability \(rule L6\)/
  },
  {
    id: "L6c",
    rule: "L6",
    bug: "committed entries are applied before they are on this node's disk",
    file: "src/services/node/loops/Interpreter.ts",
    find: "return persister.submit(emptyWrite, [command])",
    replace: `return command._tag === "Apply"
        ? Effect.sync(() => parts.applier.apply(command.to))
        : persister.submit(emptyWrite, [command])`,
    caughtBy: "simulation",
    property: /^Durability \(rule L6\)/
  },
  {
    id: "L6d",
    rule: "L6",
    bug: "a late write completion counts for an entry that has replaced the written one (ABA)",
    file: "src/domain/Step.ts",
    find: `    case "RequestPreVoteResponse":
    case "AppendEntriesResponse":
    case "RequestReadIndexResponse":
    case "TimeoutNow":
      return state\n`,
    replace: `    case "RequestPreVoteResponse":
    case "RequestReadIndexResponse":
    case "TimeoutNow":
      return state
    case "AppendEntriesResponse":
      return isLeader(state) && from === state.id
        ? Replication.onAppendEntriesResponse(state, from, message, turn)
        : state\n`,
    caughtBy: "tests",
    tests: [commit],
    property: /a write that completes late, from an earlier term/
  },
  {
    id: "L6e",
    rule: "L6",
    bug: "entries that arrive twice are acknowledged while the first write is in progress",
    file: "src/domain/Replication.ts",
    find: "Turn.sendAfterSync(turn, from, matched(state, message, matchIndex))",
    replace: `const leave = turn.appended.length === 0 ? Turn.send : Turn.sendAfterSync
  leave(turn, from, matched(state, message, matchIndex))`,
    caughtBy: "simulation",
    property: /^AppendEntriesResponse waits for the disk/
  },
  {
    id: "L6f",
    rule: "L6",
    bug: "the answer to a heartbeat acknowledges entries that are not on disk yet",
    file: "src/domain/Replication.ts",
    find: "Turn.send(turn, from, matched(state, message, state.lastApplied))",
    replace: "Turn.send(turn, from, matched(state, message, matchIndex))",
    caughtBy: "simulation",
    property: /^AppendEntriesResponse waits for the disk \(L6, V1\)/
  },
  {
    id: "L6g",
    rule: "L6",
    bug: "committed entries count as durable on this server",
    file: "src/domain/Replication.ts",
    find: "if (matchIndex <= state.lastApplied) {",
    replace: "if (matchIndex <= state.commitIndex) {",
    caughtBy: "simulation",
    property: /^AppendEntriesResponse waits for the disk \(L6, V1\)/
  },
  {
    id: "L6h",
    rule: "L6",
    bug: "after a restart the whole log counts as applied, and so as committed",
    file: "src/domain/NodeState.ts",
    find: "    commitIndex: Math.max(snapshot.last.index, prev.index),\n    lastApplied: snapshot.last.index,",
    replace: "    commitIndex: log.lastIndex,\n    lastApplied: log.lastIndex,",
    caughtBy: "simulation",
    property: /^(?:State Machine Safety|Leader Completeness|the log's time continues)/
  },
  {
    id: "L7a",
    rule: "L7",
    bug: "a leader ignores the rejections of a follower in replication, so missing entries are never sent again",
    file: "src/domain/Replication.ts",
    find: "prevIndex !== progress.nextIndex - 1 : prevIndex >= progress.nextIndex)",
    replace: "prevIndex !== progress.nextIndex - 1 : true)",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "L7b",
    rule: "L7",
    bug: "a heartbeat refers to the last matched entry, so it does not reveal lost messages",
    file: "src/domain/Pipeline.ts",
    find: "sendAppendEntries(state, peer, Math.max(progress.nextIndex, Log.firstIndex(state.log)), [], turn)",
    replace: "sendAppendEntries(state, peer, Math.max(progress.matchIndex + 1, Log.firstIndex(state.log)), [], turn)",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "L7c",
    rule: "L7",
    bug: "a broken connection has no effect on replication",
    file: "src/domain/Step.ts",
    find: "return isLeader(state) ? Replication.onPeerLost(state, event.peer) : Election.onPeerLost(state, event.peer)",
    replace: "return state",
    caughtBy: "tests",
    tests: [repair],
    property: /after PeerLost one message at a time goes out/
  },
  {
    id: "L7d",
    rule: "L7",
    bug: "a leader waits for a lost probe even when heartbeats are answered",
    file: "src/domain/Progress.ts",
    find: "return match >= progress.nextIndex - 1 ? becomeReplicate(known) : known",
    replace: "return match >= progress.nextIndex ? becomeReplicate(known) : known",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "L7e",
    rule: "L7",
    bug: "a leader waits for an answer to a probe that was already rejected",
    file: "src/domain/Progress.ts",
    find: `  doubt: progress.doubt,
  awaitingResponse: false`,
    replace: `  doubt: progress.doubt,
  awaitingResponse: progress._tag === "Probe" && progress.awaitingResponse`,
    caughtBy: "tests",
    tests: [repair],
    property: /§5.3: at most one rejection per conflicting term/
  },
  {
    id: "L7f",
    rule: "L7",
    bug: "an answer completes only its own message and not the earlier ones",
    file: "src/domain/Progress.ts",
    find: "progress.inflight.filter((message) => message.lastIndex > match)",
    replace: "progress.inflight.filter((message) => message.lastIndex !== match)",
    caughtBy: "simulation",
    property: /^nothing acknowledged is in flight/
  },
  {
    id: "L7g",
    rule: "L7",
    bug: "an answer triggers no further messages, so a follower far behind waits for the next proposal",
    file: "src/domain/Replication.ts",
    find: "const replicated = from === state.id ? confirmed : Pipeline.replicateTo(confirmed, from, turn)",
    replace: "const replicated = confirmed",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "L8a",
    rule: "L8",
    bug: "a leader goes back one entry for each rejection",
    file: "src/domain/Replication.ts",
    find: "const nextIndex = nextIndexAfter(state.log, conflict, prevIndex)",
    replace: "const nextIndex = prevIndex",
    caughtBy: "simulation",
    property: /^a rejection rules out a whole term \(L8\)/
  },
  {
    id: "L8b",
    rule: "L8",
    bug: "a follower with a shorter log does not report its end",
    file: "src/domain/Replication.ts",
    find: "{ term, index: state.log.lastIndex + 1 }",
    replace: "{ term, index: message.prev.index }",
    caughtBy: "simulation",
    property: /^a rejection rules out a whole term \(L8\)/
  },
  {
    id: "L8c",
    rule: "L8",
    bug: "a follower does not report where its conflicting term starts",
    file: "src/domain/Replication.ts",
    find: "Log.firstIndexOfTermAt(state.log, message.prev.index)",
    replace: "message.prev.index",
    caughtBy: "tests",
    tests: [repair],
    property: /rule L8/
  },
  {
    id: "L10a",
    rule: "L10",
    bug: "uncommitted bytes have no limit",
    file: "src/domain/Proposing.ts",
    find: "if (bytes > 0 && bytes + size > state.settings.uncommittedBytesMax) break",
    replace: "",
    caughtBy: "simulation",
    property: /^uncommitted bytes are bounded \(L10\)/
  },
  {
    id: "L10b",
    rule: "L10",
    bug: "the limit on uncommitted bytes prevents a new leader's no-op",
    file: "src/domain/RoleChange.ts",
    find: "return Pipeline.appendAndReplicate(leader, [start], turn)",
    replace: `return (lastIndex - state.commitIndex) * 24 >= state.settings.uncommittedBytesMax
    ? leader
    : Pipeline.appendAndReplicate(leader, [start], turn)`,
    caughtBy: "simulation",
    property: /^a leader's log ends in its own term \(V10 no-op\)/
  },
  {
    id: "L10c",
    rule: "L10",
    bug: "committed bytes still count as uncommitted",
    file: "src/domain/Replication.ts",
    find: "state.role.uncommittedBytes - committedBytes",
    replace: "state.role.uncommittedBytes",
    caughtBy: "simulation",
    property: /^uncommittedBytes adds up \(L10\)/
  },
  {
    id: "L10d",
    rule: "L10",
    bug: "a proposal larger than the limit is refused forever",
    file: "src/domain/Proposing.ts",
    find: "if (bytes > 0 && bytes + size",
    replace: "if (bytes + size",
    caughtBy: "tests",
    tests: [pipeline],
    property: /an idle leader takes one proposal of any size/
  },
  {
    id: "L10e",
    rule: "L10",
    bug: "inherited entries are subtracted from the uncommitted bytes although they were never added",
    file: "src/domain/Replication.ts",
    find: "{ from: Math.max(state.commitIndex + 1, state.role.termStartIndex), to: index }",
    replace: "{ from: state.commitIndex + 1, to: index }",
    caughtBy: "simulation",
    property: /^uncommittedBytes adds up \(L10\)/
  },
  {
    id: "L11a",
    rule: "L11",
    bug: "a delayed rejection proves that a follower has forgotten entries",
    file: "src/domain/ForgottenEntries.ts",
    find: " || answer.round < doubt.round",
    replace: "",
    caughtBy: "tests",
    tests: [forgotten],
    property: /a delayed and repeated rejection/
  },
  {
    id: "L11b",
    rule: "L11",
    bug: "a rejection is held against a later acknowledgement",
    file: "src/domain/ForgottenEntries.ts",
    find: "denies(answer, doubt.matchIndex)",
    replace: "denies(answer, matchIndex)",
    caughtBy: "tests",
    tests: [forgotten],
    property: /acknowledged after the round began/
  },
  {
    id: "L11c",
    rule: "L11",
    bug: "an idle leader never settles a doubt",
    file: "src/domain/ReadIndex.ts",
    find: " && !ForgottenEntries.needsRound(state)",
    replace: "",
    caughtBy: "tests",
    tests: [forgotten],
    property: /is refused once/
  },
  {
    id: "L11d",
    rule: "L11",
    bug: "the answers of a follower that has forgotten entries count",
    file: "src/domain/Replication.ts",
    find: "if (Progress.hasForgotten(known))",
    replace: "if (false)",
    caughtBy: "tests",
    tests: [forgotten],
    property: /counts towards no commit/
  },
  {
    id: "L11e",
    rule: "L11",
    bug: "only the leader refuses a disk that has forgotten entries",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: "(met !== undefined && its === tombstoneOf(met))",
    replace: "false",
    caughtBy: "tests",
    tests: [disks],
    property: /has heard of it/
  }
]
