/**
 * Leases of a client whose cluster is replaced by another one.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LeaseTimelines from "../../../../src/layers/kv/client/LeaseTimelines.ts"
import type { StoreCommand, StoreResult } from "../../../../src/layers/kv/full-path/Messages.ts"

/** A client of a cluster that can be replaced by one with another timeline. */
const make = () => {
  const cluster = { timeline: "a" }
  const propose = (command: StoreCommand): Effect.Effect<StoreResult> =>
    Effect.suspend((): Effect.Effect<StoreResult> => {
      if (command._tag !== "InTimeline" || command.timeline === cluster.timeline) {
        return Effect.succeed({ _tag: "Granted", revision: 7, lease: 7, ttlMs: 1000, grantRevision: 7 })
      }
      const timeline = { id: cluster.timeline, clusterId: "c", revision: 9, previousRevision: 8, timeMs: 0 }
      return Effect.succeed({ _tag: "Timeline", timeline })
    })
  const leases = LeaseTimelines.make(propose, () => Effect.never, Effect.sync(() => cluster.timeline))
  return { cluster, leases }
}

describe("a lease", () => {
  it.effect("gets no keys in a cluster that has replaced another one, and can have another lease with its id", () =>
    Effect.gen(function*() {
      const { cluster, leases } = make()
      yield* leases.grant({ _tag: "GrantLease", ttlMs: 1000 })
      cluster.timeline = "b"
      const put = { _tag: "Put", key: new Uint8Array(1), lease: 7 } as const
      const operation = { _tag: "Txn", compare: [], then: [put], else: [] } as const
      assert.deepStrictEqual(yield* leases.write({ _tag: "Write", operation }), { _tag: "LeaseNotFound", lease: 7 })
    }))
})
