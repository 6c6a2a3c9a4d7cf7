import { BaseSequencer, type TestSpecification } from "vitest/node"

/** These files take longest. */
const longest = [
  "test/etcd/go/go.test.ts",
  "test/processes/rollingUpgrade.test.ts",
  "test/installed.test.ts",
  "test/docs/pages.test.ts",
  "test/chaos/chaos.test.ts",
  "test/parity/scenarios.test.ts"
]

/** Most other long files are in these folders. */
const longFolders = ["test/processes/", "test/simulation/", "test/testing/"]

const rankOf = ({ moduleId }: TestSpecification): number => {
  if (longest.some((path) => moduleId.endsWith(path))) return 0
  return longFolders.some((folder) => moduleId.includes(folder)) ? 1 : 2
}

/**
 * Starts the longest files first, so that no core is idle at the end, and then the others by their
 * paths. Vitest's own order needs the times of an earlier run, which a fresh clone lacks.
 */
export class LongestFirst extends BaseSequencer {
  override async sort(files: Array<TestSpecification>): Promise<Array<TestSpecification>> {
    return files.toSorted((a, b) => rankOf(a) - rankOf(b) || a.moduleId.localeCompare(b.moduleId, "en"))
  }
}
