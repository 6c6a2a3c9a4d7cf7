/** Packs of simultaneous commands: one bug for each guarantee. */
import type { Canary } from "./canaries.ts"

const admission = "src/services/node/requests/PackAdmission.ts"

const tested = { caughtBy: "tests", tests: ["test/scenarios/packs/Packs.test.ts"] } as const
const simulated = { caughtBy: "simulation", clients: "machines" } as const

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "PK1",
    rule: "R4",
    bug: "the leader answers a pack whose parts it skips without the log, although an earlier leader has applied it",
    file: admission,
    find: "const bytes = Packs.join(commands)",
    replace: "const bytes = Packs.join(commands); "
      + "if (commands.every(({ length }) => length === 0)) return void resume(Exit.succeed(bytes), at)",
    ...tested,
    property: /although the next leader refuses all its commands/
  },
  {
    id: "PK2",
    rule: "packs",
    bug: "the leader reserves no indices for the parts",
    file: admission,
    find: "reserved: commands.length - 1",
    replace: "reserved: 0",
    ...simulated,
    property: /^each part of a pack has an index of its own/
  },
  {
    id: "PK3",
    rule: "R4",
    bug: "a pack is sent again with a call that has ended",
    file: "src/services/client/ClientPacks.ts",
    find: "command: Packs.join(parts, heads)",
    replace: "command: Object(items[0]).sent ??= Packs.join(parts, heads)",
    ...tested,
    property: /leaves out the calls that were interrupted/
  },
  {
    id: "PK4",
    rule: "packs",
    bug: "a part escapes the check of its role",
    file: "src/layers/teams/GuardedNode.ts",
    find: "if (refusalOfAll(holder, \"admin\") === undefined) return pack",
    replace: "if (refusalOfAll(holder, \"write\") === undefined) return pack",
    ...tested,
    property: /fails alone if the token app lacks its role/
  },
  {
    id: "PK5",
    rule: "R4",
    bug: "a client sends the parts of an unanswered pack alone",
    file: "src/services/client/ClientSession.ts",
    find: "item.isUnknown = true",
    replace: "if (item.part >= 0) return unpacked(item); item.isUnknown = true",
    ...simulated,
    property: /^a command is applied at most once/
  },
  {
    id: "PK6",
    rule: "packs",
    bug: "a restore to a revision inside a pack lacks the pack's earlier commands",
    file: "src/features/archive/reading/ArchiveReader.ts",
    find: "batch.with(batch.length - 1, cut)",
    replace: "batch",
    caughtBy: "tests",
    tests: ["test/scenarios/packs/StoredPacks.test.ts"],
    property: /is restored with exactly the commands/
  }
]
