/** Explains connections that fail because a proxy removes the `Upgrade` header. */
import * as Socket from "effect/socket/Socket"
import { chainOf, statusOf } from "./ConnectionErrors.ts"

const advice = "a proxy in front of the server removes the header Upgrade: " +
  "let it pass on the headers Upgrade and Connection, over HTTP/1.1, or use the server's own URL"

/** Explains an error if a proxy is, or may be, the cause. `reason` is the error's message. */
export const adviceFor = (error: unknown, reason: string): string | undefined => {
  if (statusOf(error) !== 426) return undefined
  // Every server accepts WebSockets, so for them the status proves that the header was removed.
  return chainOf(error).some(Socket.isSocketError)
    ? advice
    : `${reason}: the server knows only --peer-protocol rpc, or ${advice}`
}
