/**
 * Leases of a client whose cluster is replaced by another one.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LeaseTimelines from "../../../../src/layers/kv/client/LeaseTimelines.ts"
import type { StoreCommand, StoreResult } from "../../../../src/layers/kv/full-path/Messages.ts"
import { Malformed } from "../../../../src/services/StateMachine.ts"

/** A client of a cluster that can be replaced by one with another timeline, or without any. */
const make = (reason: "TooNew" | "Unreadable") => {
  const cluster = { timeline: "a" as string | undefined }
  const propose = (command: StoreCommand): Effect.Effect<StoreResult, Malformed> =>
    Effect.suspend((): Effect.Effect<StoreResult, Malformed> => {
      if (command._tag !== "InTimeline" || command.timeline === cluster.timeline) {
        return Effect.succeed({ _tag: "Granted", revision: 7, lease: 7, ttlMs: 1000, grantRevision: 7 })
      }
      if (cluster.timeline === undefined) return Effect.fail(new Malformed({ message: "not applied", reason }))
      const timeline = { id: cluster.timeline, clusterId: "c", revision: 9, previousRevision: 8, timeMs: 0 }
      return Effect.succeed({ _tag: "Timeline", timeline })
    })
  const leases = LeaseTimelines.make(propose, () => Effect.never, Effect.sync(() => cluster.timeline))
  return { cluster, leases }
}

describe("a lease", () => {
  it.effect.each(["TooNew", "Unreadable"] as const)(
    "is granted by a cluster without timelines that has replaced another one: %s",
    (reason) =>
      Effect.gen(function*() {
        const { cluster, leases } = make(reason)
        const grant = Effect.map(leases.grant({ _tag: "GrantLease", ttlMs: 1000 }), ({ _tag }) => _tag)
        assert.strictEqual(yield* grant, "Granted")
        cluster.timeline = undefined
        assert.strictEqual(yield* grant, "Granted")
      })
  )

  it.effect("gets no keys in a cluster that has replaced another one, and can have another lease with its id", () =>
    Effect.gen(function*() {
      for (const timeline of ["b", undefined]) {
        const { cluster, leases } = make("Unreadable")
        yield* leases.grant({ _tag: "GrantLease", ttlMs: 1000 })
        cluster.timeline = timeline
        const put = { _tag: "Put", key: new Uint8Array(1), lease: 7 } as const
        const operation = { _tag: "Txn", compare: [], then: [put], else: [] } as const
        assert.deepStrictEqual(yield* leases.write({ _tag: "Write", operation }), { _tag: "LeaseNotFound", lease: 7 })
      }
    }))
})
