/** Runs a scenario on a cluster of one server in simulated time, with either API. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { type InMemoryClock, serveInMemory, type WorkflowJob } from "../../src/promise.ts"
import { aroundCalls } from "../../src/testing/cluster/Calls.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { asEffect, asPromise, type Task } from "./interpret.ts"
import { failure, type Outcome, type Probe, type Run, timeIsUp, Trial } from "./Trial.ts"
import {
  type Call,
  type CardError,
  type Change,
  hour,
  limiterPlace,
  Listed,
  nodesOf,
  pauseMs,
  retriesOf,
  type Scenario,
  stepsIn
} from "./Workflow.ts"

const id = "one"
const workOptions = { ttl: "3 seconds", errors: [Listed] } as const

const jobOptions = (scenario: Scenario) => ({ id, keep: "100 days", ...retriesOf(scenario) } as const)

/** Returns the times between looks at the job. A stuck job runs each minute until the next one. */
const stridesOf = ({ outages, workflow }: Scenario): ReadonlyArray<number> => {
  // No call or outage takes longer than four hours, even in a loop.
  const totalMs = 4 * hour * (1 + outages.length + nodesOf(workflow).length)
  const strideMs = outages.some(({ deploys }) => deploys !== undefined) ? hour / 4 : 4 * hour
  return Array.from({ length: totalMs / strideMs }, () => strideMs)
}

/** Lets the steps that have lost a race return their slots after the job has ended. */
const lastMs = 60_000

const isLimited = (scenario: Scenario, call: Call, place: "inside" | "around"): boolean =>
  call.kind === "step" && call.isLimited === true && limiterPlace(scenario) === place

const hasChildren = ({ workflow }: Scenario): boolean => nodesOf(workflow).some(({ kind }) => kind === "children")

const childrenOf = (sleeps: ReadonlyArray<number>) => sleeps.map((payload) => ({ queue: "children", payload }))

const promiseCalls = (scenario: Scenario, job: WorkflowJob, run: Run, clock: InMemoryClock) => {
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
          const request = () => clock.sleep(call.ms, { signal: job.signal })
          if (isLimited(scenario, call, "inside")) await run.limiter.promise(request)
          else if (call.ms > 0) await request()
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
  return {
    call: (call: Call) =>
      isLimited(scenario, call, "around") ? run.limiter.promise(() => observe(call, false)) : observe(call, false),
    choose: async ({ isPatched, name }: Change, round: string) => {
      const isNew = run.code === "new" && (!isPatched || await job.patched(name + round))
      return run.chooses(round, isNew ? "new" : "old")
    },
    log: () => job.log("a line"),
    pause: () => clock.sleep(pauseMs)
  }
}

const withPromises = async (scenario: Scenario): Promise<Trial> => {
  const titan = await serveInMemory({ seed: scenario.seed, size: 1 })
  const { clock } = titan
  const jobs = titan.queue("jobs")
  let isOver = false
  try {
    if (hasChildren(scenario)) {
      void titan.queue<number>("children")[scenario.entry]((ms, job) => job.sleep("nap", ms).then(() => ms))
    }
    await jobs.add(0, jobOptions(scenario))
    const trial = new Trial(scenario, {
      now: clock.now,
      after: (ms, action) => void clock.sleep(ms).then(() => isOver || action(), () => {}),
      send: ({ key, name, text }, onAnswer) => {
        const options: object = key === undefined ? {} : { key }
        void jobs.send(id, name, text, options).then(onAnswer, () => onAnswer(false))
      },
      startWorker: (beginRun) => {
        const client = titan.connect()
        void client.queue("jobs")[scenario.entry]((_, job) => {
          const run = beginRun()
          return asPromise(scenario.workflow, promiseCalls(scenario, job, run, clock))
            .then((text) => run.ends({ text }), (error) => run.ends(failure(error)))
        }, workOptions)
        return (how) => void client[how]()
      }
    })
    for (const strideMs of stridesOf(scenario)) {
      await clock.advance(strideMs)
      if (trial.inspect(await jobs.get(id))) break
    }
    await clock.advance(lastMs)
    return trial
  } finally {
    isOver = true
    await titan.close()
  }
}

const effectCalls = (scenario: Scenario, job: JobQueue.WorkflowJob, run: Run) => {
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
    call: (call: Call) =>
      isLimited(scenario, call, "around") ? run.limiter.effect(() => observe(call, false)) : observe(call, false),
    choose: Effect.fnUntraced(function*({ isPatched, name }: Change, round: string) {
      const isNew = run.code === "new" && (!isPatched || (yield* job.patched(name + round)))
      return run.chooses(round, isNew ? "new" : "old")
    }),
    log: () => job.log("a line"),
    pause: () => Effect.sleep(pauseMs)
  }
}

const queueOf = (name: string) => JobQueue.make({ name, payload: Schema.Finite, result: Schema.String })

const withEffect = Effect.fnUntraced(function*(scenario: Scenario) {
  const { client } = yield* TestCluster.TestCluster
  const clock = yield* Clock.Clock
  const jobs = yield* queueOf("jobs")
  const children = yield* queueOf("children")
  const fork = yield* FiberSet.makeRuntime()
  if (hasChildren(scenario)) fork(children[scenario.entry]((ms, job) => Effect.as(job.sleep("nap", ms), `${ms}`)))
  yield* jobs.add(0, jobOptions(scenario))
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
      const work = (_: number, job: JobQueue.WorkflowJob) => {
        const run = beginRun()
        const end = (outcome: Outcome) =>
          Effect.try({ try: () => run.ends(outcome), catch: (error) => error as CardError })
        return Effect.matchEffect(asEffect(scenario.workflow, effectCalls(scenario, job, run)), {
          onSuccess: (text) => end({ text }),
          onFailure: (error) => end(failure(error))
        })
      }
      const queue = Effect.provideService(queueOf("jobs"), KeyValueClient.KeyValueClient, store)
      const worker = fork(Effect.flatMap(queue, (own) => own[scenario.entry](work, workOptions)))
      return (how) => {
        isKilled = how === "kill"
        fork(Effect.andThen(Effect.yieldNow, Fiber.interrupt(worker)))
      }
    }
  })
  for (const strideMs of stridesOf(scenario)) {
    yield* TestClock.adjust(strideMs)
    if (trial.inspect(Option.getOrUndefined(yield* jobs.get(id)))) break
  }
  yield* TestClock.adjust(lastMs)
  return trial
})

export const onTitan = (scenario: Scenario): Promise<Trial> =>
  scenario.api === "promise" ? withPromises(scenario) : withEffect(scenario).pipe(
    Effect.scoped,
    Effect.provide(TestCluster.layer({ seed: scenario.seed, size: 1 })),
    Effect.provideService(References.MinimumLogLevel, "None"),
    Effect.runPromise
  )
