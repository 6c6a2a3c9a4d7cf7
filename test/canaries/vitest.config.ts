/**
 * Runs the project's tests with the bug of the canary that `TITAN_CANARY` names. Test files run one
 * after the other, because several canaries run in parallel.
 */
import { join } from "node:path"
import { defineConfig, mergeConfig } from "vitest/config"
import { everyTest, options, withoutVite } from "../../vitest.config.ts"

const root = join(import.meta.dirname, "../..")

export default mergeConfig(
  options,
  defineConfig({
    root,
    test: {
      include: everyTest,
      setupFiles: ["test/seedRandom.ts"],
      experimental: withoutVite,
      execArgv: ["--import", join(root, "test/canaries/substitute.ts")],
      fileParallelism: false,
      pool: "threads"
    }
  })
)
