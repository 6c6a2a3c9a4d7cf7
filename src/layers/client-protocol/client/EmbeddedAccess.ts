import * as Context from "effect/Context"
import type { Service } from "../../../services/node/NodeService.ts"
import type { GuardedNode } from "../../teams/GuardedNode.ts"

/** Guards the requests that an embedded client sends to its own node. By default all pass. */
export const OwnGuard = Context.Reference<(node: Service) => GuardedNode>("titan/layers/OwnGuard", {
  defaultValue: () => (node) => node
})
