/**
 * The first indices of new and recovered clusters, which no other cluster may have used: bugs that
 * use an index twice or lose entries.
 */
import type { Canary } from "./canaries.ts"

const beginning = "src/domain/Bootstrap.ts"
const recovery = "src/layers/storage/backups/LostQuorum.ts"
const directed = ["test/domain/Bootstrap.test.ts"]
const crashes = ["test/domain/BootstrapCrashes.test.ts"]
const walks = /while its log jumps, and converges/

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "U1a",
    rule: "identity",
    bug: "a leader moves its log before it has committed an entry",
    file: beginning,
    find: "state.commitIndex >= state.role.termStartIndex\n",
    replace: "state.term > 0\n",
    caughtBy: "tests",
    tests: directed,
    property: walks
  },
  {
    id: "U1b",
    rule: "identity",
    bug: "each leader of a new cluster begins the log at an index of its own",
    file: beginning,
    find: "return { term: first, index: first * indicesPerTerm }",
    replace: "return { term, index: Math.max(first, term) * indicesPerTerm }",
    caughtBy: "tests",
    tests: directed,
    property: walks
  },
  {
    id: "U1c",
    rule: "identity",
    bug: "a new cluster accepts commands before its log has moved",
    file: "src/domain/Proposing.ts",
    find: "if (mustMove(state)) return refuseAtTheBeginning(state, proposals.map((one) => one.requestId), turn)",
    replace: "",
    caughtBy: "tests",
    tests: directed,
    property: /accepts no command before its log has jumped/
  },
  {
    id: "U1d",
    rule: "identity",
    bug: "the first term of a new cluster is always 1 and does not depend on the clock",
    file: "src/domain/Election.ts",
    find: "state.log.lastIndex === 0 || isSoleVoter(state)",
    replace: "state.log.lastIndex < 0",
    caughtBy: "tests",
    tests: ["test/layers/storage/backups/LostQuorumClients.test.ts"],
    property: /can write to a new cluster at the same address/
  },
  {
    id: "U1e",
    rule: "identity",
    bug: "a new cluster refuses its first requests",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "if (isAwaitingBeginning(state)) return false",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeNewCluster.test.ts"],
    property: /answers requests that its first leader got/
  },
  {
    id: "U1f",
    rule: "identity",
    bug: "a server whose log has begun votes for a candidate whose log has not",
    file: "src/domain/Election.ts",
    find: " || last.index < state.log.prev.index",
    replace: "",
    caughtBy: "tests",
    tests: crashes,
    property: /elects no server that has only a later no-op/
  },
  {
    id: "U1g",
    rule: "identity",
    bug: "a server whose log has not begun denies its vote to a candidate whose log has",
    file: "src/domain/Election.ts",
    find: " || (isBeginning(state) && hasBegun(state.numbering, last.index))",
    replace: "",
    caughtBy: "tests",
    tests: crashes,
    property: /continues with the first of two crashed leaders/
  },
  {
    id: "U1h",
    rule: "identity",
    bug: "a follower whose log has begun does not count for a leader whose log has not",
    file: beginning,
    find: "=== findStart(state).index ? lastIndex",
    replace: "=== findStart(state).index ? matchIndex",
    caughtBy: "tests",
    tests: crashes,
    property: /continues under a leader whose log has not jumped/
  },
  {
    id: "U1i",
    rule: "identity",
    bug: "a late copy of a new cluster's first snapshot deletes the one that this server has prepared",
    file: "src/domain/Compaction.ts",
    find: "isBeginning(state) && last.index === last.term * state.numbering.indicesPerTerm",
    replace: "false",
    caughtBy: "tests",
    tests: ["test/domain/CompactionInstall.test.ts"],
    property: /is kept if it is a new cluster's first snapshot/
  },
  {
    id: "U1j",
    rule: "identity",
    bug: "a leader that has just begun the log changes the members before it has committed an entry after that",
    file: beginning,
    find: "progress, termStartIndex, pendingReads",
    replace: "progress",
    caughtBy: "tests",
    tests: directed,
    property: /refuses membership changes until it has committed an entry after the jump/
  },
  {
    id: "U2a",
    rule: "identity",
    bug: "a recovered log continues at the indices that the lost servers have used",
    file: "src/domain/NodeState.ts",
    find: "log.prev.index < movesTo",
    replace: "log.prev.index > movesTo",
    caughtBy: "tests",
    tests: ["test/layers/storage/backups/LostQuorumClients.test.ts"],
    property: /finds the data of a recovered cluster/
  },
  {
    id: "U2b",
    rule: "identity",
    bug: "a recovered log leaves out changes of the configuration, so that later entries get other indices",
    file: recovery,
    find: "batch.push(entry.payload._tag === \"Configuration\" ? { ...entry, payload: noop } : entry)",
    replace: "if (entry.payload._tag !== \"Configuration\") batch.push({ ...entry, index: after + 1 + batch.length })",
    caughtBy: "tests",
    tests: ["test/layers/storage/backups/LostQuorum.test.ts"],
    property: /starts a cluster of one, and a backup of it is kept/
  },
  {
    id: "U2c",
    rule: "identity",
    bug: "a recovered log moves before its old entries are applied",
    file: beginning,
    find: "(!isRecovering(state) || state.lastApplied === state.log.lastIndex)",
    replace: "state.term > 0",
    caughtBy: "tests",
    tests: ["test/domain/BootstrapRecovered.test.ts"],
    property: /applies its old entries at their old indices/
  },
  {
    id: "U2d",
    rule: "identity",
    bug: "a recovered cluster accepts commands before its log has moved",
    file: "src/domain/NodeState.ts",
    find: "isRecovering(state) || isBeginning(state)",
    replace: "isBeginning(state)",
    caughtBy: "tests",
    tests: ["test/domain/BootstrapRecovered.test.ts"],
    property: /refuses commands and membership changes, and delays reads/
  },
  {
    id: "U2e",
    rule: "identity",
    bug: "a new file of a recovered log forgets that the log must move",
    file: "src/layers/storage/wal/Writer.ts",
    find: "movesTo: state.prev.index < movesTo ? movesTo : 0",
    replace: "movesTo: state.prev.index < movesTo ? 0 : movesTo",
    caughtBy: "tests",
    tests: ["test/layers/storage/backups/LostQuorum.test.ts"],
    property: /keeps the note that its log must move/
  },
  {
    id: "U2f",
    rule: "identity",
    bug: "a recovered server keeps indices at which the lost servers may have had other entries",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "if (renumbering !== undefined) yield* applier.renumber(renumbering)",
    replace: "if (renumbering === null) yield* applier.renumber(renumbering)",
    caughtBy: "tests",
    tests: ["test/layers/storage/backups/LostQuorumHistories.test.ts"],
    property: /finds no other client's data, lease or session/
  },
  {
    id: "U2g",
    rule: "identity",
    bug: "a recovered server forgets which entries the lost servers certainly had, because it takes another snapshot",
    file: "src/domain/Compaction.ts",
    find: "state.isTakingSnapshot || mustMove(state)",
    replace: "state.isTakingSnapshot || isBeginning(state)",
    caughtBy: "tests",
    tests: ["test/domain/BootstrapRecovered.test.ts"],
    property: /takes no other snapshot before its log has jumped/
  }
]
