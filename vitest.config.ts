import { defineConfig } from "vitest/config"
import { parseCLI } from "vitest/node"
import { compileCache, hugePages } from "./test/compileCache.ts"
import { LongestFirst } from "./test/LongestFirst.ts"
import { quick } from "./test/quick.ts"

/** With `import`, `require` would load ES modules too, which some packages don't expect. */
const conditions = ["titan-source", "node", "default"]

export const setupFiles = ["test/seedRandom.ts", "test/patientClock.ts", "test/childProcesses.ts"]

/** Options for all tests, including those of the canaries. */
export const options = defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions } },
  test: {
    testTimeout: 60_000,
    hookTimeout: 60_000,
    // Files share their loaded modules, because loading takes longer than most of them run.
    isolate: false,
    setupFiles,
    env: { AWS_EC2_METADATA_DISABLED: "true" },
    tags: [
      { name: "slow", description: "Takes about a second or more. `npm test` leaves it out." },
      ...[
        "model",
        "seeds",
        "features",
        "etcd",
        "libsql",
        "upgrades",
        "faults",
        "limits",
        "memory",
        "cli",
        "package",
        "tutorials",
        "tools"
      ]
        .map((part) => ({
          name: `long/${part}`,
          description: `Only \`npm run test:long -- ${part}\` runs it.`
        }))
    ]
  }
})

/** Node loads the modules itself. Tests take longer with Vite, whose imports are getters. */
export const withoutVite = { viteModuleRunner: false, nodeLoader: false }

const everyTest = ["{test,examples}/**/*.test.ts"]

/** Node can't load the JSX of the dashboard, nor the sources of `@arethetypeswrong/core`. */
export const withVite = ["test/ui/**/*.test.ts", "test/package.test.ts"]

/** One more than two cores, because tests with servers wait for a third of their time. */
const workers = 3

/** `npm test` has the mode `quick`. With names of files, it runs these instead of its own. */
const isQuickRun = (mode: string): boolean =>
  mode === "quick" && parseCLI(["vitest", ...process.argv.slice(2)]).filter.length === 0

export default defineConfig(({ mode }) => ({
  ...options,
  test: {
    ...options.test,
    maxWorkers: workers,
    env: { ...options.test?.env, ...compileCache, ...hugePages, TEST_WORKERS: String(workers) },
    globalSetup: ["test/packed.ts", "scripts/linkAuction.ts"],
    sequence: { sequencer: LongestFirst },
    projects: isQuickRun(mode) ? [{ extends: true, test: { include: quick, experimental: withoutVite } }] : [
      { extends: true, test: { name: "node", include: everyTest, exclude: withVite, experimental: withoutVite } },
      { extends: true, test: { name: "vite", include: withVite } }
    ]
  }
}))
