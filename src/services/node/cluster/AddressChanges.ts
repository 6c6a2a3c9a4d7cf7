/**
 * Keeps the addresses in the configuration current. While this server leads, it writes the new
 * addresses of members into the log. The transport learns a new address when it reaches a member at
 * that address.
 */
import * as Effect from "effect/Effect"
import type { Event } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import { isSettled } from "./Leadership.ts"

interface Parts {
  readonly id: NodeId
  readonly transport: NodeTransport
  readonly offer: (event: Event) => void
  readonly run: (work: Effect.Effect<void>) => void
}

interface AddressChanges {
  readonly observe: (state: NodeState, nowMs: number) => void
}

/** Returns `undefined` if the transport can't report that a member has a new address. */
export const make = ({ id, offer, run, transport: { moved } }: Parts): AddressChanges | undefined => {
  if (moved === undefined) return undefined
  let logged = ""
  let dueMs = -Infinity
  return {
    observe: (state, nowMs) => {
      if (nowMs < dueMs || !isSettled(state)) return
      // Offer the new addresses again after each election timeout, because the core refuses them
      // while another change of the configuration is under way.
      dueMs = nowMs + state.settings.electionTimeoutMsMax
      const addresses = moved()
      if (addresses.size === 0) return
      offer({ _tag: "Moved", addresses })
      const text = Array.from(addresses, ([member, url]) => `${member}=${url}`).join(" ")
      if (text === logged) return
      logged = text
      const line = Effect.logInfo("writes new addresses of members into the configuration")
      run(Effect.annotateLogs(line, { node: id, addresses: text }))
    }
  }
}
