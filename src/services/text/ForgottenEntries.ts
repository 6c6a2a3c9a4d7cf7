import type { NodeId } from "../../domain/NodeId.ts"
import { sameIdAdvice } from "./RemovedServers.ts"

/** Explains why `id` takes no part after a leader has proved that it has forgotten entries. */
export const forgottenEntriesText = (id: NodeId): string =>
  `${id} has forgotten entries that it had acknowledged: its data directory is an old copy, or its disk has lost synced writes. ` +
  `It may have forgotten votes too, so it may not go on as this member. ` +
  `Run titan member replace ${id} NEW=URL, with a new server under a new id, which must run with --join first. ` +
  sameIdAdvice(id)
