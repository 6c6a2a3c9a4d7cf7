/**
 * Tests a cluster of real processes after one of them has lost its data directory.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { cpSync, readFileSync, rmSync } from "node:fs"
import { join } from "node:path"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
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

describe("a process that starts from an old copy of its data directory", () => {
  it.live(
    "stops with advice, and stays out after a restart and without the leader",
    () =>
      withCluster((cluster) =>
        Effect.gen(function*() {
          const store = Protocol.wire.on(yield* RaftClient)
          const leader = yield* cluster.leader
          yield* caughtUp(cluster)
          const [old, other] = cluster.nodes.filter((node) => node !== leader)
          if (old === undefined || other === undefined) return assert.fail("three nodes")
          const copy = `${old.dataDir}.copy`
          const rollBack = Effect.sync(() => {
            rmSync(old.dataDir, { recursive: true })
            cpSync(copy, old.dataDir, { recursive: true })
          })
          const stopsWith = Effect.fnUntraced(function*(text: string) {
            const before = old.output().length
            yield* old.start
            assert.strictEqual(yield* old.ended, 1)
            assert.include(old.output().slice(before), text)
            assert.include(old.output().slice(before), `titan member replace ${old.id} NEW=URL`)
          })
          const soon = Effect.retry({ schedule: Schedule.spaced(25), times: 800 })
          yield* old.stop("SIGTERM")
          cpSync(old.dataDir, copy, { recursive: true })
          yield* old.start
          yield* store.propose({ _tag: "Put", key: "a", value: bytes("1") })
          yield* soon(Effect.filterOrFail(
            LocalCluster.status(leader.url),
            ({ followers, lastLogIndex }) => followers.every(({ matchIndex }) => matchIndex === lastLogIndex)
          ))
          yield* old.stop("SIGKILL")
          yield* rollBack
          yield* stopsWith(`titan: ${old.id} has forgotten entries`)
          yield* stopsWith("was refused as a copy")
          const knownDisks = Effect.sync(() => readFileSync(join(other.dataDir, "disks"), "latin1"))
          yield* soon(Effect.filterOrFail(knownDisks, (text) => text.includes("deaddead")))
          yield* leader.stop("SIGKILL")
          yield* rollBack
          yield* stopsWith(`titan: ${old.id} has forgotten entries`)
        }), LocalCluster.patient),
    120_000
  )
})
