/** Feature levels: bugs that let servers of different versions reach different states. */
import type { Canary } from "./canaries.ts"

const minimum = ["test/services/node/cluster/MinimumLevel.test.ts"]
const upgrades = ["test/services/RaftNodeLevels.test.ts"]

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "FL1a",
    rule: "levels",
    bug: "the feature level rises although a member has announced nothing",
    file: "src/domain/LevelChange.ts",
    find: "announced.get(id) ?? 0",
    replace: "announced.get(id) ?? Infinity",
    caughtBy: "tests",
    tests: ["test/domain/LevelChange.test.ts"],
    property: /rises to the highest level that every member supports/
  },
  {
    id: "FL1b",
    rule: "levels",
    bug: "a server executes commands that need a higher feature level",
    file: "src/services/node/apply/EntryBatch.ts",
    find: "this.#isTooNew(committed.command) ? tooNew :",
    replace: "false ? tooNew :",
    caughtBy: "tests",
    tests: upgrades,
    property: /only then do new commands change the state/
  },
  {
    id: "FL1c",
    rule: "levels",
    bug: "snapshots lose the feature level",
    file: "src/services/node/apply/Applier.ts",
    find: "SessionContent.write(sessions.capture(), yield* copying, level)",
    replace: "SessionContent.write(sessions.capture(), yield* copying)",
    caughtBy: "tests",
    tests: upgrades,
    property: /have applied the whole log, or started from a snapshot/
  },
  {
    id: "FL1d",
    rule: "levels",
    bug: "an uncommitted feature level stays in force after another leader has replaced its entry",
    file: "src/domain/Levels.ts",
    find: "levels.filter(({ index }) => index < first)",
    replace: "levels",
    caughtBy: "tests",
    tests: ["test/domain/LevelChange.test.ts"],
    property: /falls back if another leader replaces the entry/
  },
  {
    id: "FL1e",
    rule: "levels",
    bug: "the log keeps its format when it raises the feature level, so that older programs misread it",
    file: "src/layers/storage/wal/Writer.ts",
    find: "state.segment.header.hasLevels || !change.entries.some(raisesLevel)",
    replace: "true",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageFileFormats.test.ts"],
    property: /changes the format of its file just before the entry/
  },
  {
    id: "FL1f",
    rule: "levels",
    bug: "a server still listens to a member that does not support the level in force",
    file: "src/layers/peer/membership/PeerRegistry.ts",
    find: "if (tooLow !== undefined && addresses.isMember(from)) return Effect.fail(tooLow)",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/TransportSocket.test.ts", "test/layers/peer/TransportHttp.test.ts"],
    property: /a member that supports too little is left out/
  },
  {
    id: "FL1g",
    rule: "levels",
    bug: "a server starts although it does not support the level in force",
    file: "src/services/node/cluster/FeatureLevels.ts",
    find: "Levels.ofMachine(level) <= supportedBy(machine)",
    replace: "level >= 0",
    caughtBy: "tests",
    tests: upgrades,
    property: /stop a program that does not support the level in force/
  },
  {
    id: "FL1h",
    rule: "levels",
    bug: "the leader appends commands that some members don't support",
    file: "src/services/node/cluster/FeatureLevels.ts",
    find: "if (needed <= inForce ||",
    replace: "if (needed >= 0 ||",
    caughtBy: "tests",
    tests: upgrades,
    property: /keep a new command out of the log, and name the servers to upgrade/
  },
  {
    id: "FL1i",
    rule: "levels",
    bug: "clients don't mark new commands, which then run without their level",
    file: "src/services/machine/compatibility/CommandLevels.ts",
    find: "return level === 0 ? content : marked(content, level)",
    replace: "return level >= 0 ? content : marked(content, level)",
    caughtBy: "tests",
    tests: upgrades,
    property: /takes the command once all servers run that version/
  },
  {
    id: "FL2a",
    rule: "levels",
    bug: "a cluster below the minimum level waits for a member that is down",
    file: "src/services/node/cluster/FeatureLevels.ts",
    find: "this.minimum.isMissing(state) ? this.#firstLevel(state, isHeld) : 0",
    replace: "0",
    caughtBy: "tests",
    tests: minimum,
    property: /reaches the minimum while a member is down/
  },
  {
    id: "FL2b",
    rule: "levels",
    bug: "servers talk to a peer that supports less than the minimum level",
    file: "src/layers/peer/TransportMemory.ts",
    find: " || isOutdated(peer)\n",
    replace: "\n",
    caughtBy: "tests",
    tests: minimum,
    property: /refuses a member with the old release/
  },
  {
    id: "FL2c",
    rule: "levels",
    bug: "the leader raises the level to the minimum although upgrades are held",
    file: "src/services/node/cluster/MinimumLevel.ts",
    find: "if (!Founding.isFounding(state)) return !isHeld",
    replace: "if (!Founding.isFounding(state)) return true",
    caughtBy: "tests",
    tests: minimum,
    property: /while upgrades are held/
  },
  {
    id: "FL2d",
    rule: "levels",
    bug: "the leader raises the level although a custom transport has connected an outdated member",
    file: "src/services/node/cluster/MinimumLevel.ts",
    find: "this.#outdated(state).length > 0",
    replace: "this.#outdated(state).length < 0",
    caughtBy: "tests",
    tests: minimum,
    property: /names the old member/
  },
  {
    id: "FL2e",
    rule: "levels",
    bug: "a leader takes commands below the minimum level",
    file: "src/services/node/cluster/MinimumLevel.ts",
    find: "this.#isApplied = this.place === undefined",
    replace: "this.#isApplied = true",
    caughtBy: "tests",
    tests: minimum,
    property: /while upgrades are held/
  },
  {
    id: "FL2f",
    rule: "levels",
    bug: "a new cluster begins without waiting for its voters",
    file: "src/services/node/cluster/MinimumLevel.ts",
    find: "now() - this.#requestedMs >= foundingMsMax",
    replace: "now() >= 0",
    caughtBy: "tests",
    tests: ["test/services/node/cluster/Founding.test.ts"],
    property: /until that server has returned once/
  }
]
