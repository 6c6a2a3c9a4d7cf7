/**
 * Notices clients that use another protocol, such as TLS, on a port for plain HTTP/1.1. Many of
 * them show their users only a timeout, so the server's log says what is wrong.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Server } from "node:http"
import type { Socket } from "node:net"
import { makeLogGate } from "../../services/observation/LogGate.ts"

export type Protocol = "TLS" | "HTTP/2"

/** The first byte of a TLS handshake. */
const handshakeByte = 0x16

const protocolOf = (first: Uint8Array): Protocol | undefined =>
  first[0] === handshakeByte
    ? "TLS"
    : new TextDecoder("latin1").decode(first.subarray(0, 4)) === "PRI "
    ? "HTTP/2"
    : undefined

export type OnFound = (protocol: Protocol, address: string) => void

/**
 * Calls `onFound` for each client that speaks TLS or HTTP/2 to `server`. It wraps `emit`, because a
 * listener for `clientError` would replace Node's own answers to invalid requests.
 */
export const observe = (server: Server, onFound: OnFound): void => {
  const emit = server.emit.bind(server)
  server.emit = (event: string | symbol, ...args: ReadonlyArray<unknown>): boolean => {
    if (event === "clientError") {
      const [{ rawPacket }, socket] = args as readonly [{ readonly rawPacket?: Uint8Array }, Socket]
      const protocol = rawPacket === undefined ? undefined : protocolOf(rawPacket)
      if (protocol !== undefined) onFound(protocol, socket.remoteAddress ?? "unknown")
    }
    return emit(event as string, ...args)
  }
}

/** Returns an `OnFound` that logs `advice`. It repeats a client's warning only after a minute. */
export const makeLog = (node: string, advice: Readonly<Partial<Record<Protocol, string>>>) =>
  Effect.map(Effect.context<never>(), (context): OnFound => {
    const isNews = makeLogGate()
    const run = Effect.runForkWith(context)
    return (protocol, address) => {
      const problem = advice[protocol]
      if (problem === undefined) return
      run(Effect.flatMap(Clock.currentTimeMillis, (nowMs) =>
        isNews(address, problem, nowMs)
          ? Effect.annotateLogs(Effect.logWarning("a client speaks another protocol than this port"), {
            node,
            client: address,
            problem
          })
          : Effect.void))
    }
  })

/** The advice for a client that uses TLS. */
export const noTls = "it uses TLS, which this port does not have: change its URL to http://"
