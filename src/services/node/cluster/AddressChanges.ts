/**
 * Keeps the addresses in the configuration current. While this server leads, it writes the new
 * addresses of members into the log. The transport knows them because it has reached the members
 * there.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Event } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import type { Leadership } from "./Leadership.ts"

interface Parts {
  readonly id: NodeId
  readonly transport: NodeTransport
  readonly leadership: Leadership
  readonly offer: (event: Event) => void
  /** The interval between checks, in milliseconds. A change may have to wait for another one. */
  readonly everyMs: number
}

/**
 * Follows address changes until the scope closes. Does nothing over a transport without addresses.
 */
export const follow = (
  { everyMs, id, leadership, offer, transport }: Parts
): Effect.Effect<void, never, Scope.Scope> => {
  const { moved } = transport
  if (moved === undefined) return Effect.void
  let logged = ""
  const look = Effect.suspend(() => {
    const addresses = moved()
    if (addresses.size === 0) return Effect.void
    offer({ _tag: "Moved", addresses })
    const text = Array.from(addresses, ([member, url]) => `${member}=${url}`).join(" ")
    if (text === logged) return Effect.void
    logged = text
    return Effect.annotateLogs(Effect.logInfo("writes new addresses of members into the configuration"), {
      node: id,
      addresses: text
    })
  })
  const work = Effect.forever(Effect.andThen(look, Effect.sleep(everyMs)))
  return Effect.asVoid(Effect.forkScoped(leadership.whileLeading(() => work)))
}
