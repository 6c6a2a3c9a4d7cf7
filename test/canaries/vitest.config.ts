/** Runs `huntInTests.ts` in a thread, which can write to the process's channel for reports. */
import { defineConfig, mergeConfig } from "vitest/config"
import { options, withoutVite } from "../../vitest.config.ts"
import { root } from "../imports.ts"

export default mergeConfig(
  options,
  defineConfig({
    root,
    test: { include: ["test/canaries/huntInTests.ts"], experimental: withoutVite, pool: "threads", silent: true }
  })
)
