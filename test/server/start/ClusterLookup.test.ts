import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import { serve } from "../../../src/promise.ts"
import * as ClusterLookup from "../../../src/server/start/ClusterLookup.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import { directory } from "../../cli/titan.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { start } from "../../layers/httpRequests.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

/** Returns how often a joiner asks, which gets its data after the second request. */
const requestsOf = (keptVoters: object) =>
  Effect.gen(function*() {
    const joiner = FakeNode.make("n4")
    const { configuration } = joiner.status
    const waiting = { configuration: Configuration.unknown, leaderId: undefined, electionTimeoutMsMax: 1 }
    joiner.status = { ...joiner.status, ...waiting, ...keptVoters }

    let requests = 0
    const leader = FakeNode.make("n1")
    const reconfigure: typeof leader.service.reconfigure = (changes) => {
      if (++requests === 2) joiner.status = { ...joiner.status, configuration }
      return leader.service.reconfigure(changes)
    }
    const { url } = yield* start({ node: { ...leader, service: { ...leader.service, reconfigure } } })

    yield* ClusterLookup.joinUntilKnown({
      cluster: {
        id: "n4",
        listen: { host: "127.0.0.1", port: 7104 },
        url: "http://127.0.0.1:7104",
        urls: new Map(),
        begins: { _tag: "Join", servers: [url] }
      },
      directory: "n4",
      givenName: undefined,
      name: "titan",
      learner: false,
      credentials: Effect.succeed({})
    }).pipe(Effect.provideService(RaftNode, joiner.service))
    return requests
  })

describe("a new server that hears no leader", () => {
  it.live("asks again until it has data, because a leader that keeps its voters may have removed it", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* requestsOf({ keptVoters: { count: 3, replaceAfterMs: 5000 } }), 2)
    }))

  it.live("does not undo an operator's removal without that setting", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* requestsOf({}), 0)
    }))
})

describe("a server that has begun a cluster, and restarts with join", () => {
  it.live("is refused only if another cluster answers there", () =>
    Effect.gen(function*() {
      const own = `http://127.0.0.1:${yield* freePorts(1)}`
      const options = { id: "n2", peers: { n2: own }, directory: yield* directory, logLevel: "none" } as const
      const other = FakeNode.make("n1")
      const { url } = yield* start({ node: other })
      const put = (more: { readonly join?: ReadonlyArray<string> }) =>
        Effect.promise(async () => {
          await using server = await serve({ ...options, ...more })
          await server.put("a", "1")
          return "started"
        }).pipe(Effect.catchDefect((error) => Effect.succeed(String(error))))
      assert.strictEqual(yield* put({}), "started")
      const refusal = yield* put({ join: [url] })
      assert.include(refusal, `but the servers of join belong to ${other.status.clusterId}`)
      other.status = { ...other.status, clusterId: /data of cluster (\S+),/.exec(refusal)?.[1] ?? "" }
      assert.strictEqual(yield* put({ join: [url] }), "started")
    }), { tags: "slow" })
})
