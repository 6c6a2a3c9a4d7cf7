import type { NodeId } from "../../domain/NodeId.ts"
import { sameIdAdvice } from "../../services/text/RemovedServers.ts"

/** Advice for a server without data that has the id of a member. */
export const lostDataAdvice = (id: NodeId): string =>
  `If another server runs as ${id}, give this one an id of its own and an empty data directory. ` +
  `If ${id} has lost its data, it cannot go on as this member, because its votes and acknowledged entries are lost too: ` +
  `start a new server with a new id and --join, and run titan member replace ${id} NEW=URL. ${sameIdAdvice(id)}`
