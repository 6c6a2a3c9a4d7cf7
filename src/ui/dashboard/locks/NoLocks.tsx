/** The notice for an empty list of locks. It suggests a command that takes a lock. */
import type { VNode } from "preact"
import { TryCommand } from "../parts/TryCommand.tsx"
import { useCluster } from "../state/Cluster.ts"

export const NoLocks = (): VNode =>
  useCluster().limits !== undefined ?
    <p class="empty">No program holds a lock that your token may see.</p> :
    (
      <div class="empty">
        <p>No program holds a lock. To see one here, run this command for a minute:</p>
        <TryCommand lines={["titan lock report -- sleep 60"]} />
      </div>
    )
