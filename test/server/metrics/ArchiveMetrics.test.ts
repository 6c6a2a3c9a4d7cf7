import { assert, it } from "@effect/vitest"
import * as ArchiveMetrics from "../../../src/server/metrics/ArchiveMetrics.ts"

it("a new history counts as a gap, and the latest one sets the age", () => {
  const metric = ArchiveMetrics.all.find(({ name }) => name === "titan_archive_gap_age_seconds")
  const archives = [{}, { forkAgeMs: 5000 }, { forkAgeMs: 5000, gap: { ageMs: 2000 } }]
  assert.deepStrictEqual(archives.map((archive) => metric?.read({ status: { archive } } as never)), [undefined, 5, 2])
})
