/**
 * Makes a server that listens on `localhost` listen on both of its addresses, 127.0.0.1 and ::1,
 * because clients may use either.
 */
import * as Effect from "effect/Effect"
import { ServeError } from "effect/http/HttpServerError"
import type * as Scope from "effect/Scope"
import * as Net from "node:net"

export const isLocalhost = (host: string): boolean => host.toLowerCase() === "localhost"

/** Returns true if the error means that the machine has no IPv6. */
const isWithoutIpv6 = (code: string | undefined): boolean => code === "EADDRNOTAVAIL" || code === "EAFNOSUPPORT"

/**
 * Listens on `[::1]:port` until the scope closes, and passes each connection to the server on
 * 127.0.0.1. Fails if another program uses the port.
 */
export const listenOnSecond = (
  port: number,
  server: () => Net.Server | undefined
): Effect.Effect<void, ServeError, Scope.Scope> => {
  const second = Net.createServer({ noDelay: true }, (socket) => {
    const first = server()
    if (first === undefined) socket.destroy()
    else first.emit("connection", socket)
  })
  const opened = Effect.callback<void, ServeError>((resume) => {
    second.once(
      "error",
      (cause: NodeJS.ErrnoException) =>
        resume(isWithoutIpv6(cause.code) ? Effect.void : Effect.fail(new ServeError({ cause })))
    )
    second.listen({ host: "::1", port, ipv6Only: true }, () => resume(Effect.void))
  })
  return Effect.asVoid(Effect.acquireRelease(opened, () => Effect.sync(() => void second.close())))
}
