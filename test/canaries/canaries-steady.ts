/**
 * Work and memory that one request, or the size of a table, may take: bugs that stop the heartbeats
 * of a leader, all writes, or the process.
 */
import type { Canary } from "./canaries.ts"

const visits = ["test/layers/kv/store/Visits.test.ts"]
const long = ["test/services/node/reads/LongQueries.test.ts"]
const term = "src/layers/kv/leases/LeaseTerm.ts"
const keeper = "test/layers/kv/leases/LeaseKeeper.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "ST1a",
    rule: "limits",
    bug: "each small piece of an incomplete frame stays in memory as an object of its own",
    file: "src/layers/wire/ChunkBuffer.ts",
    find: "chunk.length >= largeBytes && ",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/wire/Frames.test.ts"],
    property: /arrive one by one/
  },
  {
    id: "ST2a",
    rule: "leases",
    bug: "a new leader reads all leases at once, and sends no heartbeats meanwhile",
    file: term,
    find: "const sliceLeases = 1000",
    replace: "const sliceLeases = Infinity",
    caughtBy: "tests",
    tests: [keeper],
    property: /has read only some of them/
  },
  {
    id: "ST2b",
    rule: "leases",
    bug: "a new leader refuses to renew leases that it has not read yet",
    file: term,
    find: "if (known !== undefined || this.#unread === undefined || this.#changed.has(lease)) return known",
    replace: "if (lease > 0) return known",
    caughtBy: "tests",
    tests: [keeper],
    property: /renews one that it has not read yet/
  },
  {
    id: "ST2c",
    rule: "leases",
    bug: "a new leader forgets a renewal when it reads the lease",
    file: term,
    find: "if (!this.#changed.has(lease)) this.#set(",
    replace: "this.#set(",
    caughtBy: "tests",
    tests: [keeper],
    property: /counts its time from the keep-alive/
  },
  {
    id: "ST2d",
    rule: "leases",
    bug: "a leader that still reads the leases renews one whose end it has proposed",
    file: term,
    find: `Effect.Effect<void> {
    this.#noteChange(lease)`,
    replace: "Effect.Effect<void> {",
    caughtBy: "tests",
    tests: [keeper],
    property: /is ending already/
  },
  {
    id: "ST3a",
    rule: "store",
    bug: "a command may read any number of keys, and holds up all writes",
    file: "src/layers/kv/store/Transactions.ts",
    find: "state.level >= firstLevel.commandKeysLimit ? commandKeysMax : Infinity",
    replace: "Infinity",
    caughtBy: "tests",
    tests: visits,
    property: /is refused from feature level 2 on/
  },
  {
    id: "ST3b",
    rule: "store",
    bug: "the limit on the keys of a command changes the results of feature level 1",
    file: "src/layers/kv/store/Transactions.ts",
    find: "state.level >= firstLevel.commandKeysLimit ? commandKeysMax : Infinity",
    replace: "commandKeysMax",
    caughtBy: "tests",
    tests: visits,
    property: /whose rules never change/
  },
  {
    id: "ST3c",
    rule: "store",
    bug: "a long query sees commands that are applied meanwhile",
    file: "src/layers/kv/machine/Requests.ts",
    find: "read = yield* copied(() => copyReadable(state),",
    replace: "read = yield* copied(() => state,",
    caughtBy: "tests",
    tests: visits,
    property: /sees one state/
  },
  {
    id: "ST3f",
    rule: "store",
    bug: "a list that passes many keys that are not text holds up all commands",
    file: "src/layers/kv/machine/TextRequests.ts",
    find: "query, shortQueryKeysMax)",
    replace: "query, Infinity)",
    caughtBy: "tests",
    tests: visits,
    property: /for a list of text keys/
  },
  {
    id: "ST3d",
    rule: "limits",
    bug: "any number of long queries go on at the same time",
    file: "src/services/node/reads/LongQueries.ts",
    find: "hasRoom(first?.origin, max - this.running.size)",
    replace: "hasRoom(first?.origin, max + 1e6 - this.running.size)",
    caughtBy: "tests",
    tests: long,
    property: /waits if several others/
  },
  {
    id: "ST3e",
    rule: "limits",
    bug: "a long query goes on after its caller has given up",
    file: "src/services/node/reads/ReadAnswers.ts",
    find: "requests.onEnd(id, () => query.interruptUnsafe())",
    replace: "requests.onEnd(id, () => {})",
    caughtBy: "tests",
    tests: long,
    property: /ends with its caller/
  },
  {
    id: "ST4a",
    rule: "limits",
    bug: "any number of short queries are answered in one piece of work",
    file: "src/services/node/reads/ReadAnswers.ts",
    find: "const queryBytes = 8 << 10",
    replace: "const queryBytes = 0",
    caughtBy: "tests",
    tests: long,
    property: /are answered in portions/
  },
  {
    id: "ST4b",
    rule: "limits",
    bug: "all requests that expire together are answered in one piece of work",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: "const expiredMax = 1000",
    replace: "const expiredMax = Infinity",
    caughtBy: "tests",
    tests: ["test/services/node/waiting/PendingRequests.test.ts"],
    property: /are answered in portions/
  }
]
