/**
 * Runs the parts of the store that are not replicated. A server serves watches, counts down leases,
 * keeps the history of changes within its limit, and runs the local work of the extension (job
 * queues).
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import type { Leader } from "../../../services/StateMachine.ts"
import {
  codecs,
  decoded,
  extensionKind,
  groupedRequest,
  isGrouped,
  valuesOfMax,
  watchRequest
} from "../full-path/Messages.ts"
import * as LeaseKeeper from "../leases/LeaseKeeper.ts"
import { unwrap } from "../rights/Scope.ts"
import type { LocalStore } from "../store/LocalStore.ts"
import type { LocalWork, Replica } from "../store/Replica.ts"
import * as WatchHub from "../watches/WatchHub.ts"
import type { Extension } from "./Extension.ts"
import { operationProblem } from "./Validation.ts"

const revocation = (lease: number, grantRevision: number): Uint8Array =>
  codecs.command.encode({ _tag: "RevokeLease", lease, grantRevision })
const compaction = (revision: number): Uint8Array => codecs.command.encode({ _tag: "Compact", revision })

/** The pause after a compaction that failed, in milliseconds. */
const retryMs = 500

/**
 * Keeps the history within its limit. Only the leader proposes compactions, so that all servers
 * have the same history.
 */
export const limitHistory = (
  { changes, compactionDue }: Pick<Replica, "changes" | "compactionDue">,
  leader: Leader
): Effect.Effect<never> =>
  Effect.suspend(() => {
    const isDue = Latch.makeUnsafe(true)
    const stop = changes.onChanged(() => {
      if (compactionDue() !== undefined) isDue.openUnsafe()
    })
    const compact = Effect.suspend(() => {
      isDue.closeUnsafe()
      const revision = compactionDue()
      if (revision === undefined) return isDue.await
      return Effect.matchEffect(leader.propose(compaction(revision)), {
        onFailure: () => Effect.sleep(retryMs),
        onSuccess: () => Effect.void
      })
    })
    return Effect.ensuring(Effect.forever(compact), Effect.sync(stop))
  })

const refuse = (reason: "Refused" | "Unavailable", message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason, message }))

export const start = (replica: LocalStore, extension: Extension, context: Context.Context<never>): LocalWork => {
  const hub = WatchHub.make(replica.changes, undefined, context)
  const leaseClock = LeaseKeeper.make(replica.leases, revocation)
  const extended = extension.start(replica)
  return {
    leaseClock,
    subscribe: (given, { clusterId, timeline: awaited }) =>
      Stream.suspend(() => {
        const { bytes, scope } = unwrap(given)
        const own = bytes[0] === extensionKind ? extended.subscribe(bytes) : undefined
        if (own !== undefined) return own
        const grouped = isGrouped(bytes) ? decoded(groupedRequest, bytes) : undefined
        if (grouped !== undefined && grouped.watch === undefined) return hub.tellProgress(grouped.group)
        const request = grouped?.watch ?? decoded(watchRequest, bytes)
        if (request === undefined) return refuse("Refused", "the request is no watch that this server knows")
        const problem = operationProblem({ _tag: "Get", keys: request.keys })
          ?? ((request.valuesOf?.length ?? 0) > valuesOfMax
            ? `valuesOf has at most ${valuesOfMax} prefixes`
            : undefined)
        if (problem !== undefined) return refuse("Refused", problem)
        const serve = (): Stream.Stream<Uint8Array, SubscriptionFailed> => {
          const timeline = replica.timeline()
          return timeline !== undefined && timeline.clusterId !== clusterId
            ? refuse("Unavailable", "this server has no watches until its cluster has begun a timeline")
            : hub.watch(request, { clusterId, timeline }, grouped?.group, scope?.keys)
        }
        if (replica.timeline()?.clusterId === clusterId) return serve()
        // A watch's position names the timeline, so wait for it. A restored server still has the
        // backup's timeline, and a lagging follower would mistake a position for another cluster's.
        return Stream.concat(awaited?.() ?? Stream.empty, Stream.suspend(serve))
      }),
    whileLeading: (leader) =>
      Effect.all([leaseClock.whileLeading(leader), limitHistory(replica, leader), ...extended.whileLeading(leader)], {
        concurrency: "unbounded",
        discard: true
      }).pipe(Effect.andThen(Effect.never))
  }
}
