/**
 * Handles the header `hasleader: true`. A client sends it to get an error from a server that has no
 * leader, so that the client can try another server. etcd's Go client sets it for
 * `clientv3.WithRequireLeader`, and whenever it renews a lease.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { RaftNode, Status } from "../../../services/RaftNode.ts"
import { hasLasted } from "../../../services/status/LeaderlessClock.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import * as Errors from "../Errors.ts"
import { leaderlessElectionsMax } from "../Limits.ts"
import type { Admit } from "./GrpcServer.ts"

/** The interval at which waiting callers check for a leader, in milliseconds. */
const lookMs = 50

const isOutage = ({ electionTimeoutMsMax, leaderless }: Status): boolean =>
  hasLasted(leaderless, leaderlessElectionsMax, electionTimeoutMsMax)

/**
 * Caches the status briefly, so that hundreds of waiting callers share one read of it.
 * `Effect.cachedWithTTL` would keep an old status after the wall clock has jumped back.
 */
const shared = (status: Effect.Effect<Status>, clock: Clock.Clock): Effect.Effect<Status> => {
  let last: { readonly status: Status; readonly untilMs: number } | undefined
  const look = Effect.map(status, (now) => {
    last = { status: now, untilMs: monotonicMs(clock) + lookMs / 2 }
    return now
  })
  return Effect.suspend(() =>
    last !== undefined && monotonicMs(clock) < last.untilMs ? Effect.succeed(last.status) : look
  )
}

/**
 * Admits callers with this header only while there is a leader, and ends their streams when there
 * is none. During an election, new callers wait instead of being refused. This matters because the
 * clients of a dead leader reopen their watches during the election, and Go's client gives up a
 * watch that is refused.
 */
export const make = Effect.fnUntraced(function*(
  { status }: Pick<RaftNode["Service"], "status">,
  admit: Admit
): Effect.fn.Return<Admit, never, Scope.Scope> {
  const isLost = Latch.makeUnsafe()
  const lostLeader = Effect.andThen(isLost.await, Effect.fail(Errors.noLeader()))
  const observed = Effect.flatMap(status, (now) => {
    if (isOutage(now)) isLost.openUnsafe()
    else isLost.closeUnsafe()
    return Effect.sleep(now.electionTimeoutMsMax)
  })
  yield* Effect.forkScoped(Effect.forever(observed))
  const later = Effect.delay(shared(status, yield* Clock.Clock), lookMs)
  const untilLed = (now: Status): Effect.Effect<void, Errors.EtcdError> => {
    if (now.leaderId === undefined) {
      return isOutage(now) ? Effect.fail(Errors.noLeader()) : Effect.flatMap(later, untilLed)
    }
    // There is a leader, so clear `isLost` now. The periodic check in `observed` may not have seen
    // the leader yet, and this caller's stream would then end at once.
    isLost.closeUnsafe()
    return Effect.void
  }
  const led = Effect.flatMap(status, untilLed)
  return (needs, header, use) =>
    header("hasleader") !== "true"
      ? admit(needs, header, use)
      : Effect.flatMap(led, () => admit(needs, header, (call) => use({ ...call, lostLeader })))
})
