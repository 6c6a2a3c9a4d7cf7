/** Explains connections that fail because a proxy removes the `Upgrade` header. */

/**
 * Matches a 426 on a WebSocket. Every server accepts WebSockets, so this status proves that the
 * request has arrived without its `Upgrade` header.
 */
const ofWebSocket = /Unexpected server response: 426/

/**
 * Matches a 426 on a connection that is not a WebSocket. The cause may be a proxy, or an earlier
 * server that does not know the protocol.
 */
const ofOther = /\(426 /

const advice = "a proxy in front of the server removes the header Upgrade: " +
  "let it pass on the headers Upgrade and Connection, over HTTP/1.1, or use the server's own URL"

/** Explains `reason` if a proxy is, or may be, the cause. */
export const adviceFor = (reason: string): string | undefined => {
  if (ofWebSocket.test(reason)) return advice
  return ofOther.test(reason) ? `${reason}: the server knows only --peer-protocol rpc, or ${advice}` : undefined
}
