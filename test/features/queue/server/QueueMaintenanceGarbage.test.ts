/**
 * Keys below the prefix of queues that no queue has written. Any client can put them.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import { keyBytesMax, store as protocol } from "../../../../src/features/KeyValueProtocol.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import { allQueues } from "../../../../src/layers/kv/ReservedPrefixes.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { write } from "../../../layers/kv/store/coordinated.ts"
import { inBackground, queueOver, startCluster } from "../QueueProcesses.ts"

const { root } = keysOf("jobs")

const folders = ["waiting/", "delayed/", "running/", "expiring/", "failed/", "groups/", "groups/waiting/g/", "idle/"]
const parts = ["", "/", "0/", "+1e99/", " 9999999999999999/", "0000000000000001/", "9999999999999999/", "%zz/"]

const terms = [
  `{"priority":{"toString":1,"valueOf":1}}`,
  `{"priority":1e300,"attempts":"x","keepMs":[]}`,
  `{"attempts":{"toString":1,"valueOf":1}}`,
  `{"group":{"name":"g","limit":0}}`,
  `{"group":{"name":"g","limit":"x"}}`,
  `{"group":{"name":"\\ud800","limit":1}}`,
  `{"group":null,"backoff":null}`,
  `{"backoff":{"firstMs":"x"},"declines":"x"}`,
  `{"timeLimitMs":"x"}`,
  `{"keepMs":0.5,"attempts":0}`
]

const values = [
  "",
  "\xff\xfe",
  "null",
  "[".repeat(50_000),
  `[${"9".repeat(400)},0,1,${"9".repeat(400)},-1e99]`,
  "[0,0,0,0,-]",
  ...terms.map((text) => `[0,1,1,3,0,${text}]`)
]

const pick = <A>(all: ReadonlyArray<A>) => Effect.map(Random.nextIntBetween(0, all.length - 1), (i) => all[i] as A)

/** Returns keys and values, with one byte for each character. Most of the ids have a payload. */
const garbage = Effect.gen(function*() {
  const all: Array<readonly [string, string]> = [[`${root}receiver`, "nobody 5 10"]]
  for (const key of ["", "/", "\xff/waiting/0/a", "a", "%/delayed/0/a"]) all.push([allQueues + key, ""])
  for (const prefix of folders.flatMap((folder) => parts.map((part) => root + folder + part))) {
    const id = `${all.length}`
    for (const end of ["", id, `${id}b`, `${id}\xff`, id.padEnd(keyBytesMax - prefix.length, "x")]) {
      all.push(
        [prefix + end, yield* pick(values)],
        [`${root}jobs/${end}`, yield* pick(["\"fails\"", "\"garbage\"", "{"])]
      )
    }
  }
  return all
})

it.effect.each([1, 2])(
  "garbage blocks no job, and the cluster comes to rest (seed %i)",
  (seed) =>
    Effect.gen(function*() {
      const { cluster, store } = yield* startCluster(seed, { size: 1 })
      const queue = yield* queueOver(cluster.client)
      const done: Array<string> = []
      const work = (text: string) => text === "fails" ? Effect.fail("no") : Effect.sync(() => void done.push(text))
      yield* inBackground(queue.work(work, { concurrency: 4, backoff: 10, attempts: 2 }))
      const put = ([key, value]: readonly [string, string]) =>
        protocol.on(cluster.client).propose(
          write({ _tag: "Put", key: Buffer.from(key, "latin1"), value: Buffer.from(value, "latin1") })
        )
      yield* whileTimePasses(Effect.forEach(yield* Random.withSeed(garbage, seed), put, { concurrency: 64 }))
      const jobs = { plain: {}, delayed: { delay: 500 }, a: { group: "g" }, b: { group: "g", delay: 500 } }
      for (const [text, options] of Object.entries(jobs)) yield* whileTimePasses(queue.add(text, options))
      yield* TestClock.adjust("20 seconds")
      assert.sameMembers(done.filter((text) => text !== "garbage"), Object.keys(jobs))
      assert.deepInclude(yield* whileTimePasses(queue.counts), { waiting: 0 })
      const index = Effect.map(whileTimePasses(store.put("mark", "")), ({ revision }) => revision)
      const before = yield* index
      yield* TestClock.adjust("6 seconds")
      assert.strictEqual(yield* index, before + 1)
    })
)
