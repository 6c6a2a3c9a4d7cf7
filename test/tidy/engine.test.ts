/** The code of `domain` and `services` names no feature. Comments may give one as an example. */
import { assert, describe, it } from "@effect/vitest"
import { assertNone, linesWhere, sources } from "./tree.ts"

const feature = /database|sql|etcd|archive|workflow|\bcron|job-?queue|team|quota/i

/** The driver has queues and jobs of its own, so these words count only in texts. */
const inText = /\b(?:queue|job)s?\b/i
const texts = /"[^"]*"|`[^`]*`/g

const namesFeature = (line: string): boolean =>
  !/^\s*(?:\*|\/\/|\/\*)|from "effect\//.test(line)
  && (feature.test(line) || (line.match(texts) ?? []).some((text) => inText.test(text)))

/** The released names that each file below `services` may have. */
const released: Readonly<Record<string, RegExp>> = {
  // Only the prefix `sql.` marks a database in a status, and its pages in a snapshot.
  "status/MachineStatus.ts": /databaseOf|databasesIn/,
  "named-machines/NamedContent.ts": /databaseOf/,
  // Token files have the kinds of rights.
  "machine/interface/Rights.ts": /"queue"|"cron"|"database"|databaseOf/,
  // Public types have these fields, and a status has the name of its failed check.
  "Transport.ts": /etcdUrl/,
  "status/SharedFields.ts": /\barchive\b/,
  "status/Readiness.ts": /database/,
  // `DiskFull` has the field `quota`, and the metric of refusals has the label `QuotaFull`.
  "errors/Refusal.ts": /\bquota\b|leasesQuota/,
  "observation/Measures.ts": /\bquota\b|QuotaFull/,
  "node/requests/CommandRegistration.ts": /"QuotaFull"/,
  // One table has the tags of all public errors.
  "errors/ErrorTable.ts": /\betcd\??:|Database|errors\.md#/,
  // These are released messages, and decide nothing.
  "errors/RaftErrors.ts": /delete keys or jobs|for SQL it is|\bquota\b/,
  "status/Limit.ts": /delete keys or jobs/,
  "adapters/NodeStorage.ts": /all pages of the databases/,
  "node/disk/DiskKeeper.ts": /this server's database files/,
  "node/recovery/Replay.ts": /the file of a database/,
  "node/snapshots/Compactor.ts": /a database cannot be copied/
}

const folder = "src/services/"

describe("the engine names no feature", () => {
  it("the check finds names and texts, but not the driver's own queues", () => {
    const found = ["if (isDatabase) return", "teamOf(id)", "reserveQuota()", `name.startsWith("queue:")`]
    assert.deepStrictEqual([...found, "queue.add(job)", "// A database has pages."].filter(namesFeature), found)
  })

  it("domain and services have only the released names", () => {
    const engine = sources.filter((file) => /^src\/(?:domain|services)\//.test(file))
    const isReleased = (line: string, file: string) => released[file.replace(folder, "")]?.test(line) === true
    assertNone(linesWhere(engine, (line, file) => namesFeature(line) && !isReleased(line, file)))
  })

  it.each(Object.entries(released))("%s still needs its exception", (file, names) => {
    assert.isNotEmpty(linesWhere([folder + file], (line) => namesFeature(line) && names.test(line)))
  })
})

it("only the core builds Raft's messages, apart from their decoders and the samples of contracts", () => {
  const builds = /_tag: "(?:AppendEntries|Request(?:PreVote|Vote|ReadIndex)|TimeoutNow)(?:Response)?"/
  const others = sources.filter((file) => !/^src\/(?:domain|layers\/wire|testing\/contracts)\//.test(file))
  assertNone(linesWhere(others, (line) => builds.test(line)))
})
