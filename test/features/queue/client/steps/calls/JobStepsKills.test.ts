/** Kills the worker of a job with every kind of step before and after each of its requests. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as JobQueue from "../../../../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../../../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../../../../../src/layers/kv/KeyValueClient.ts"
import { type RaftClient, subscribe } from "../../../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../../../src/testing/TestCluster.ts"

type Client = RaftClient["Service"]

const databases = { shop: { migrations: { "1_t": "create table paid (queue)" } } }

const queueOf = (client: Client, name: string) =>
  Effect.provideService(
    JobQueue.make({ name, payload: Schema.String, backoff: 0 }),
    KeyValueClient.KeyValueClient,
    KeyValueClient.make(client)
  )

/** Returns a client that falls silent at this moment. Each request has two: before and after it. */
const dyingAt = (client: Client, last: number, onDeath: () => void): Client => {
  let moments = 0
  const silence = Effect.suspend(() => moments < last ? Effect.void : Effect.never)
  const moment = Effect.andThen(Effect.sync(() => ++moments === last && onDeath()), silence)
  const pass = <A, E>(request: Effect.Effect<A, E>) => Effect.andThen(moment, Effect.tap(request, moment))
  return {
    ...client,
    propose: (command) => pass(client.propose(command)),
    read: (query, options) => pass(client.read(query, options)),
    subscribe: (request, options) => Stream.tap(subscribe(client, request, options), () => silence)
  }
}

const work = Effect.fnUntraced(function*(client: Client, name: string, events: Array<string>) {
  const queue = yield* queueOf(client, name)
  const shop = Database.make(client, "shop")
  const note = (event: string) => Effect.sync(() => events.push(event))
  const order = Effect.fnUntraced(function*(job: JobQueue.JobWithSteps) {
    const step = (step: string) => Effect.andThen(job.step(step, note(`${step} runs`)), note(`${step} returns`))
    yield* step("charge")
    yield* job.transaction("book", shop, (tx) => tx.run("insert into paid values (?)", [name]))
    const parcel = yield* Effect.andThen(note("waits"), job.waitFor("shipped", { timeout: "14 days" }))
    yield* job.sleep("settle", 200)
    const parts = yield* job.waitForChildren("parts", [{ payload: "part" }])
    yield* step("ask")
    return [Option.getOrNull(parcel), ...parts]
  })
  yield* queue.workflow((kind, job) => kind === "part" ? Effect.as(note(`child ${job.id}`), 2) : order(job), {
    ttl: 1000
  })
})

/** Runs one job in a queue of its own. Returns false if it has ended before that moment. */
const killAt = Effect.fnUntraced(function*(client: Client, moment: number) {
  const name = `moment-${moment}`
  const events = [] as Array<string>
  const until = (event: string) => Effect.repeat(Effect.sleep(50), { until: () => events.includes(event) })
  const queue = yield* queueOf(client, name)
  yield* queue.add("order", { id: "a" })
  const first = yield* Effect.forkChild(work(dyingAt(client, moment, () => events.push("dies")), name, events))
  const second = yield* Effect.forkChild(Effect.andThen(until("dies"), work(client, name, events)))
  yield* Effect.andThen(until("waits"), Effect.delay(queue.send("a", "shipped", 1), 100))
  assert.deepStrictEqual(yield* queue.result("a"), [1, 2], name)
  const hasDied = events.includes("dies")
  for (const step of ["charge", "ask"]) {
    assert.isBelow(events.lastIndexOf(`${step} runs`), events.indexOf(`${step} returns`), `${name}: ${events}`)
  }
  assert.strictEqual(new Set(events.filter((event) => event.startsWith("child"))).size, 1, name)
  assert.lengthOf(yield* Database.make(client, "shop").all("select 1 from paid where queue = ?", [name]), 1, name)
  yield* Fiber.interruptAll([first, second])
  return hasDied
})

for (const [tags, stride] of [["slow", 5], ["long/seeds", 1]] as const) {
  it.effect(
    `a killed worker repeats no finished step and loses nothing: 1 moment in ${stride}`,
    () =>
      Effect.gen(function*() {
        const { client } = yield* TestCluster.make({ size: 1, seed: 1, databases, skipIdleTime: true })
        let moment = 1
        while (yield* TestCluster.whileTimePasses(killAt(client, moment))) moment += stride
        assert.isAbove(moment, 60)
      }),
    { tags, timeout: 120_000 }
  )
}
