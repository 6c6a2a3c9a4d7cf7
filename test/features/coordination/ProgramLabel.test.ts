/** The names of programs that give no label. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { hostname } from "node:os"
import * as Barrier from "../../../src/features/coordination/Barrier.ts"
import { listContenders } from "../../../src/features/coordination/Contender.ts"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import { processLabel } from "../../../src/features/coordination/ProgramLabel.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import type { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { as, started } from "./programs.ts"

type Program = Effect.Effect<unknown, { readonly _tag: string }, KeyValueClient>

const work = (): Effect.Effect<never> => Effect.never

const cron = (env: Record<string, string>): Program =>
  Effect.provideService(
    CronJob.run("a", "0 3 * * *", work),
    ConfigProvider.ConfigProvider,
    ConfigProvider.fromEnvRecord(env)
  )

const simulated = "process 1 on test"

const cases: ReadonlyArray<readonly [title: string, program: Program, label: string]> = [
  ["a lock", Lock.withLock("a", work), simulated],
  ["an election", Election.whileElected("a", work), simulated],
  ["a semaphore", Semaphore.withPermits("a", { permits: 2 }, work), simulated],
  ["a barrier", Barrier.wait("a", 2), simulated],
  ["a scheduled job", cron({}), simulated],
  ["a scheduled job with HOSTNAME", cron({ HOSTNAME: "web-1" }), "web-1"],
  ["a lock with an empty label", Lock.withLock("a", work, { label: "" }), ""]
]

describe("the label of a program", () => {
  for (const [title, running, expected] of cases) {
    it.effect(`is "${expected}" for ${title}`, () =>
      Effect.gen(function*() {
        const store = (yield* started).program()
        yield* Effect.forkChild(as(store)(running))
        yield* TestClock.adjust("1 second")
        const all = yield* whileTimePasses(listContenders(store, "_titan/"))
        assert.include(all.filter(({ lease }) => lease !== 0).map(({ label }) => label), expected)
      }))
  }

  it("names the real process outside of a test cluster", () => {
    assert.strictEqual(processLabel({}), `process ${process.pid} on ${hostname()}`)
  })
})
