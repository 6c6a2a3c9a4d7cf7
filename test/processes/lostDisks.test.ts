/**
 * Tests a cluster of real processes after one of them has lost its data directory.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { rmSync } from "node:fs"
import * as Protocol from "../../src/layers/KeyValueProtocol.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { bytes, caughtUp, withCluster } from "./withCluster.ts"

const keys = (name: string) => Array.from({ length: 50 }, (_, i) => `${name}-${i}`)

/** Starts the node with its usual command and checks that it exits with advice. */
const refusesToStart = Effect.fnUntraced(function*(node: LocalCluster.LocalNode) {
  const before = node.output().length
  yield* node.start
  assert.strictEqual(yield* node.ended, 1)
  const said = node.output().slice(before)
  assert.match(said, new RegExp(`titan: n\\d knows ${node.id} with another disk`))
  assert.include(said, `Run titan member replace ${node.id} NEW=URL, with a new server under a new id`)
  assert.notMatch(said, /leads the cluster|a defect/)
})

describe("a process whose data directory is lost", () => {
  it.live(
    "refuses to start, says what to do and never votes, even if the only other copy of a write is on a stopped server",
    () =>
      withCluster((cluster) =>
        Effect.gen(function*() {
          const store = Protocol.wire.on(yield* RaftClient)
          const write = (name: string) =>
            Effect.forEach(keys(name), (key) => store.propose({ _tag: "Put", key, value: bytes(key) }), {
              concurrency: 8
            })
          const leader = yield* cluster.leader
          yield* write("before")
          yield* caughtUp(cluster)
          const [behind, lost] = cluster.nodes.filter((node) => node !== leader)
          if (behind === undefined || lost === undefined) return assert.fail("three nodes")
          // A server knows the disks of the peers that it has met. Two followers may meet late.
          yield* LocalCluster.status(behind.url).pipe(
            Effect.filterOrFail(({ peers }) => peers?.find(({ id }) => id === lost.id)?.contactAgeMs === 0),
            Effect.retry({ schedule: Schedule.spaced(25), times: 800 })
          )
          // These writes are acknowledged by the leader and the server that will lose its disk.
          yield* behind.stop("SIGKILL")
          yield* write("during")
          yield* lost.stop("SIGKILL")
          rmSync(lost.dataDir, { recursive: true })
          yield* leader.stop("SIGKILL")
          // These two servers are a majority, and would elect a leader that lacks the writes.
          yield* behind.start
          yield* refusesToStart(lost)
          yield* refusesToStart(lost)
          yield* leader.start
          yield* write("after")
          for (const key of ["before", "during", "after"].flatMap(keys)) {
            assert.deepInclude(yield* store.read({ _tag: "Get", key }), { _tag: "Found", value: bytes(key) }, key)
          }
          // A killed server with its data directory may always return.
          yield* behind.stop("SIGKILL")
          yield* behind.start
          yield* write("again")
          yield* refusesToStart(lost)
          yield* caughtUp({ ...cluster, urls: [leader.url, behind.url] })
        })
      ),
    120_000
  )
})
