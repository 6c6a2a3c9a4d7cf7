/** The roles that the store's requests need beyond the usual ones. */
import type { StateMachine } from "../../../services/StateMachine.ts"
import { codecs, decoded, extensionKind, isNew } from "../v2/Messages.ts"
import { isScoped } from "../v2/Scoped.ts"

/**
 * The renewal of leases is a query, because it writes nothing to the log. But it keeps keys and
 * locks alive. The subscription of a worker ends an earlier one with the same name.
 */
export const roleFor: NonNullable<StateMachine["Service"]["roleFor"]> = (kind, request) => {
  // Only servers wrap requests, after they have asked for the role.
  if (isScoped(request)) return "admin"
  if (kind === "subscription" && request[0] === extensionKind) return "write"
  if (kind !== "query" || !isNew(request)) return undefined
  const asked = decoded(codecs.query, request)
  const query = asked?._tag === "InTimeline" ? asked.query : asked
  return query?._tag === "KeepAlive" ? "write" : undefined
}
