/** Scenarios of jobs, steps and flows. */
import { around, beside, mib, outcome, type Scenario, text } from "./scenario.ts"

export const queues: ReadonlyArray<Scenario> = [
  {
    claim: "a job is added once",
    run: async (titan) => {
      const queue = titan.queue("once")
      return [
        (await queue.add(1, { id: "a" })).isNew,
        (await queue.add(1, { id: "a" })).isNew,
        await outcome(queue.result("b"))
      ]
    },
    expected: [true, false, "JobNotFound"]
  },
  {
    claim: "a payload has about 1 MiB",
    run: (titan) => around(1, (count) => titan.queue("large").add(text(count * mib))),
    expected: ["ok", "TooLarge"]
  },
  {
    claim: "a priority is at most 1000",
    run: (titan) => around(1000, (priority) => titan.queue("urgent").add(1, { priority })),
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "a result has about 1 MiB",
    run: (titan) => {
      const queue = titan.queue("results")
      return beside(
        (options) => queue.work((count) => text(count * 600_000), options),
        () => around(1, (count) => queue.run(count, { attempts: 1 }))
      )
    },
    expected: ["ok", "JobFailed"]
  },
  {
    claim: "the result of a step has about 1 MiB",
    run: (titan) => {
      const queue = titan.queue("large-steps")
      const work = (options: object) =>
        queue.workflow((count, job) => job.step("make", () => text(count * 600_000)).then(() => 1), options)
      return beside(work, () => around(1, (count) => queue.run(count, { attempts: 1 })))
    },
    expected: ["ok", "JobFailed"]
  },
  {
    claim: "a running job can't be removed",
    run: async (titan) => {
      const queue = titan.queue("busy")
      const work = (options: object) =>
        queue.work(async (_, job) => [await outcome(queue.remove(job.id)), await outcome(queue.delete())], options)
      return beside(work, () => queue.run(1))
    },
    expected: ["JobRunning", "QueueBusy"]
  },
  {
    claim: "a step runs once, although its job sleeps and waits",
    run: async (titan) => {
      const queue = titan.queue("steps")
      let charges = 0
      const work = (options: object) =>
        queue.workflow(async (_, job) => {
          await job.step("charge", () => ++charges)
          await job.sleep("rest", 150)
          return [charges, await job.waitFor("reply")]
        }, options)
      await queue.add(1, { id: "a" })
      await queue.send("a", "reply", "yes")
      return beside(work, () => queue.result("a"))
    },
    expected: [1, "yes"]
  },
  {
    claim: "a parent runs after its children",
    run: async (titan) => {
      const queue = titan.queue("flow")
      const seen: Array<string> = []
      await queue.add("parent", { id: "a", children: [{ payload: "child" }] })
      await beside((options) => queue.work((name) => seen.push(name), options), () => queue.result("a"))
      return seen
    },
    expected: ["child", "parent"]
  }
]
