import * as Context from "effect/Context"
import type { GuardedNode } from "../../../services/client/GuardedRequests.ts"
import type { Service } from "../../../services/node/NodeService.ts"

/**
 * Guards the requests that an embedded client sends to its own node. A client without a guard
 * belongs to the server's program, and claims all rights at the other servers too.
 */
export const OwnGuard = Context.Reference<((node: Service) => GuardedNode) | undefined>("titan/layers/OwnGuard", {
  defaultValue: () => undefined
})
