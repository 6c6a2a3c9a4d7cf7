import { assert, it } from "@effect/vitest"
import * as ArchiveMetrics from "../../../src/layers/metrics/ArchiveMetrics.ts"

it("the age of a gap is that of the latest gap or new history", () => {
  const metric = ArchiveMetrics.all.find(({ name }) => name === "titan_archive_gap_age_seconds")
  const archives = [{}, { forkAgeMs: 5000 }, { forkAgeMs: 5000, gap: { ageMs: 2000 } }]
  assert.deepStrictEqual(archives.map((archive) => metric?.read({ status: { archive } } as never)), [undefined, 5, 2])
})
