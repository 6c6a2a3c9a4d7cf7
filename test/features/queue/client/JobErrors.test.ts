/** The fields of the errors of queues. */
import { assert, it, onTestFinished } from "vitest"
import { start } from "../../../promise/jobCluster.ts"
import { allowStepsInWork } from "./steps/olderWork.ts"

it("JobFailed has a step only if the last attempt has failed in one", async () => {
  onTestFinished(allowStepsInWork())
  const { advance, jobs } = await start()
  void jobs.work(async (attemptOfStep, job) => {
    if (job.attempt !== attemptOfStep) throw new Error("no connection")
    await job.step("pay", () => Promise.reject(new Error("declined")))
  })
  const steps = [1, 2].map((attempt) => jobs.run(attempt, { attempts: 2 }).catch((error) => error.step))
  await advance("1 minute")
  assert.deepStrictEqual(await Promise.all(steps), [undefined, "pay"])
})
