/**
 * Names the requests of the store that need a higher role than others of their kind, such as a
 * query that needs `write`.
 */
import type { StateMachine } from "../../../services/StateMachine.ts"
import { codecs, decoded, extensionKind, isNew } from "../full-path/Messages.ts"
import { isScoped } from "../full-path/Scoped.ts"

/**
 * Returns the role that a request needs, if it is higher than usual for its kind. Renewing a lease
 * is a query, but needs `write` because it keeps keys and locks alive. The subscription of a queue
 * worker needs `write` because it ends an earlier subscription with the same name.
 */
export const roleFor: NonNullable<StateMachine["Service"]["roleFor"]> = (kind, request) => {
  // A server wraps a request with the rights of its token (`full-path/Scoped.ts`) only after this
  // check. So if a request is already wrapped, the client has chosen those rights itself, which
  // needs the highest role.
  if (isScoped(request)) return "admin"
  if (kind === "subscription" && request[0] === extensionKind) return "write"
  if (kind !== "query" || !isNew(request)) return undefined
  const asked = decoded(codecs.query, request)
  const query = asked?._tag === "InTimeline" ? asked.query : asked
  return query?._tag === "KeepAlive" ? "write" : undefined
}
