/**
 * Generates workflows from Effect's own operators, and compares their runs on Titan with a plain
 * one.
 *
 * Faults may change which side of a race wins, so two rules apply. Without faults, the same steps
 * run as in the plain program. With them, all runs of the job agree on the result of each part.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as TestClock from "effect/testing/TestClock"
import assert from "node:assert/strict"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as WatchedClock from "../../src/services/time/WatchedClock.ts"
import { aroundCalls } from "../../src/testing/cluster/Calls.ts"
import { Draws } from "../../src/testing/Draws.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

const leaves = ["step", "step", "nested", "retry", "sleep", "wait", "request"] as const
const branches = ["timeout", "timeout", "race", "forEach", "inTurn", "thenRead"] as const

interface Part {
  readonly kind: (typeof leaves | typeof branches)[number]
  readonly name: string
  readonly ms: number
  readonly parts: ReadonlyArray<Part>
}

const generate = (draws: Draws, name: string, depth: number): Part => {
  const isLeaf = depth === 0 || (depth < 3 && draws.happens(0.25))
  const kind = draws.pick<Part["kind"]>(isLeaf ? leaves : branches)
  const length = isLeaf ? 0 : kind === "timeout" || kind === "thenRead" ? 1 : kind === "forEach" ? 3 : 2
  const parts = Array.from({ length }, (_, i) => generate(draws, name + i, depth - 1))
  return { kind, name, ms: 4000 * (1 + draws.below(kind === "timeout" ? 20 : 10)), parts }
}

type Task = Effect.Effect<string, unknown>

interface World {
  readonly step: (name: string, work: Task) => Task
  readonly wait: (name: string, ms: number) => Effect.Effect<void, unknown>
  /** The tries of steps that have run to their end. */
  readonly done: Array<string>
  readonly see: (name: string, result: string) => void
}

/** Stands for a query outside of steps, which takes its time in every run. */
const read = WatchedClock.unwatched(Effect.sleep(400))

const interpret = ({ kind, ms, name, parts }: Part, world: World): Task => {
  const work = (text: string) => Effect.as(Effect.delay(Effect.sync(() => world.done.push(text)), ms), text)
  const tasks = parts.map((part) => interpret(part, world))
  const hasRunBefore = () => world.done.indexOf(name) !== world.done.lastIndexOf(name)
  const forms: Record<Part["kind"], () => Task> = {
    step: () => world.step(name, work(name)),
    nested: () => world.step(name, Effect.andThen(world.step(`${name} inner`, work(`${name} inner`)), work(name))),
    retry: () =>
      Effect.retry(world.step(name, Effect.filterOrFail(work(name), hasRunBefore, () => "busy")), Schedule.spaced(ms)),
    sleep: () => Effect.as(Effect.sleep(ms), name),
    wait: () => Effect.as(world.wait(name, ms), name),
    request: () =>
      Effect.flatMap(Effect.timeoutOption(read, ms), ({ _tag }) => world.step(name, work(`${name} ${_tag}`))),
    thenRead: () => Effect.tap(Effect.map(Effect.all(tasks), String), read),
    timeout: () =>
      Effect.map(Effect.timeoutOption(Effect.all(tasks), ms), Option.match({ onNone: () => "late", onSome: String })),
    race: () => Effect.raceAllFirst(tasks),
    forEach: () => Effect.map(Effect.forEach(tasks, (task) => task, { concurrency: 2 }), String),
    inTurn: () => Effect.map(Effect.all(tasks), String)
  }
  return Effect.tap(Effect.suspend(forms[kind]), (result) => Effect.sync(() => world.see(name, result)))
}

/** Returns `undefined` if two timers are due together, so that Titan's round trips would decide. */
const plainRun = Effect.fnUntraced(function*(program: Part) {
  const clock = yield* Clock.Clock
  const ends: Array<number> = []
  const done: Array<string> = []
  const watch = (ms: number) =>
    Effect.as(Effect.sync(() => ends.push(Math.round((clock.currentTimeMillisUnsafe() + ms) / 4000))), ms)
  const noting = WatchedClock.make(clock, watch)
  const task = interpret(program, { done, see: () => {}, step: (_, work) => work, wait: (_, ms) => Effect.sleep(ms) })
  const running = yield* Effect.forkChild(Effect.provideService(task, Clock.Clock, noting))
  while (running.pollUnsafe() === undefined) yield* TestClock.adjust(1000)
  return new Set(ends).size === ends.length ? { result: yield* Fiber.join(running), done: done.toSorted() } : undefined
}, Effect.provide(TestClock.layer()))

