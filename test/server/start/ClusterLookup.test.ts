import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as ClusterLookup from "../../../src/server/start/ClusterLookup.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { start } from "../../layers/httpRequests.ts"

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
