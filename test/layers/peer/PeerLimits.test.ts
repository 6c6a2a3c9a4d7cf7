/**
 * Time limits between servers. They follow the election timeout, so that a long round trip does not
 * break connections.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { ofVoters } from "../../../src/domain/Configuration.ts"
import * as Settings from "../../../src/domain/Settings.ts"
import { defaults, limitsFor } from "../../../src/layers/peer/PeerLimits.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { calm, Link } from "../../chaos/Link.ts"
import { heartbeat, listen, sendUntilReceived } from "../../contracts/transport.ts"
import { prepare, statusWhen } from "../peerCluster.ts"
import { cluster, layers, withLog } from "../peerNode.ts"

const ids = ["n1", "n2", "n3"]

/** An address where no server listens, so that every call uses the delayed link of the test. */
const nowhere = "http://127.0.0.1:1"

/** Returns the address of a link to the server at `url` that takes `ms` in each direction. */
const delayed = Effect.fnUntraced(function*(url: string, ms: number) {
  const link = new Link(Number(new URL(url).port))
  const port = yield* Effect.acquireRelease(
    Effect.promise(() => link.open()),
    () => Effect.promise(() => link.close())
  )
  const delay = { ms, jitterMs: 0 }
  link.weather = { ...calm, forwardDelay: delay, backwardDelay: delay }
  return `http://127.0.0.1:${port}`
})

describe("limits", () => {
  it("are the defaults for a short election timeout and grow with a long one", () => {
    assert.deepStrictEqual(limitsFor(Settings.defaults), defaults)
    const { connectTimeoutMs, pingTimeoutMs } = limitsFor({ ...Settings.defaults, electionTimeoutMsMax: 4000 })
    assert.deepStrictEqual([connectTimeoutMs, pingTimeoutMs], [8000, 4000])
  })
})

for (const [kind, layer] of layers) {
  describe(kind, () => {
    it.live("servers elect a stable leader over a round trip of 500 ms", () =>
      Effect.gen(function*() {
        const views = ids.map((id) => new Map([[id, nowhere]]))
        const servers = yield* Effect.forEach(
          ids,
          (id, i) =>
            prepare({
              id,
              layer,
              urls: views[i] ?? new Map(),
              disk: StorageMemory.makeDisk({ clusterId: "c1", nodeId: id }),
              port: 0
            })
        )
        for (const view of views) {
          for (const { id, url } of servers) if (!view.has(id)) view.set(id, yield* delayed(url, 250))
        }
        const settings = { electionTimeoutMsMin: 1500, electionTimeoutMsMax: 3000, heartbeatIntervalMs: 300 }
        const nodes = yield* Effect.forEach(servers, ({ run }) => run(ofVoters(ids), settings))
        const all = yield* Effect.forEach(
          nodes,
          (node) => statusWhen(node, ({ commitIndex, leaderId }) => leaderId !== undefined && commitIndex > 0),
          { concurrency: 3 }
        )
        const [first] = all
        assert.deepStrictEqual(
          all.map(({ leaderId, term }) => [leaderId, term]),
          ids.map(() => [first?.leaderId, first?.term])
        )
        const leader = nodes[ids.indexOf(first?.leaderId ?? "")]
        if (leader === undefined) return assert.fail("nobody leads")
        // Longer than any time limit on connections.
        yield* Effect.sleep(4000)
        const { role, term } = yield* leader.status
        assert.deepStrictEqual([role, term], ["Leader", first?.term])
      }), { tags: "long/faults", timeout: 60_000 })

    it.live("a round trip that is too long for the election timeout is logged", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { start } = yield* cluster({ layer, answerIntervalMs: 1 })
          const n1 = yield* start("n1")
          n1.configure?.({ ...Settings.defaults, electionTimeoutMsMin: 0 })
          const events = yield* listen(yield* start("n2"))
          for (let round = 1; round <= 20; round++) {
            yield* sendUntilReceived(n1, "n2", heartbeat(round), events)
            yield* Effect.sleep(5)
          }
          const text = "the round trip to a peer is too long for the election timeout"
          const line = yield* Queue.take(lines).pipe(Effect.repeat({ until: (one) => one.text.startsWith(text) }))
          assert.deepInclude(line.annotations, { node: "n1", peer: "n2", electionTimeoutMsMin: 0 })
        })
      ))
  })
}
