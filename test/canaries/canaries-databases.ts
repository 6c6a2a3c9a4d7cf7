/** Bugs in the leader and the copies of a database, and in the parts of the core that it uses. */
import type { Canary } from "./canaries.ts"

const rules = "src/features/sql/server/leader/LeaderStep.ts"
const lead = "src/features/sql/server/leader/DatabaseLeader.ts"
const replica = "src/features/sql/server/legacy/StatementReplica.ts"
const writer = "src/features/sql/legacy/Writer.ts"

const simulated = { rule: "databases", caughtBy: "simulation", clients: "databases" } as const
const tested = (name: string) => ({ rule: "databases", caughtBy: "tests", tests: [`test/${name}.test.ts`] } as const)

export const canaries: ReadonlyArray<Canary> = [
  {
    ...simulated,
    id: "DB1",
    bug: "a row stays although the store has refused its key",
    file: "src/features/sql/server/replica/StoreParts.ts",
    find: "return isDone ? undefined : reply",
    replace: "return undefined",
    property: /One SQLite|Atomicity/
  },
  {
    ...simulated,
    id: "DB17",
    bug: "the log gets only the pages of a group's first write",
    file: "src/features/sql/engine/PageDiff.ts",
    find: "if (hasSeveral) return this.#committed()",
    replace: "",
    property: /One SQLite|Serializability|Reply before commit|Linearizability/
  },
  {
    ...simulated,
    id: "DB2",
    bug: "a transaction commits although its rows have changed",
    file: "src/features/sql/engine/Execution.ts",
    find: "seen.digest === undefined ||",
    replace: "true ||",
    property: /One SQLite|Serializability/
  },
  {
    ...simulated,
    id: "DB9",
    bug: "a reply leaves before the log has committed the rows that it shows",
    file: rules,
    find: "isCurrent && serial <= applied",
    replace: "isCurrent",
    property: /Reply before commit/
  },
  {
    ...simulated,
    id: "DB10",
    bug: "the writer keeps its WAL after a command of its chain has taken no effect",
    file: "src/features/sql/server/leader/WriterFiles.ts",
    find: "      yield* this.close\n",
    replace: "      if (this.#checkedAtMs > 0) return void (this.#state = \"Fresh\")\n      yield* this.close\n",
    property: /One SQLite|Reply before commit|Serializability/
  },
  {
    ...simulated,
    id: "DB11",
    bug: "the entry of a write has no session, so a retry runs twice",
    file: "src/services/node/requests/EarlyCommands.ts",
    find: "{ command: entry, sequenced, span }",
    replace: "{ command: entry, sequenced: undefined, span }",
    property: /Exactly once|a retry gets the first answer/
  },
  {
    ...simulated,
    id: "DB12",
    bug: "the log gets the pages that a client has sent",
    file: "src/features/sql/server/leader/Writes.ts",
    find: "    if (command === undefined || command._tag === \"Pages\") return",
    replace:
      "    if (command?._tag === \"Pages\") return append(bytes, () => {})\n    if (command === undefined) return",
    property: /Forgery/
  },
  {
    ...tested("features/sql/server/leader/DatabaseLeader"),
    id: "DB13",
    bug: "a deposed leader answers the reads of a transaction without a quorum",
    file: "src/features/sql/server/leader/LeaderEvents.ts",
    find: "Effect.isSuccess(node.confirm)",
    replace: "Effect.succeed(true)",
    property: /doesn't come from a deposed leader/
  },
  {
    ...tested("features/sql/server/leader/DatabaseLeader"),
    id: "DB14",
    bug: "a deposed leader takes back a commit without an entry, so its client commits twice",
    file: lead,
    find: "if (canCommit) this",
    replace: "if (canCommit && reply !== again) this",
    property: /not taken back by a deposed leader/
  },
  {
    ...tested("features/sql/server/leader/DatabaseLeader"),
    id: "DB15",
    bug: "a transaction whose chain has broken keeps the turn",
    file: rules,
    find: "{ ...unlock(state), replies }",
    replace: "{ ...state, replies }",
    property: /run again without its rows/
  },
  {
    ...tested("features/sql/server/leader/DatabaseLeader"),
    id: "DB16",
    bug: "the log gets a client's pages if their session seems to have expired",
    file: "src/services/node/requests/CommandRegistration.ts",
    find: "work.voided(command)",
    replace: "command",
    property: /never reach the log/
  },
  {
    ...tested("features/sql/server/legacy/StatementReplica"),
    id: "DB3",
    bug: "after a restart, the store misses its part of the commands that the file has",
    file: writer,
    find: "if (entry.usedStore) yield",
    replace: "if (false) yield",
    property: /the store gets its parts again/
  },
  {
    ...tested("features/sql/server/legacy/StatementReplica"),
    id: "DB4",
    bug: "a file that is older than the snapshot stays",
    file: "src/features/sql/server/Files.ts",
    find: "if (!(yield* makeRoom(header))) return",
    replace: "if (this.exists() || !(yield* makeRoom(header))) return",
    property: /older than the snapshot/
  },
  {
    ...tested("features/sql/server/legacy/StatementReplica"),
    id: "DB5",
    bug: "a file stays although the log lacks its last command",
    file: replica,
    find: "this.#unconfirmed = last.index",
    replace: "this.#unconfirmed = undefined",
    property: /commands that the log lacks/
  },
  {
    ...tested("features/sql/server/ReplicaInCluster"),
    id: "DB6",
    bug: "a follower with a full log waits for a snapshot that it can't take",
    file: "src/domain/Compaction.ts",
    find: "&& state.commitIndex >= state.aheadIndex",
    replace: "",
    property: /accepts entries despite a full log/
  },
  {
    ...tested("features/sql/server/ReplicaInCluster"),
    id: "DB7",
    bug: "a node takes a snapshot while its file is ahead",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "Math.max(1, state().aheadIndex)",
    replace: "1",
    property: /takes no snapshot until it has applied/
  },
  {
    ...tested("services/named-machines/CombinedJoint"),
    id: "DB8",
    bug: "a command of the store overtakes the store's part of an earlier command",
    file: "src/services/named-machines/Combined.ts",
    find: "if (shares.joined !== undefined) yield* shares.apply(store, parts)",
    replace: "",
    property: /reaches the store in the order of the log/
  }
]
