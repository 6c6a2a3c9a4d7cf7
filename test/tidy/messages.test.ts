/** Checks that code decides by the fields of errors, so that rewording a message is safe. */
import { assert, describe, it } from "@effect/vitest"
import { assertNone, linesWhere, sources } from "./tree.ts"

const text = String.raw`\b(?:message|reason|problem)\b`

const search = new RegExp([
  String.raw`${text}\)?\??\.(?:includes|startsWith|endsWith|indexOf|match|search)\(`,
  String.raw`${text}\)?\??\.replace\(/.*[a-z]{4}.*/,`,
  String.raw`\.(?:test|exec)\([\w.?]*${text}`,
  String.raw`/\^[(?:]*not applied`
].join("|"))

const decoders = [
  "features/sql/model/ReleasedTexts.ts",
  "services/errors/OutcomePrefix.ts",
  "services/errors/ReleasedTexts.ts"
]

/** These files read the messages of Node, Effect, SQLite or the system. */
const readersOfOthers = [
  "features/sql/client/DatabaseError.ts",
  "features/sql/drivers/SqlErrors.ts",
  "features/sql/engine/DefaultCalls.ts",
  "features/sql/engine/Failures.ts",
  "features/sql/engine/ForeignKeys.ts",
  "features/sql/engine/imports/Importer.ts",
  "features/sql/engine/MissingFunctions.ts",
  "features/sql/legacy/OlderSqlite.ts",
  "features/sql/server/migrations/MigrationGate.ts",
  "promise/sql/Prisma.ts",
  "services/machine/encoding/Reply.ts",
  "services/machine/encoding/UntaggedUnion.ts",
  "services/machine/typed/FailureReports.ts"
]

const systemCode = /\bE[A-Z]{4,}\b/

const allowed = new Set([...decoders, ...readersOfOthers].map((file) => `src/${file}`))

describe("a search in the message of an error", () => {
  it.each([
    ["error.message.includes(\"has no database\")", true],
    ["/valid token/.test(failure.reason)", true],
    ["message.replace(/force$/, \"--force\")", true],
    ["line.replace(/^not applied: /, \"\")", true],
    ["error.reason === \"Full\"", false]
  ])("%s is one: %s", (line, expected) => assert.strictEqual(search.test(line), expected))

  it("occurs only in decoders, and for the messages of other software", () => {
    const checked = sources.filter((file) => !allowed.has(file))
    assertNone(linesWhere(checked, (line) => search.test(line) && !systemCode.test(line)))
  })
})
