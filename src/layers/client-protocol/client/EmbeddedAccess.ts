import * as Context from "effect/Context"
import type { GuardedNode } from "../../../services/client/GuardedRequests.ts"
import type { Service } from "../../../services/node/NodeService.ts"

/**
 * Checks the rights for the requests that an embedded client sends to its own node. A client
 * without this guard belongs to the server's program, and claims all rights at other servers too.
 */
export const OwnGuard = Context.Reference<((node: Service) => GuardedNode) | undefined>("titan/layers/OwnGuard", {
  defaultValue: () => undefined
})
