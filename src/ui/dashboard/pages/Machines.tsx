/**
 * The page "Machines". It lists the user's state machines, and shows the event consumers, queries
 * and commands of the selected one.
 */
import type { VNode } from "preact"
import { counted } from "../../../services/text/Wording.ts"
import { Consumers } from "../machines/Consumers.tsx"
import { Procedures } from "../machines/Procedures.tsx"
import { useCluster } from "../state/Cluster.ts"
import { machinesOf, versionText } from "../state/OwnMachines.ts"
import { linkTo, useRoute } from "../state/Route.ts"

export const Machines = (): VNode => {
  const { limits, view } = useCluster()
  const { rest } = useRoute()
  const all = machinesOf(view)
  const shown = rest === "" ? all[0] : all.find(({ machine }) => machine === rest)
  return (
    <>
      <nav class="jobs-states machine-list" aria-label="Machines">
        {all.map((one) => (
          <a key={one.machine} href={linkTo("machines", one.machine)} aria-current={one === shown ? "true" : undefined}>
            <strong class="jobs-line">{one.machine ?? "(unnamed)"}</strong>
            {one.version !== undefined && <span>version {versionText(view, one)}</span>}
            <span>{counted(one.keys ?? 0, "idempotency key")}</span>
          </a>
        ))}
      </nav>
      {shown !== undefined
        ? (
          <>
            <Consumers consumers={shown.consumers ?? []} />
            <Procedures key={shown.machine} machine={shown} />
          </>
        )
        : view !== undefined && (
          <p class="panel empty jobs-line">
            This cluster has no state machine {rest === "" ? "of your own" : rest}
            {limits !== undefined && " that your token may see"}
          </p>
        )}
    </>
  )
}
