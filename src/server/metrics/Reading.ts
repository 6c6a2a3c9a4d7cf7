/** Reads the present values of all metrics of a node. */
import * as Effect from "effect/Effect"
import { RaftNode } from "../../services/RaftNode.ts"
import * as Catalogue from "./Catalogue.ts"
import type { Sources } from "./Metric.ts"
import { processUse } from "./ProcessUse.ts"
import type { Family } from "./PrometheusText.ts"

export const take = Effect.fnUntraced(function*(
  sources: Sources
): Effect.fn.Return<ReadonlyArray<Family>, never, RaftNode> {
  const node = yield* RaftNode
  const workload = yield* sources.workload ?? Effect.undefined
  const use = yield* processUse
  const status = yield* node.status
  const measures = yield* node.measures
  return Catalogue.read({ ...sources, status, measures, use, workload })
})
