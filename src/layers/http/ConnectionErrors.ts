/** Finds out why a connection has failed, from the codes and statuses within its error. */
import * as Cause from "effect/Cause"
import * as Socket from "effect/socket/Socket"
import type { Obstacle } from "../../services/errors/Obstacle.ts"
import { propertiesOf } from "../../support/Properties.ts"

/** The limit ends a chain of causes that has a cycle. */
const depthMax = 8

/** Returns an error and those that it wraps, outermost first. */
export const chainOf = (error: unknown): ReadonlyArray<object> => {
  const chain: Array<object> = []
  let inner = error
  while (typeof inner === "object" && inner !== null && chain.length < depthMax) {
    chain.push(inner)
    const { cause, error: ofEvent, reason } = propertiesOf(inner)
    inner = typeof reason === "object" ? reason : ofEvent ?? cause
  }
  return chain
}

/** Returns the code of the system or of Node within an error, such as `ECONNREFUSED`. */
export const codeOf = (error: unknown): string | undefined =>
  chainOf(error).map((one) => propertiesOf(one).code).find((code) => typeof code === "string")

/** Returns the HTTP status with which the other side has refused an upgrade. */
export const statusOf = (error: unknown): number | undefined =>
  chainOf(error).map(propertiesOf).map(({ response, status }) => status ?? propertiesOf(response).status)
    .find((status) => typeof status === "number")

const isTimeout = (error: object): boolean =>
  Cause.isTimeoutError(error) ||
  (Socket.isSocketError(error) && error.reason._tag === "SocketOpenError" && error.reason.kind === "Timeout")

/** Matches the codes of TLS and of the check of a certificate. */
const ofTls = /^(?:ERR_SSL_|ERR_TLS_|EPROTO$|UNABLE_TO_|INVALID_(?:CA|PURPOSE)$)|CERT/

/** Node adds `host` to a reset only if the connection ends during the handshake of TLS. */
const isCutHandshake = (error: object): boolean => propertiesOf(error).code === "ECONNRESET" && "host" in error

export const obstacleOf = (error: unknown): Obstacle | undefined => {
  const chain = chainOf(error)
  const code = codeOf(error) ?? ""
  if (code === "ECONNREFUSED") return "NotListening"
  if (ofTls.test(code) || chain.some(isCutHandshake)) return "Handshake"
  return code === "ETIMEDOUT" || chain.some(isTimeout) ? "Timeout" : undefined
}
