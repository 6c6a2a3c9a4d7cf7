/**
 * Keeps a subscription to the leader open while a transaction has the write lock. If the client
 * disconnects, the subscription ends, and the leader can free the lock.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { Version } from "../model/Messages.ts"
import type { Access } from "./Access.ts"

export class LockConnection {
  readonly #access: Access
  /**
   * Runs the subscription. It ends with false if the servers don't offer one. The leader then frees
   * a vanished client's lock only at the idle timeout.
   */
  #fiber: Fiber.Fiber<boolean> | undefined

  constructor(access: Access) {
    this.#access = access
  }

  /**
   * Opens the subscription for `turn`, the leader's id for the open transaction. Does nothing if a
   * subscription is open, or if the servers have refused an earlier one.
   */
  keep(turn: Version): Effect.Effect<void> {
    const exit = this.#fiber?.pollUnsafe()
    if (this.#fiber !== undefined && !(exit?._tag === "Success" && exit.value)) return Effect.void
    const subscribed = Effect.match(
      Stream.runDrain(this.#access.subscribe({ _tag: "Lock", turn }, { atLeader: true })),
      { onSuccess: () => true, onFailure: ({ reason }) => reason === "Interrupted" }
    )
    return Effect.map(Effect.forkDetach(subscribed, { startImmediately: true }), (fiber) => void (this.#fiber = fiber))
  }

  close(): void {
    this.#fiber?.interruptUnsafe()
    this.#fiber = undefined
  }
}
