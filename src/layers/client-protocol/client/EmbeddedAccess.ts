import * as Context from "effect/Context"
import type { GuardedNode } from "../../../services/client/GuardedRequests.ts"
import type { Service } from "../../../services/node/NodeService.ts"

/** Guards the requests that an embedded client sends to its own node. By default all pass. */
export const OwnGuard = Context.Reference<(node: Service) => GuardedNode>("titan/layers/OwnGuard", {
  defaultValue: () => (node) => node
})
