/**
 * The coordination store: transactions, leases, history and feature levels (`layers/kv/store`).
 */
import type { Canary } from "./canaries.ts"

const requests = ["test/layers/kv/machine/Requests.test.ts"]
const machine = ["test/layers/kv/machine/Machine.test.ts"]
const snapshots = ["test/layers/kv/store/Snapshots.test.ts"]

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "K1",
    rule: "store",
    bug: "a command that fails in the middle leaves its first changes",
    file: "src/layers/kv/store/Transactions.ts",
    find: "  if (isFailure(result)) yield* state.undoTo(position, before)\n",
    replace: "",
    caughtBy: "tests",
    tests: requests,
    property: /gives the results of a simple model/
  },
  {
    id: "K2",
    rule: "store",
    bug: "a key that gets another lease is deleted with its former one",
    file: "src/layers/kv/store/State.ts",
    find: "      if (former !== 0 && former !== lease) this.grants.detach(former, key)\n",
    replace: "",
    caughtBy: "tests",
    tests: requests,
    property: /list their keys until a key leaves them/
  },
  {
    id: "K3",
    rule: "store",
    bug: "servers execute new commands that older ones skip",
    file: "src/layers/kv/machine/Machine.ts",
    find: "const command = store.state.level < firstLevel.transactions ? undefined : decoded(codecs.command, bytes)",
    replace: "const command = decoded(codecs.command, bytes)",
    caughtBy: "tests",
    tests: machine,
    property: /new commands and queries change nothing/
  },
  {
    id: "K4",
    rule: "store",
    bug: "clients can read revisions from before the history began",
    file: "src/layers/kv/store/State.ts",
    find: "    if (this.level < firstLevel.keyHistory) this.compactedRevision = this.revision\n",
    replace: "",
    caughtBy: "tests",
    tests: machine,
    property: /everything earlier as compacted/
  },
  {
    id: "K5",
    rule: "store",
    bug: "a compaction deletes changes that watches have not seen",
    file: "src/layers/kv/machine/Machine.ts",
    find: "    if (inner?._tag === \"Compact\") store.publish()\n",
    replace: "",
    caughtBy: "tests",
    tests: machine,
    property: /before a compaction deletes them/
  },
  {
    id: "K6",
    rule: "store",
    bug: "a large command stops the event loop",
    file: "src/services/scheduling/SlicedWork.ts",
    find: "    if (this.#left > 0) return false\n",
    replace: "    if (this.#left !== undefined) return false\n",
    caughtBy: "tests",
    tests: machine,
    property: /lets the event loop run/
  },
  {
    id: "K7",
    rule: "store",
    bug: "watches see a part of a large command",
    file: "src/layers/kv/store/LocalStore.ts",
    find: "firstAfter(this.readable.firstPosition, this.endPosition,",
    replace: "firstAfter(this.readable.firstPosition, this.#state().history.endPosition,",
    caughtBy: "tests",
    tests: machine,
    property: /only its complete result/
  },
  {
    id: "K8",
    rule: "store",
    bug: "the size limit does not count the history",
    file: "src/layers/kv/store/State.ts",
    find: " + this.history.bytes\n",
    replace: "\n",
    caughtBy: "tests",
    tests: machine,
    property: /until enough is deleted and compacted/
  },
  {
    id: "K9",
    rule: "store",
    bug: "a snapshot of format 1 is refused if its keys are in the order of UTF-16",
    file: "src/layers/kv/store/Content.ts",
    find: "key > this.#lastKey || (ByteKeys",
    replace: "key > this.#lastKey && (ByteKeys",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/Content.test.ts"],
    property: /reads format 1/
  },
  {
    id: "K10",
    rule: "store",
    bug: "after a start from a snapshot, the history lacks the values after changes",
    file: "src/layers/kv/store/Snapshots.ts",
    find: "      Effect.tap(() => Steps.run(state.history.link(state.keys, state.pace))),\n",
    replace: "",
    caughtBy: "tests",
    tests: snapshots,
    property: /the values before and after each change/
  },
  {
    id: "K11",
    rule: "store",
    bug: "a deeply nested command exhausts the stack of every server",
    file: "src/layers/wire/MessageBytes.ts",
    find: "    if (++this.#depth > depthMax) malformed(`lists are nested more than ${depthMax} deep`)\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/kv/full-path/Messages.test.ts"],
    property: /before they exhaust the server/
  },
  {
    id: "K12",
    rule: "store",
    bug: "the leader ends a lease that was granted again with the same id",
    file: "src/layers/kv/machine/Requests.ts",
    find: "granted === undefined || (grantRevision ?? granted.revision) !== granted.revision",
    replace: "granted === undefined",
    caughtBy: "tests",
    tests: ["test/layers/kv/leases/LeaseKeeper.test.ts"],
    property: /granted again while the end of the former one is under way/
  },
  {
    id: "K13",
    rule: "store",
    bug: "a compaction ends watches whose readers are a moment late",
    file: "src/layers/kv/store/CompactedChanges.ts",
    find: "    this.#parts.push(part)\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/kv/store/CompactedChanges.test.ts"],
    property: /readers are only a moment late/
  },
  {
    id: "K14",
    rule: "store",
    bug: "history grows without a limit after a compaction that failed",
    file: "src/layers/kv/machine/LocalWork.ts",
    find: "onFailure: () => Effect.sleep(retryMs)",
    replace: "onFailure: () => Effect.never",
    caughtBy: "tests",
    tests: ["test/layers/kv/machine/LocalWork.test.ts"],
    property: /tries again after a failure/
  },
  {
    id: "K15",
    rule: "store",
    bug: "a client loses all its leases when one of them ends",
    file: "src/layers/kv/client/LeaseRenewals.ts",
    find: "renewed[i]?.ttlMs ?? 0",
    replace: "Math.min(...renewed.map(({ ttlMs }) => ttlMs))",
    caughtBy: "tests",
    tests: ["test/layers/kv/client/Lease.test.ts"],
    property: /lost one by one/
  },
  {
    id: "K16",
    rule: "store",
    bug: "each lease of a client is renewed by a request of its own",
    file: "src/layers/kv/client/LeaseRenewals.ts",
    find: "dueInMs <= lease.latest.ttlMs / 6",
    replace: "dueInMs <= 0",
    caughtBy: "tests",
    tests: ["test/layers/kv/client/Lease.test.ts"],
    property: /are renewed together/
  }
]
