/** Runs a scenario on a cluster of one server in simulated time, with either API. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as JobQueue from "../../src/layers/queue/JobQueue.ts"
import { type InMemoryClock, type JobWithSteps, serveInMemory } from "../../src/promise.ts"
import { aroundCalls } from "../../src/testing/cluster/Calls.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { asEffect, asPromise, type Task } from "./interpret.ts"
import { type Probe, type Run, timeIsUp, Trial } from "./Trial.ts"
import { type Call, type CardError, hour, nodesOf, pauseMs, type Scenario, stepsIn } from "./Workflow.ts"

const id = "one"
/** Each crash uses an attempt. */
const queueOptions = { attempts: 1000, keep: "100 days", backoff: "100 days" } as const
const workOptions = { ttl: "3 seconds" } as const
const strideMs = 4 * hour

/** No call or outage takes longer than a stride, even in a loop. */
const stridesOf = ({ outages, workflow }: Scenario): number => 1 + outages.length + nodesOf(workflow).length

const hasChildren = ({ workflow }: Scenario): boolean => nodesOf(workflow).some(({ kind }) => kind === "children")

const childrenOf = (sleeps: ReadonlyArray<number>) => sleeps.map((payload) => ({ queue: "children", payload }))

const resultOf = (job: JobQueue.Job<unknown, unknown> | undefined): string =>
  job?.state === "completed" ? String(job.result) : `no result: it is ${job?.state} (${job?.error ?? "no error"})`

const promiseCalls = (job: JobWithSteps, run: Run, clock: InMemoryClock) => {
  const perform = (call: Call, probe: Probe): Promise<string> => {
    switch (call.kind) {
      case "sleep":
        return job.sleep(call.name, call.ms).then(() => timeIsUp)
      case "wait":
        return job.waitFor<string>(call.name, call.timeout === undefined ? {} : { timeout: call.timeout })
          .then((message) => message ?? timeIsUp)
      case "children":
        return job.waitForChildren(call.name, childrenOf(call.sleeps)).then(String)
      case "step": {
        const work = async ({ key }: { readonly key: string }): Promise<string> => {
          probe.starts(key)
          for (const inner of stepsIn(call)) await observe(inner, true)
          if (call.ms > 0) await clock.sleep(call.ms, { signal: job.signal })
          return probe.ends(call)
        }
        const step: (name: string, body: typeof work, options: object) => Promise<string> = job.step
        return step(call.name, work, call.options ?? {})
      }
    }
  }
  const observe = (call: Call, isNested: boolean): Promise<string> => {
    const probe = run.calls(call, isNested)
    const outcome = perform(call, probe)
    void outcome.then(probe.sees, probe.catches)
    return outcome
  }
  return { call: (call: Call) => observe(call, false), log: () => job.log("a line"), pause: () => clock.sleep(pauseMs) }
}

const withPromises = async (scenario: Scenario): Promise<Trial> => {
  const titan = await serveInMemory({ seed: scenario.seed, size: 1 })
  const { clock } = titan
  const jobs = titan.queue("jobs", queueOptions)
  let isOver = false
  try {
    if (hasChildren(scenario)) {
      void titan.queue<number>("children").work((ms, job) => job.sleep("nap", ms).then(() => ms))
    }
    await jobs.add(0, { id })
    const trial = new Trial(scenario, {
      now: clock.now,
      after: (ms, action) => void clock.sleep(ms).then(() => isOver || action(), () => {}),
      send: ({ key, name, text }, onAnswer) => {
        const options: object = key === undefined ? {} : { key }
        void jobs.send(id, name, text, options).then(onAnswer, () => onAnswer(false))
      },
      startWorker: (beginRun) => {
        const client = titan.connect()
        void client.queue("jobs").work(async (_, job) => {
          const run = beginRun()
          const result = await asPromise(scenario.workflow, promiseCalls(job, run, clock))
          run.returns()
          return result
        }, workOptions)
        return (how) => void client[how]()
      }
    })
    for (let stride = 0; stride < stridesOf(scenario); stride++) {
      await clock.advance(strideMs)
      const job = await jobs.get(id)
      trial.result = resultOf(job)
      if (job?.state === "completed") break
    }
    return trial
  } finally {
    isOver = true
    await titan.close()
  }
}

