import { defineConfig } from "vitest/config"

/** With `import`, `require` would load ES modules too, which some packages don't expect. */
const conditions = ["titan-source", "node", "default"]

/** Options for all tests, including those of the canaries. */
export const options = defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions } },
  test: {
    testTimeout: 180_000,
    hookTimeout: 60_000,
    tags: [{
      name: "slow",
      description: "Takes more than a second or two. `npm test` leaves it out, `npm run test:slow` runs it."
    }]
  }
})

export const everyTest = ["{test,examples}/**/*.test.ts"]

/**
 * Tests that start server processes. They run alone, because the load of other tests would cause
 * elections.
 */
const ofProcesses = [
  "test/{browser,chaos,cli,etcd,processes}/**/*.test.ts",
  "test/docs/pages.test.ts",
  "test/fuzz/processes.test.ts",
  "test/readme.test.ts"
]

/** These tests share their loaded modules, because loading takes most of their time. */
const pure = ["test/{domain,model,testing,services,layers}/**/*.test.ts"]

const setupFiles = ["test/seedRandom.ts"]

export default defineConfig({
  ...options,
  test: {
    ...options.test,
    projects: [
      {
        extends: true,
        test: { name: "pure", include: pure, setupFiles, maxWorkers: 2, isolate: false, sequence: { groupOrder: 0 } }
      },
      {
        extends: true,
        test: {
          name: "modules",
          include: everyTest,
          exclude: [...ofProcesses, ...pure],
          setupFiles,
          maxWorkers: 2,
          sequence: { groupOrder: 0 }
        }
      },
      {
        extends: true,
        // The files share their loaded modules, because loading takes longer than half of these
        // files take to run.
        test: { name: "processes", include: ofProcesses, maxWorkers: 1, isolate: false, sequence: { groupOrder: 1 } }
      }
    ]
  }
})
