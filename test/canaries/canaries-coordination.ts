/**
 * The coordination store as its clients see it in a cluster under faults: transactions, watches and
 * leases. `canaries-store.ts` has the bugs that a single server shows.
 */
import type { Canary } from "./canaries.ts"

const transactions = "src/layers/kv/store/Transactions.ts"
const snapshots = "src/layers/kv/store/Snapshots.ts"
const term = "src/layers/kv/leases/LeaseTerm.ts"
const watch = "src/layers/kv/client/Watch.ts"

/** The bugs are found by simulated clients of the coordination store. */
const found = { caughtBy: "simulation", clients: "coordination" } as const

const watches = /^a watch delivers every change once and in order/
const leases = /^a lease lasts for its time to live after each renewal/

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "CT1",
    rule: "transactions",
    bug: "a transaction that fails keeps its first change",
    file: transactions,
    find: "yield* state.undoTo(position, before)",
    replace: "yield* state.undoTo(Math.min(position + 1, state.history.endPosition), before)",
    ...found,
    property: /^Linearizability/
  },
  {
    id: "CT2",
    rule: "transactions",
    bug: "a transaction evaluates its conditions again after its first write",
    file: transactions,
    find: "  for (const operation of succeeded ? then : otherwise) {\n",
    replace: `  for (const operation of succeeded ? then : otherwise) {
    if (succeeded && results.length === 2 && !(yield* holds(state, compare, visits))) break
`,
    ...found,
    property: /^Linearizability/
  },
  {
    id: "CW1",
    rule: "watches",
    bug: "a watch loses a change when it goes on at another server",
    file: watch,
    find: "{ from: this.#next }",
    replace: "{ from: this.hasStarted ? this.#next + 1 : this.#next }",
    ...found,
    property: watches
  },
  {
    id: "CW2",
    rule: "watches",
    bug: "a watch delivers a change again when it goes on at another server",
    file: watch,
    find: "{ from: this.#next }",
    replace: "{ from: this.hasStarted ? this.#next - 1 : this.#next }",
    ...found,
    property: watches
  },
  {
    id: "CW3",
    rule: "watches",
    bug: "a watch loses a change when its server installs a snapshot",
    file: "src/layers/kv/watches/WatchHub.ts",
    find: "const next = changes.positionAfter(watcher.revision)",
    replace: "const next = changes.positionAfter(watcher.revision) + (watcher.wake === undefined ? 0 : 1)",
    ...found,
    property: watches
  },
  {
    id: "CL1",
    rule: "leases",
    bug: "a new leader ends leases too early",
    file: term,
    find: "#set(lease, grant, this.#beganMs + grant.ttlMs)",
    replace: "#set(lease, grant, this.#beganMs + grant.ttlMs / 2)",
    ...found,
    property: leases
  },
  {
    id: "CL2",
    rule: "leases",
    bug: "a server renews leases although no majority has confirmed that it leads",
    file: "src/layers/kv/leases/LeaseKeeper.ts",
    find: " || !read.isConfirmed",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/kv/leases/LeaseKeeper.test.ts"],
    property: /is only renewed by a leader that a majority has confirmed/
  },
  {
    id: "CL3",
    rule: "leases",
    bug: "a leader renews a lease after it has proposed its end",
    file: term,
    find: "this.#ending.has(lease) ? undefined : 0",
    replace: "this.#ending.get(lease)?.ttlMs ?? 0",
    ...found,
    property: leases
  },
  {
    id: "CH1",
    rule: "history",
    bug: "history begins anew on servers that start from a snapshot",
    file: snapshots,
    find: "state.compactedRevision = compactedRevision",
    replace: "state.compact(Math.max(compactedRevision, lastRevision))",
    ...found,
    property: /^(?:Liveness|every server gets the same result from an entry)/
  }
]
