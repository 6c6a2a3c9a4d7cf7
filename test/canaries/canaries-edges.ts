/** Bugs that show only at a limit, or if two rare events meet. */
import type { Canary } from "./canaries.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "ED1",
    rule: "timelines",
    bug: "a new cluster counts from 1 if its disk is full at the first snapshot",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "isUnwritable: error._tag === \"SnapshotFailed\"",
    replace: "isUnwritable: true",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeNewCluster.test.ts"],
    property: /no room for its first snapshot/
  },
  {
    id: "ED2",
    rule: "timelines",
    bug: "commands get the answers of others in a batch with sessions of an earlier timeline",
    file: "src/services/node/requests/EarlierSessions.ts",
    find: "isOver ? Exit.fail(new SessionExpired()) : answers[next++] ?? []",
    replace: "(next++, isOver) ? Exit.fail(new SessionExpired()) : answers[next - 1] ?? []",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeTimelines.test.ts"],
    property: /sessions from before it and new ones/
  },
  {
    id: "ED3",
    rule: "store",
    bug: "a sorted read drops keys on its way before it has sorted them",
    file: "src/layers/kv/store/Reads.ts",
    find: "found = (yield* sorted(found, order, pace)).slice(0, limit)",
    replace: "found = found.slice(0, limit)",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/Reads.test.ts"],
    property: /returns the first ones of all/
  },
  {
    id: "ED4",
    rule: "store",
    bug: "a transaction that covers exactly 100,000 keys is refused",
    file: "src/layers/kv/store/Visits.ts",
    find: "return this.#left >= 0",
    replace: "return this.#left > 0",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/Visits.test.ts"],
    property: /exactly 100,000 keys/
  },
  {
    id: "ED5",
    rule: "watches",
    bug: "a second restore forgets how far an idle watch had come before the first one",
    file: "src/layers/kv/watches/WatchHub.ts",
    find: "for (const watcher of this.#restored) this.#resume(watcher)",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/CompactedChanges.test.ts"],
    property: /two restores in a row/
  },
  {
    id: "ED6",
    rule: "R4",
    bug: "a refused retry counts as not applied while the first attempt waits for the disk",
    file: "src/services/node/requests/EarlierAttempts.ts",
    find: "turns.hasProposals() || ",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/node/requests/EarlierAttempts.test.ts"],
    property: /while the first attempt waits/
  },
  {
    id: "ED7",
    rule: "R4",
    bug: "a packed entry forgets which answers its client has seen",
    file: "src/domain/PackedEntries.ts",
    find: "firstUnanswered: this.#number(i, 4)",
    replace: "firstUnanswered: 1",
    caughtBy: "tests",
    tests: ["test/domain/PackedEntries.test.ts"],
    property: /keep every number/
  },
  {
    id: "ED8a",
    rule: "watches",
    bug: "small compactions keep any number of chunks of the history in memory",
    file: "src/layers/kv/store/CompactedChanges.ts",
    find: "if (this.#parts.length > partsMax) this.#drop()",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/CompactedChanges.test.ts"],
    property: /more than 64 small compactions/
  },
  {
    id: "ED8b",
    rule: "watches",
    bug: "the changes of the 65th latest compaction are dropped, but their bytes still count",
    file: "src/layers/kv/store/CompactedChanges.ts",
    find: "> partsMax) this.#drop()",
    replace: "> partsMax) this.#parts.shift()",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/CompactedChanges.test.ts"],
    property: /more than 64 small compactions/
  },
  {
    id: "ED9a",
    rule: "store",
    bug: "pages of values stay in memory until three quarters of them are unused",
    file: "src/layers/kv/store/memory/ValueMemory.ts",
    find: "2 * stored.page.usedBytes <",
    replace: "4 * stored.page.usedBytes <",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/memory/ValueMemory.test.ts"],
    property: /at least half used/
  },
  {
    id: "ED9b",
    rule: "store",
    bug: "values are copied from pages that are half used",
    file: "src/layers/kv/store/memory/ValueMemory.ts",
    find: "2 * stored.page.usedBytes <",
    replace: "stored.page.usedBytes <",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/memory/ValueMemory.test.ts"],
    property: /at least half used/
  },
  {
    id: "RS1",
    rule: "R4",
    bug: "a command that follows a refused one in its batch gets another place",
    file: "src/services/node/RequestStages.ts",
    find: "register(batch, at++, asked,",
    replace: "register(batch, Math.min(at++, admitted), asked,",
    caughtBy: "tests",
    tests: ["test/services/node/RequestStages.test.ts"],
    property: /other commands if some are refused/
  },
  {
    id: "RS2",
    rule: "R4",
    bug: "the refusal of a query replaces another answer of its batch",
    file: "src/services/node/requests/ReadRequests.ts",
    find: "new Overloaded())), at)",
    replace: "new Overloaded())), 0)",
    caughtBy: "tests",
    tests: ["test/services/node/RequestStages.test.ts"],
    property: /other queries if some are refused/
  },
  {
    id: "RS3",
    rule: "R4",
    bug: "only the first command of a batch notices that a new leader has replaced it",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: "if (waiting.term !== entry.term ||",
    replace: "if ((waiting.at === 0 && waiting.term !== entry.term) ||",
    caughtBy: "tests",
    tests: ["test/services/node/RequestStages.test.ts"],
    property: /cut by a new leader/
  },
  {
    id: "RS4",
    rule: "R4",
    bug: "an interrupted caller still counts as waiting",
    file: "src/services/node/requests/CommandRequests.ts",
    find: "requests.cancel(proposal.requestId)",
    replace: "{}",
    caughtBy: "tests",
    tests: ["test/services/node/RequestStages.test.ts"],
    property: /frees only its own room/
  },
  {
    id: "RS5",
    rule: "R4",
    bug: "a node checks no layouts for typed calls from its own process",
    file: "src/services/node/RequestStages.ts",
    find: "inner.propose(command, head)",
    replace: "inner.propose(command)",
    caughtBy: "tests",
    tests: ["test/services/node/RequestStages.test.ts"],
    property: /if its layouts differ/
  }
]
