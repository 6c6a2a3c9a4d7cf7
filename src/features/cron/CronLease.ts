/** The lease that a program uses to start the runs of a job. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Lease, Service } from "../../layers/kv/KeyValueClient.ts"
import { inBackground } from "../coordination/Acquisition.ts"
import type { RequestError } from "../coordination/RequestError.ts"
import { enter } from "../coordination/SharedLeases.ts"

export interface Claimant {
  readonly lease: Lease
  /** Returns an id that no other attempt has. */
  readonly nextId: () => string
  /** Tells all users of the lease that it has ended. */
  readonly giveUp: Effect.Effect<void>
}

/** Uses the client's lease with this time to live until the scope closes. */
export const claimant = Effect.fnUntraced(function*(
  store: Service,
  ttlMs: number
): Effect.fn.Return<Claimant, RequestError, Scope.Scope> {
  const shared = yield* Effect.acquireRelease(enter(store, ttlMs), ({ leave }) => inBackground(store, leave))
  const lease = yield* shared.granted
  return { lease, nextId: () => shared.nextId(lease), giveUp: shared.giveUp("Ended") }
})
