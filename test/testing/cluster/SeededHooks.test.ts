import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { createHash } from "node:crypto"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { databases, uses } from "./uses.ts"

const directory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-seeded-"))),
  (path) => Effect.sync(() => rmSync(path, { recursive: true }))
)

/** Runs every use twice at once, while the leader crashes. Returns all that can be observed. */
const everything = Effect.fnUntraced(function*(seed: number) {
  const picture = join(yield* directory, "run.html")
  const messages = createHash("sha256")
  const notes: Array<string> = []
  yield* Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    for (const [name, use] of [...Object.entries(uses), ...Object.entries(uses)]) {
      const note = (text: string) =>
        Effect.clockWith((clock) =>
          Effect.sync(() => void notes.push(`${clock.currentTimeMillisUnsafe()} ${name} ${text}`))
        )
      yield* Effect.forkChild(Effect.scoped(use({ name, ms: 4000, note }) as Effect.Effect<unknown, unknown>))
    }
    yield* TestClock.adjust("2 seconds")
    yield* cluster.crash(yield* cluster.awaitLeader)
    yield* TestClock.adjust("20 seconds")
    notes.push(
      JSON.stringify([yield* Random.next, yield* Database.make(cluster.client, "shop").all("select random() % 1000")])
    )
  }).pipe(Effect.provide(TestCluster.layer({
    seed,
    databases,
    picture,
    skipIdleTime: true,
    network: { delayMsMax: 2 },
    tap: (passage) => void messages.update(JSON.stringify(passage))
  })))
  return {
    notes: [...notes],
    messages: messages.digest("hex"),
    picture: createHash("sha256").update(readFileSync(picture)).digest("hex")
  }
})

/** Returns the ids of some jobs, and their workers. No service of the cluster is in the context. */
const withoutLayer = Effect.fnUntraced(
  function*(seed: number) {
    const cluster = yield* TestCluster.make({ size: 3, seed })
    const store = KeyValueClient.make(cluster.client)
    const open = Effect.provideService(
      JobQueue.make({ name: "q", payload: Schema.Int }),
      KeyValueClient.KeyValueClient,
      store
    )
    const done: Array<string> = []
    for (const worker of ["a", "b", "c"]) {
      const work = (yield* open).work((_, { id }) =>
        Effect.delay(Effect.sync(() => void done.push(`${worker} ${id}`)), 20)
      )
      yield* TestCluster.whileTimePasses(Effect.forkScoped(work))
    }
    const queue = yield* open
    yield* cluster.crash(yield* TestCluster.whileTimePasses(cluster.awaitLeader))
    yield* TestCluster.whileTimePasses(Effect.forEach([1, 2, 3, 4, 5], (n) => queue.add(n)))
    yield* TestClock.adjust("3 seconds")
    return { done, messages: cluster.network.delivered() }
  },
  Effect.scoped,
  Effect.provide(TestClock.layer(), { local: true })
)

describe("one seed gives one run", () => {
  it.effect("with every feature: the same results, messages and picture", () =>
    Effect.gen(function*() {
      const first = yield* everything(1)
      assert.isAbove(first.notes.length, 50)
      assert.deepStrictEqual(yield* everything(1), first)
    }), { tags: "slow", timeout: 60_000 })

  it.effect("in a cluster of make, and another seed gives other ids", () =>
    Effect.gen(function*() {
      const first = yield* withoutLayer(1)
      assert.lengthOf(first.done, 5)
      assert.deepStrictEqual(yield* withoutLayer(1), first)
      assert.notDeepEqual((yield* withoutLayer(2)).done, first.done)
    }), { tags: "slow" })
})
