/**
 * Lists a cluster's databases from the server statuses that the dashboard already has, so that no
 * further request is needed.
 */
import { databaseLimitedBy } from "../../../server/health/LimitAdvice.ts"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import type { Limit } from "../../../services/status/Limit.ts"

export interface Summary {
  readonly name: string
  readonly limit: Limit
}

/**
 * Returns the databases with their sizes and limits. The leader's figures are preferred, because
 * its limits are the ones that apply.
 */
export const databasesOf = (view: ClusterView | undefined): ReadonlyArray<Summary> => {
  const servers = view?.servers ?? []
  const limits = [...servers, ...servers.filter(({ id }) => id === view?.leader)]
    .flatMap(({ status }) => status?.limits ?? [])
  return [...new Map(limits.map((limit) => [limit.name, limit])).values()].flatMap((limit) => {
    const name = databaseLimitedBy(limit)
    return name === undefined ? [] : { name, limit }
  })
}