const effectCalls = (job: JobQueue.JobWithSteps, run: Run) => {
  const perform = (call: Call, probe: Probe): Task => {
    switch (call.kind) {
      case "sleep":
        return Effect.as(job.sleep(call.name, call.ms), timeIsUp)
      case "wait":
        return Effect.map(job.waitFor<string>(call.name, { timeout: call.timeout }), Option.getOrElse(() => timeIsUp))
      case "children":
        return Effect.map(job.waitForChildren(call.name, childrenOf(call.sleeps)), String)
      case "step": {
        const work = Effect.fnUntraced(function*({ key }: { readonly key: string }) {
          probe.starts(key)
          for (const inner of stepsIn(call)) yield* observe(inner, true)
          if (call.ms > 0) yield* Effect.sleep(call.ms)
          return yield* Effect.try({ try: () => probe.ends(call), catch: (error) => error as CardError })
        })
        const options: object = call.options ?? {}
        return job.step(call.name, work, options)
      }
    }
  }
  const observe = (call: Call, isNested: boolean): Task => {
    const probe = run.calls(call, isNested)
    return perform(call, probe).pipe(
      Effect.tap((text) => Effect.sync(() => probe.sees(text))),
      Effect.tapError((error) => Effect.sync(() => probe.catches(error)))
    )
  }
  return {
    call: (call: Call) => observe(call, false),
    log: () => job.log("a line"),
    pause: () => Effect.sleep(pauseMs)
  }
}

const queueOf = (name: string) =>
  JobQueue.make({ name, payload: Schema.Finite, result: Schema.String, ...queueOptions })

const withEffect = Effect.fnUntraced(function*(scenario: Scenario) {
  const { client } = yield* TestCluster.TestCluster
  const clock = yield* Clock.Clock
  const jobs = yield* queueOf("jobs")
  const children = yield* queueOf("children")
  const fork = yield* FiberSet.makeRuntime()
  if (hasChildren(scenario)) fork(children.work((ms, job) => Effect.as(job.sleep("nap", ms), `${ms}`)))
  yield* jobs.add(0, { id })
  const trial = new Trial(scenario, {
    now: () => clock.currentTimeMillisUnsafe(),
    after: (ms, action) => void fork(Effect.delay(Effect.sync(action), ms)),
    send: ({ key, name, text }, onAnswer) => {
      const options: object = key === undefined ? {} : { key }
      fork(Effect.match(jobs.send(id, name, text, options), { onSuccess: onAnswer, onFailure: () => onAnswer(false) }))
    },
    startWorker: (beginRun) => {
      let isKilled = false
      const link = aroundCalls(client, { effect: (call) => Effect.suspend(() => isKilled ? Effect.interrupt : call) })
      // The cluster knows its clients by `read`, and skips idle time only for them.
      const store = KeyValueClient.make({ ...link, read: client.read })
      const work = (_: number, job: JobQueue.JobWithSteps) => {
        const run = beginRun()
        return Effect.tap(asEffect(scenario.workflow, effectCalls(job, run)), Effect.sync(run.returns))
      }
      const queue = Effect.provideService(queueOf("jobs"), KeyValueClient.KeyValueClient, store)
      const worker = fork(Effect.flatMap(queue, (own) => own.work(work, workOptions)))
      return (how) => {
        isKilled = how === "kill"
        fork(Effect.andThen(Effect.yieldNow, Fiber.interrupt(worker)))
      }
    }
  })
  for (let stride = 0; stride < stridesOf(scenario); stride++) {
    yield* TestClock.adjust(strideMs)
    const job = Option.getOrUndefined(yield* jobs.get(id))
    trial.result = resultOf(job)
    if (job?.state === "completed") break
  }
  return trial
})

export const onTitan = (scenario: Scenario): Promise<Trial> =>
  scenario.api === "promise" ? withPromises(scenario) : withEffect(scenario).pipe(
    Effect.scoped,
    Effect.provide(TestCluster.layer({ seed: scenario.seed, size: 1 })),
    Effect.provideService(References.MinimumLogLevel, "None"),
    Effect.runPromise
  )
