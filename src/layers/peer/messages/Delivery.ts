/**
 * Hands events from peers to the node. Events are lost while the node isn't listening. The
 * exception is `Begins`, which tells a new node which cluster it belongs to. That event is kept,
 * and delivered when the node starts to listen.
 */
import * as Effect from "effect/Effect"
import type { Configuration } from "../../../domain/Configuration.ts"
import type { Inbound } from "../../../services/Transport.ts"

export const make = () => {
  let receiver: ((event: Inbound) => void) | undefined
  let beginning: Inbound | undefined
  const begins = (configuration: Configuration): void => {
    beginning = { _tag: "Begins", configuration }
    receiver?.(beginning)
  }
  const inbound = (deliver: (event: Inbound) => void) =>
    Effect.asVoid(Effect.acquireRelease(
      Effect.sync(() => {
        receiver = deliver
        if (beginning !== undefined) deliver(beginning)
      }),
      () => Effect.sync(() => void (receiver = receiver === deliver ? undefined : receiver))
    ))
  return { begins, inbound, deliver: (event: Inbound): void => receiver?.(event) }
}
