/**
 * The page "Databases": the size of each database, and for the selected one its tables and a form
 * that runs SQL.
 */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import { isNear } from "../../../server/health/LimitAdvice.ts"
import { isReached } from "../../../services/status/Limit.ts"
import { byteSize } from "../../../services/text/Wording.ts"
import { Query } from "../databases/Query.tsx"
import { firstRowsOf } from "../databases/Statements.ts"
import { databasesOf } from "../databases/Summaries.ts"
import { Tables } from "../databases/Tables.tsx"
import { Changing, NoRight } from "../rights/Rights.tsx"
import { useCluster } from "../state/Cluster.ts"
import { linkTo, useRoute } from "../state/Route.ts"
import { permits } from "../state/TokenRights.ts"

const Database = ({ name }: { readonly name: string }): VNode => {
  const [version, setVersion] = useState(0)
  const [given, give] = useState<{ readonly sql: string }>()
  const refresh = () => setVersion((before) => before + 1)
  return (
    <>
      <Query database={name} given={given} onChange={refresh} />
      <Tables
        database={name}
        version={version}
        onRefresh={refresh}
        onOpen={(table) => give({ sql: firstRowsOf(table) })}
      />
    </>
  )
}

export const Databases = (): VNode => {
  const { limits, view } = useCluster()
  const { rest } = useRoute()
  const all = databasesOf(view).filter(({ name }) => permits(limits, "read", { database: name }))
  const shown = rest === "" ? all[0] : all.find(({ name }) => name === rest)
  return (
    <>
      <nav class="jobs-states sql-databases" aria-label="Databases">
        {all.map(({ limit, name }) => (
          <a key={name} href={linkTo("databases", name)} aria-current={name === shown?.name ? "true" : undefined}>
            <strong class="jobs-line">{name}</strong>
            <span class={isReached(limit) ? "fail" : isNear(limit) ? "warn" : undefined}>
              {byteSize(limit.used)} of {byteSize(limit.max)}
            </span>
          </a>
        ))}
      </nav>
      {shown !== undefined
        ? (
          <Changing target={{ database: shown.name }}>
            <Database key={shown.name} name={shown.name} />
          </Changing>
        )
        : rest !== "" && !permits(limits, "read", { database: rest })
        ? <NoRight>this database</NoRight>
        : view !== undefined && (
          <p class="panel empty jobs-line">
            This cluster has no database {rest === "" && limits !== undefined ? "that your token may see" : rest}
          </p>
        )}
    </>
  )
}
