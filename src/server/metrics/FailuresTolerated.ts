/** Counts the voters that may still fail, from the status of the leader alone. */
import type { Status } from "../../services/status/NodeStatus.ts"
import * as Tolerance from "../health/Tolerance.ts"

/** Returns `undefined` unless the server leads. */
export const failuresTolerated = ({ status }: { readonly status: Status }): number | undefined =>
  status.role === "Leader" ? Tolerance.summarize(status.configuration, Tolerance.seenBy(status)).mayFail : undefined
