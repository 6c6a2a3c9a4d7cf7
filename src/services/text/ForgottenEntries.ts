import type { NodeId } from "../../domain/NodeId.ts"
import { sameIdAdvice } from "./RemovedServers.ts"

/**
 * Returns the message for server `id` when a leader has proved that `id` has lost log entries that
 * it had acknowledged. The message says why `id` can't go on as a member, and how to replace it.
 */
export const forgottenEntriesText = (id: NodeId): string =>
  `${id} has forgotten entries that it had acknowledged: its data directory is an old copy, or its disk has lost synced writes. ` +
  `It may have forgotten votes too, so it may not go on as this member. ` +
  `Run titan member replace ${id} NEW=URL, with a new server under a new id, which must run with --join first. ` +
  sameIdAdvice(id)
