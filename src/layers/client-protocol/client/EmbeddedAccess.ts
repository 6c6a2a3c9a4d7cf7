import * as Context from "effect/Context"
import type { GuardedNode } from "../../../services/client/GuardedRequests.ts"
import type { Service } from "../../../services/node/NodeService.ts"

/**
 * Wraps a node so that it checks the rights of requests from a client in the same process. If this
 * reference is unset, that client belongs to the application that runs the server. It then has all
 * rights at its own node, and claims them at the other servers too.
 */
export const OwnGuard = Context.Reference<((node: Service) => GuardedNode) | undefined>("titan/layers/OwnGuard", {
  defaultValue: () => undefined
})
