/** Bugs in a server's copy of a database, and in the parts of the core that it uses. */
import type { Canary } from "./canaries.ts"

const replica = "src/layers/sql/server/Replica.ts"
const writer = "src/layers/sql/engine/Writer.ts"

const simulated = { rule: "databases", caughtBy: "simulation", clients: "databases" } as const
const tested = (name: string) => ({ rule: "databases", caughtBy: "tests", tests: [`test/${name}.test.ts`] } as const)

export const canaries: ReadonlyArray<Canary> = [
  {
    ...simulated,
    id: "DB1",
    bug: "a row stays although the store has refused its key",
    file: "src/layers/sql/server/StoreParts.ts",
    find: "|| result.result.succeeded)",
    replace: "|| true)",
    property: /One SQLite|Atomicity/
  },
  {
    ...simulated,
    id: "DB2",
    bug: "a transaction commits although its rows have changed",
    file: "src/layers/sql/engine/Execution.ts",
    find: "seen.digest === undefined ||",
    replace: "true ||",
    property: /One SQLite|Serializability/
  },
  {
    ...tested("layers/sql/server/Replica"),
    id: "DB3",
    bug: "after a restart, the store misses its part of the commands that the file has",
    file: writer,
    find: "if (entry.usedStore) yield",
    replace: "if (false) yield",
    property: /the store gets its parts again/
  },
  {
    ...tested("layers/sql/server/Replica"),
    id: "DB4",
    bug: "a file that is older than the snapshot stays",
    file: "src/layers/sql/server/Files.ts",
    find: "if (!(yield* makeRoom(header))) return",
    replace: "if (this.exists() || !(yield* makeRoom(header))) return",
    property: /older than the snapshot/
  },
  {
    ...tested("layers/sql/server/Replica"),
    id: "DB5",
    bug: "a file stays although the log lacks its last command",
    file: replica,
    find: "this.#unconfirmed = last.index",
    replace: "this.#unconfirmed = undefined",
    property: /commands that the log lacks/
  },
  {
    ...tested("layers/sql/server/ReplicaInCluster"),
    id: "DB6",
    bug: "a follower with a full log waits for a snapshot that it can't take",
    file: "src/domain/Compaction.ts",
    find: "&& state.commitIndex >= state.aheadIndex",
    replace: "",
    property: /takes entries into a full log/
  },
  {
    ...tested("layers/sql/server/ReplicaInCluster"),
    id: "DB7",
    bug: "a node takes a snapshot while its file is ahead",
    file: "src/services/node/Compactor.ts",
    find: "Math.max(1, state().aheadIndex)",
    replace: "1",
    property: /takes no snapshot while its file is ahead/
  },
  {
    ...tested("services/machines/CombinedJoint"),
    id: "DB8",
    bug: "a command of the store overtakes the store's part of an earlier command",
    file: "src/services/machines/Combined.ts",
    find: "if (joined !== undefined) yield* applyShares()",
    replace: "",
    property: /reaches the store in the order of the log/
  }
]
