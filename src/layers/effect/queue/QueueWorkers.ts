/**
 * The part of a program that works on queues: one lease, and the takers of each queue while
 * somebody uses them.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as RcMap from "effect/RcMap"
import type * as Scope from "effect/Scope"
import type * as Durations from "../../../services/Durations.ts"
import * as FailureLog from "../../../services/FailureLog.ts"
import { programLabel } from "../../coordination/ProgramLabel.ts"
import type * as KeyValueClient from "../../kv/Client.ts"
import { QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import type { InBackground } from "./QueueClaims.ts"
import * as Lease from "./QueueLease.ts"
import { QueueTakers } from "./QueueTakers.ts"

/** A worker that leaves a queue goes on in the background after this time. */
const leavesWithin = "5 seconds"

/** Claims jobs of one queue, with one worker after the other. */
const serve = (takers: QueueTakers, worker: Effect.Effect<Lease.Worker>) =>
  Effect.flatMap(worker, (present) => Effect.raceFirst(takers.run(present), present.ended)).pipe(
    Effect.tapCause((cause) =>
      // A program that stops interrupts its workers.
      Cause.hasInterruptsOnly(cause)
        ? Effect.void
        : Effect.logWarning(...FailureLog.formatFailure("A worker of a job queue has failed, and starts again", cause))
    ),
    Effect.sandbox,
    Effect.retry(Lease.pauses),
    Effect.forever
  )

/** Returns a function that returns the takers of a queue, until the scope closes. */
export const make = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  clock: LeaderClock,
  { label, ttl = "30 seconds" }: { readonly ttl?: Durations.Input | undefined; readonly label?: string | undefined }
): Effect.fn.Return<(queue: string) => Effect.Effect<QueueTakers, never, Scope.Scope>, never, Scope.Scope> {
  const { worker } = yield* Lease.make(store, ttl)
  const named = label ?? (yield* programLabel)
  const scope = yield* Effect.scope
  /** Runs an effect until the scope closes, and keeps the worker in the queue meanwhile. */
  const inBackground = (name: string): InBackground => (effect) =>
    Effect.scoped(Effect.andThen(RcMap.get(queues, name), effect)).pipe(Effect.forkIn(scope), Effect.asVoid)
  /** Leaves a queue. If the program stops, the end of its lease does the same later. */
  const leave = ({ leave }: QueueTakers) =>
    Effect.timeoutOrElse(Effect.interruptible(leave), {
      duration: leavesWithin,
      orElse: () => Effect.asVoid(Effect.forkIn(Effect.interruptible(leave), scope))
    })
  const queues: RcMap.RcMap<string, QueueTakers> = yield* RcMap.make({
    lookup: Effect.fnUntraced(function*(name: string) {
      const takers = new QueueTakers(store, new QueueKeys(name), clock, inBackground(name), named)
      yield* Effect.addFinalizer(() => leave(takers))
      yield* Effect.forkScoped(Effect.interruptible(serve(takers, worker)))
      return takers
    }),
    idleTimeToLive: "30 seconds"
  })
  return (queue) => RcMap.get(queues, queue)
})