/** Returns the handler of the old code, or of the new one, which adds a step behind a patch. */
const handlerOf = (program: Part, done: Array<string>, settled: Map<string, string>, isNew: boolean) =>
  Effect.fnUntraced(function*(_: string, job: JobQueue.WorkflowJob) {
    const seen = new Map<string, string>()
    // A result is settled once a step that may depend on it has started.
    const settle = (before: ReadonlyMap<string, string>) =>
      Effect.sync(() => {
        for (const [name, result] of before) {
          if ((settled.get(name) ?? result) !== result) done.push(`${name} has changed`)
          settled.set(name, result)
        }
      })
    const step: World["step"] = (name, work) =>
      name.endsWith("inner")
        ? job.step(name, work)
        : Effect.suspend(() => job.step(name, Effect.andThen(settle(new Map(seen)), work), { attempts: 1 }))
    const isPatched = isNew && (yield* job.patched("capture"))
    seen.set("patch", `${isPatched}`)
    const result = yield* interpret(program, { done, step, wait: job.sleep, see: (name, text) => seen.set(name, text) })
    yield* step("before", Effect.succeed(""))
    yield* job.sleep("replay", "5 seconds")
    if (isPatched) yield* step("capture", Effect.succeed(""))
    return yield* step("after", Effect.succeed(result))
  })

const onTitan = Effect.fnUntraced(function*(program: Part, draws: Draws, faults: number) {
  const cluster = yield* TestCluster.TestCluster
  const done: Array<string> = []
  const settled = new Map<string, string>()
  const queue = JobQueue.make<string, string>({ name: "jobs", keep: "1 day" })
  let readMs = 0
  const startWorker = Effect.fnUntraced(function*(isNew: boolean) {
    let isKilled = false
    const link = aroundCalls(cluster.client, {
      effect: (call) => Effect.suspend(() => isKilled ? Effect.interrupt : call)
    })
    const store = KeyValueClient.make({ ...link, read: cluster.client.read })
    const txn: typeof store.txn = (...given) => Effect.suspend(() => Effect.delay(store.txn(...given), readMs))
    const own = yield* Effect.provideService(
      queue,
      KeyValueClient.KeyValueClient,
      faults > 0 ? { ...store, txn } : store
    )
    const worker = yield* Effect.forkScoped(
      own.workflow(handlerOf(program, done, settled, isNew), { ttl: "20 seconds" })
    )
    return (kills: boolean) =>
      Effect.andThen(Effect.sync(() => isKilled = kills), Effect.forkScoped(Fiber.interrupt(worker)))
  })
  const jobs = yield* queue
  yield* jobs.add("", { id: "one", attempts: 20 })
  let stop = yield* startWorker(draws.happens(0.5))
  for (let i = 0; i < faults; i++) {
    yield* TestClock.adjust(draws.below(40_000))
    readMs = draws.happens(0.3) ? 5000 : 0
    if (draws.happens(0.3)) yield* Effect.all([cluster.crash("n1"), TestClock.adjust(12_000), cluster.restart("n1")])
    else stop = yield* Effect.andThen(stop(draws.happens(0.5)), startWorker(draws.happens(0.5)))
  }
  readMs = 0
  if (faults > 0) yield* Effect.all([startWorker(true), TestClock.adjust("1 minute"), stop(false)])
  const look = Effect.andThen(TestClock.adjust("1 minute"), Effect.map(jobs.get("one"), Option.getOrThrow))
  const job = yield* Effect.repeat(look, { times: 30, until: ({ state }) => state === "completed" })
  assert.equal(job.state, "completed", `${job.state} ${job.error}`)
  return { result: job.result, done: done.toSorted() }
})

export const checkOperators = async (seed: number): Promise<void> => {
  const draws = new Draws(seed)
  const program = generate(draws, "p", 3)
  const run = (faults: number) =>
    onTitan(program, draws, faults).pipe(
      Effect.scoped,
      Effect.provide(TestCluster.layer({ seed, size: 1 })),
      Effect.provideService(References.MinimumLogLevel, "None"),
      Effect.runPromise
    )
  try {
    const plain = await Effect.runPromise(plainRun(program))
    if (plain !== undefined) assert.deepEqual(await run(0), plain)
    assert.deepEqual((await run(3)).done.filter((text) => text.endsWith("changed")), [])
  } catch (cause) {
    throw new Error(`seed ${seed}: ${print(program)}`, { cause })
  }
}

const print = ({ kind, ms, name, parts }: Part): string =>
  `${kind}(${[name, ms / 1000, ...parts.map(print)].join(" ")})`
