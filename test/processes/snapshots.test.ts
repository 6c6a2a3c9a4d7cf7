/**
 * One of three real processes is down until the entries that it lacks are compacted everywhere.
 * Then the server that sends it the snapshot is killed.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { bytes, caughtUp, withCluster } from "./withCluster.ts"

/** A rate at which a snapshot of a few hundred kilobytes takes a while. */
const args = [
  "--snapshot-entries",
  "2000",
  "--log-tail-entries",
  "100",
  // Keeps the snapshot small. At this rate, its transfer outlasts a pause of the test.
  "--history-bytes-max",
  "100000",
  "--snapshot-bytes-per-second",
  "200000",
  "--snapshot-chunk-bytes",
  "16384",
  ...LocalCluster.patient
]

const entries = 10_000
const keys = 2000

/** Returns all data of one node, read from that node alone. */
const contentsOf = (url: string) =>
  Effect.promise(async () => {
    const pages: Array<string> = []
    for (let after = ""; pages.length < keys;) {
      const response = await fetch(`${url}/v1/kv?consistency=stale&limit=1000&after=${encodeURIComponent(after)}`)
      const page: Protocol.Answer & { items: Array<{ key: string }>; more: boolean } = JSON.parse(await response.text())
      pages.push(JSON.stringify(page))
      after = page.items.at(-1)?.key ?? ""
      if (!page.more) break
    }
    return pages
  })

const until = (url: string, isSo: (status: LocalCluster.Status) => boolean) =>
  LocalCluster.status(url).pipe(
    Effect.filterOrFail(isSo, (status) => new LocalCluster.NotReady({ message: JSON.stringify(status) })),
    Effect.retry({ schedule: Schedule.spaced(10), times: 2000 })
  )

describe("a process that was down while the entries that it lacks were compacted", () => {
  it.live(
    "receives a snapshot from the next leader if the first is killed halfway, and then equals the others",
    () =>
      withCluster((cluster) =>
        Effect.gen(function*() {
          const store = Protocol.wire.on(yield* RaftClient)
          const leader = yield* cluster.leader
          const [away, third] = cluster.nodes.filter((node) => node !== leader)
          if (away === undefined || third === undefined) return assert.fail("three nodes")
          const put = (i: number) =>
            store.propose({ _tag: "Put", key: `k${i % keys}`, value: bytes(`${i} `.padEnd(200, "x")) })
          yield* Effect.forEach(Array.from({ length: 100 }, (_, i) => i), put, { concurrency: 100 })
          // The indexes of a new cluster begin at a number from the clock.
          const first = (yield* caughtUp(cluster))[0]?.lastLogIndex ?? 0
          const halfway = first + entries / 2
          yield* away.stop("SIGKILL")
          yield* Effect.forEach(Array.from({ length: entries }, (_, i) => i), put, { concurrency: 512 })
          for (const { url } of [leader, third]) yield* until(url, ({ prevLogIndex }) => prevLogIndex > halfway)
          yield* away.start
          yield* until(leader.url, ({ sending: [one] }) => one !== undefined && one.offset > 0)
          yield* leader.stop("SIGKILL")
          const next = yield* until(third.url, ({ role }) => role === "Leader")
          assert.isAbove(next.prevLogIndex, halfway)
          yield* until(away.url, ({ lastApplied }) => lastApplied > first + entries)
          assert.isAbove((yield* LocalCluster.status(away.url)).prevLogIndex, halfway)
          yield* store.propose({ _tag: "Put", key: "after", value: bytes("after") })
          yield* leader.start
          yield* caughtUp(cluster)
          const [pages, ...others] = yield* Effect.forEach(cluster.urls, contentsOf)
          assert.strictEqual(pages?.length, 3)
          for (const other of others) assert.deepStrictEqual(other, pages)
          assert.match(away.output(), /received a snapshot/)
        }), args),
    120_000
  )
})
