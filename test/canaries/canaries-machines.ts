/** State machines beside the store: bugs in their openings, snapshots and recovery. */
import type { Canary } from "./canaries.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "OM1",
    rule: "machines",
    bug: "a snapshot leaves out the timers",
    file: "src/services/machine/typed/Timers.ts",
    find: "[...this.#byName.values()]",
    replace: "[]",
    caughtBy: "simulation",
    clients: "holds",
    property: /same result|Linearizability|Liveness|stale answer|events have|state/
  },
  {
    id: "OM2",
    rule: "machines",
    bug: "a subscriber resumes where it has begun",
    file: "src/services/machine/subscriptions/TypedSubscriptions.ts",
    find: "after = message.all.at(-1)?.index ?? after",
    replace: "after = options.after",
    caughtBy: "simulation",
    clients: "holds",
    property: /events have no gaps/
  },
  {
    id: "OM3",
    rule: "machines",
    bug: "a snapshot leaves out the events",
    file: "src/services/machine/subscriptions/EventHistory.ts",
    find: "[...this.#all])",
    replace: "[])",
    caughtBy: "simulation",
    clients: "holds",
    property: /events have no gaps|subscribers catch up/
  },
  {
    id: "NM1",
    rule: "machines",
    bug: "an opening overtakes the commands before it in its batch",
    file: "src/services/named-machines/Combined.ts",
    find: "      yield* shares.apply(store, parts)\n      const opening",
    replace: "      const opening",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /wherever a server divides it/
  },
  {
    id: "NM2a",
    rule: "machines",
    bug: "a machine that is restored at level 1 is not told its level",
    file: "src/services/named-machines/NamedMachine.ts",
    find: "      this.#use(opened)\n      this.#tellLevel(opened)",
    replace: "      this.#use(opened)",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /restores a machine at level 1/
  },
  {
    id: "NM2b",
    rule: "machines",
    bug: "a machine is restored at level 0, whatever the snapshot says",
    file: "src/services/named-machines/NamedMachine.ts",
    find: "const opened = { level, index, writers",
    replace: "const opened = { level: 0, index, writers",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /restores a machine at level 1/
  },
  {
    id: "NM3",
    rule: "machines",
    bug: "a new leader takes commands before it knows the schema that its predecessor has declared",
    file: "src/services/node/own-entries/SchemaDeclarations.ts",
    find: "hosted.declarations.areOpenings && !isSettled(state)",
    replace: "false",
    caughtBy: "tests",
    tests: ["test/services/node/own-entries/SchemaDeclarations.test.ts"],
    property: /until earlier openings are applied/
  },
  {
    id: "NM3a",
    rule: "machines",
    bug: "a leader takes a new field while a member is away",
    file: "src/services/machine/compatibility/Agreement.ts",
    find: "this.#unsure.push(id)",
    replace: "void id",
    caughtBy: "tests",
    tests: ["test/services/node/own-entries/SchemaDeclarations.test.ts"],
    property: /waits for a member that is away/
  },
  {
    id: "NM3b",
    rule: "machines",
    bug: "a command that the leader has refused for a new field stays in its session's entry",
    file: "src/services/node/requests/CommandRegistration.ts",
    find: "ifUnreadable === undefined ? taken : parts.ownEntries.voided(taken)",
    replace: "taken",
    caughtBy: "tests",
    tests: ["test/services/node/own-entries/SchemaDeclarations.test.ts"],
    property: /until every member knows it/
  },
  {
    id: "NM4a",
    rule: "machines",
    bug: "a machine opens without the members that are down",
    file: "src/services/node/own-entries/MachineOpenings.ts",
    find: "Array.from(state.role.progress.keys(), (id) => announced.get(id) ?? {})",
    replace: "[...announced.values()]",
    caughtBy: "tests",
    tests: ["test/services/node/own-entries/MachineOpenings.test.ts"],
    property: /stays closed/
  },
  {
    id: "NM4b",
    rule: "machines",
    bug: "a machine opens as soon as the leader has it",
    file: "src/services/named-machines/NamedMachine.ts",
    find: "Math.min(least, level), wanted)",
    replace: "Math.max(least, level), wanted)",
    caughtBy: "simulation",
    clients: "machines",
    property: /once every member has it/
  },
  {
    id: "NM5a",
    rule: "machines",
    bug: "a snapshot has the contents of the machines in another order than their names",
    file: "src/services/named-machines/Combined.ts",
    find: "[content, ...contents]",
    replace: "[content, ...contents.toReversed()]",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /gives each machine its own content/
  },
  {
    id: "NM5b",
    rule: "machines",
    bug: "the bytes of a snapshot depend on the order in which a program names its machines",
    file: "src/services/named-machines/Combined.ts",
    find: ".toSorted(([a], [b]) => a < b ? -1 : 1)",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /gives each machine its own content/
  },
  {
    id: "NM5c",
    rule: "machines",
    bug: "a snapshot leaves out the machines",
    file: "src/services/named-machines/Combined.ts",
    find: "if (open.length + dropped.length === 0) return content",
    replace: "if (open.length >= 0) return content",
    caughtBy: "simulation",
    clients: "machines",
    property: /the same result from an entry/
  },
  {
    id: "NM5d",
    rule: "machines",
    bug: "a restored or recovered cluster has the store, and empty machines",
    file: "src/services/named-machines/Combined.ts",
    find: "parts.get(head.name)?.restore(head, content) ?? Effect.void",
    replace: "Effect.void",
    caughtBy: "simulation",
    clients: "programs/machines/Restore",
    property: /the same past/
  },
  {
    id: "NM6a",
    rule: "machines",
    bug: "a recovery renumbers only the store",
    file: "src/services/named-machines/Combined.ts",
    find: "(part) => part.renumber(renumbering)",
    replace: "() => Effect.void",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /reaches each open machine/
  },
  {
    id: "NM6b",
    rule: "machines",
    bug: "a recovery leaves the old index of the entry that has raised the level of a machine",
    file: "src/services/named-machines/NamedMachine.ts",
    find: "renumbered(renumbering, opened.index)",
    replace: "opened.index",
    caughtBy: "tests",
    tests: ["test/services/named-machines/NamedMachine.test.ts"],
    property: /reaches each open machine/
  },
  {
    id: "HS1",
    rule: "machines",
    bug: "the hash of the store covers a position that each server counts for itself",
    file: "src/layers/kv/store/Snapshots.ts",
    find: "compactedRevision: 0,",
    replace: "compactedRevision: store.state.history.endPosition,",
    caughtBy: "simulation",
    property: /all servers have the same state/
  },
  {
    id: "HS2",
    rule: "machines",
    bug: "a diverged server never stands, although it alone has the latest entries",
    file: "src/domain/Divergence.ts",
    find: "2 * state.settings.electionTimeoutMsMax + state.graceMs",
    replace: "Infinity",
    caughtBy: "tests",
    tests: ["test/services/node/comparisons/Comparisons.test.ts"],
    property: /passes on the entries/
  },
  {
    id: "HS3",
    rule: "machines",
    bug: "servers whose schemas differ by an addition are not compared",
    file: "src/services/node/comparisons/ComparisonRounds.ts",
    find: "this.#mixed = findMixed(reports)",
    replace: "this.#mixed = findMixed([])",
    caughtBy: "tests",
    tests: ["test/services/node/comparisons/Trial.test.ts"],
    property: /never becomes ready with a filled new field/
  },
  {
    id: "HS4",
    rule: "machines",
    bug: "a restarted server is ready before its first comparison",
    file: "src/services/status/Readiness.ts",
    find: "...trial(status),",
    replace: "...trial({ ...status, awaitsComparison: false }),",
    caughtBy: "tests",
    tests: ["test/services/node/comparisons/Trial.test.ts"],
    property: /ends if the leader does not compare/
  },
  {
    id: "BL1",
    rule: "machines",
    bug: "a block stores -0 as 0",
    file: "src/services/machine/state/Columns.ts",
    find: "(isSorted || !Object.is(value, -0))",
    replace: "true",
    caughtBy: "tests",
    tests: ["test/services/machine/state/Blocks.test.ts"],
    property: /keeps one row, or many/
  },
  {
    id: "BL2",
    rule: "machines",
    bug: "the sorted hash of a block depends on the order of a row's fields",
    file: "src/services/machine/state/Columns.ts",
    find: "met.toSorted()",
    replace: "met",
    caughtBy: "tests",
    tests: ["test/services/machine/state/Blocks.test.ts"],
    property: /as a difference only in the exact hash/
  },
  {
    id: "TB1",
    rule: "machines",
    bug: "a table keeps the writes of a failed command",
    file: "src/services/machine/table/TableVersion.ts",
    find: "store.undo(this.#next)",
    replace: "store.undo(store.head)",
    caughtBy: "tests",
    tests: ["test/services/Table.test.ts"],
    property: /keep their own rows/
  },
  {
    id: "TB2",
    rule: "machines",
    bug: "a store goes on writing to the pages that its copy shares",
    file: "src/services/machine/table/RowStore.ts",
    find: "from.#mark = {}",
    replace: "this.#mark = from.#mark",
    caughtBy: "tests",
    tests: ["test/services/Table.test.ts"],
    property: /keep their own rows/
  },
  {
    id: "DM1",
    rule: "machines",
    bug: "a snapshot forgets the dropped machines",
    file: "src/services/named-machines/Combined.ts",
    find: "for (const machine of dropped) parts.dropped.add(machine)",
    replace: "void dropped",
    caughtBy: "tests",
    tests: ["test/services/named-machines/DroppedMachines.test.ts"],
    property: /neither program opens it again/
  },
  {
    id: "DM2",
    rule: "machines",
    bug: "an opening that follows a drop brings the machine back",
    file: "src/services/named-machines/NamedMachine.ts",
    find: "if (this.isDropped) return\n",
    replace: "\n",
    caughtBy: "tests",
    tests: ["test/services/named-machines/DroppedMachines.test.ts"],
    property: /ignores an opening/
  },
  {
    id: "DM3",
    rule: "machines",
    bug: "any writer may drop a machine",
    file: "src/services/named-machines/Combined.ts",
    find: "=== undefined ? undefined : \"admin\"",
    replace: "=== undefined ? undefined : \"write\"",
    caughtBy: "tests",
    tests: ["test/cli/machine/Drop.test.ts"],
    property: /only an administrator/
  }
]
