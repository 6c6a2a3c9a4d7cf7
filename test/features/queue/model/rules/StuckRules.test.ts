/** Jobs whose run has left its history. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../../layers/storageDirectory.ts"
import { start } from "../../../../promise/jobCluster.ts"
import { startWith } from "../../client/steps/stepCluster.ts"
import { mismatch, renamedStep } from "../../stuckJobs.ts"

const startStuck = Effect.fnUntraced(function*(group?: string) {
  const { jobs } = yield* startWith({})
  const workflow = renamedStep()
  yield* run(jobs.add("", { id: "a", group }))
  yield* Effect.forkScoped(jobs.workflow(workflow.perform))
  yield* TestClock.adjust("100 seconds")
  const isDelayed = Option.exists<{ readonly state: string }>(({ state }) => state === "delayed")
  const job = Option.getOrThrow(yield* run(Effect.repeat(Effect.delay(jobs.get("a"), 500), { until: isDelayed })))
  return { ...workflow, jobs, job }
})

describe("a stuck job", () => {
  it.effect(
    "uses no attempt, pauses, and goes on with code that fits",
    () =>
      Effect.gen(function*() {
        const { code, job, jobs, runs } = yield* startStuck()
        assert.strictEqual(job.attempts, 0)
        assert.include(job.error, "expected step \"ship\", but got step \"pack\"")
        assert.isBelow(runs.length, 10)
        const { stuck } = yield* run(jobs.counts)
        assert.deepStrictEqual<unknown>([job.stuck, stuck], [mismatch, 1])
        code.isRolledBack = true
        yield* TestClock.adjust("1 minute")
        assert.strictEqual(yield* run(jobs.result("a")), "ship")
        assert.notProperty(yield* run(jobs.counts), "stuck")
      }).pipe(quietly)
  )

  it.effect.each([undefined, "g"])("lets later jobs go first (group %s)", (group) =>
    Effect.gen(function*() {
      const { jobs, runs } = yield* startStuck(group)
      yield* TestClock.adjust("1 minute")
      yield* run(jobs.pause)
      yield* TestClock.adjust("70 seconds")
      assert.deepInclude(yield* run(jobs.counts), { waiting: 1, stuck: 1 })
      const before = runs.length
      yield* run(Effect.andThen(jobs.add("", { id: "b" }), jobs.resume))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(runs.slice(before, before + 2), ["b", "a"])
    }).pipe(quietly))

  it.effect.each(["remove", "cancel", "restart"] as const)(
    "is not counted after %s",
    (change) =>
      Effect.gen(function*() {
        const { jobs } = yield* startStuck()
        yield* run(change === "cancel" ? Effect.asVoid(jobs.cancel("a")) : jobs[change]("a"))
        yield* TestClock.adjust("3 seconds")
        assert.notProperty(yield* run(jobs.counts), "stuck")
        if (change === "restart") assert.strictEqual(yield* run(jobs.result("a")), "pack")
      }).pipe(quietly)
  )

  it("goes on with a late patch, beside the jobs that began without that patch", async () => {
    const { advance, jobs, seen } = await start()
    const versions = ["original", "unpatched", "patched"]
    let version = ""
    void jobs.workflow(async (_, job) => {
      await job.step("charge", () => {})
      const hasRun = async (name: string) => (await jobs.get(job.id))?.steps?.some((step) => step.name === name)
      const checks = version === "patched"
        ? await job.patched("check for fraud") || await hasRun("check")
        : version === "unpatched"
      if (checks) await job.step("check", () => seen.push(job.id))
      await job.sleep("night", "8 seconds")
    })
    for (version of versions) {
      await jobs.add(1, { id: version })
      await advance("6 seconds")
    }
    await advance("20 seconds")
    assert.deepInclude(await jobs.counts(), { completed: 3 })
    assert.deepStrictEqual(seen, ["unpatched", "patched"])
  })
})
