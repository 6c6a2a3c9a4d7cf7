/** @module-tag slow */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { serveInMemory } from "../../../src/promise.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const nextWarning = async (): Promise<string> => {
  using warned = vi.spyOn(process, "emitWarning")
  return await new Promise((resolve) => warned.mockImplementation((text) => resolve(String(text))))
}

describe("a test that hangs gets a warning", { concurrent: false }, () => {
  it("with the name of each wait, also under fake timers", async ({ onTestFinished }) => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    await using titan = await serveInMemory({ size: 1 })
    void titan.queue("mails").work(() => {})
    void titan.cron.run("report", "0 3 * * *", () => {})
    void Promise.allSettled([
      titan.lock("door", () => titan.clock.sleep("1h")),
      titan.watch("a").next(),
      titan.queue("mails").run(1, { delay: "1h" })
    ])
    const text = await nextWarning()
    for (const part of ["mails", "report", "door", "clock.sleep(\"1h\")", "watch", "Stalls.test.ts", "clock.advance"]) {
      assert.include(text, part)
    }
  })

  it.effect("on Effect's TestClock", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1 })
      yield* Effect.forkChild(KeyValueClient.make(cluster.client).put("a", "1"))
      assert.match(yield* Effect.promise(nextWarning), /^A request to the cluster waits.*whileTimePasses/)
    }))

  it("if the event loop runs empty, also after an import under fake timers", () => {
    const program = `
      import { mock } from "node:test"
      mock.timers.enable()
      const { serveInMemory } = await import("${new URL("../../../src/promise.ts", import.meta.url)}")
      const titan = await serveInMemory()
      await titan.put("a", "1")
      await titan.clock.sleep("5s")`
    const flags = ["--conditions=titan-source", "--input-type=module", "-e", program]
    const { stderr } = spawnSync(process.execPath, flags, { encoding: "utf8", timeout: 50_000 })
    assert.include(stderr, "these wait: clock.sleep(\"5s\").")
  })
})
