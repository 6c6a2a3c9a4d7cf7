/**
 * If the cluster archives its log, the leader begins each batch with an entry that has the time of
 * day, so that any server can tell later when a write was made.
 *
 * The entry is a time entry (`TimeEntries.ts`), written as a command of a session that is never
 * opened. Every release skips the commands of unknown sessions (rule R5). So no machine sees the
 * entry, and it needs no feature level.
 */
import * as Context from "effect/Context"
import type { Payload, Sequenced } from "../../../domain/Entry.ts"
import type { Proposal } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { sequenceMax } from "../../../domain/Session.ts"
import * as TimeEntries from "../../machine/encoding/TimeEntries.ts"

/** Returns the time of a server, in milliseconds since 1970. */
export type BatchClock = (id: NodeId) => number

/**
 * The clock for the time entries of batches. It is `undefined` on a node without an archive, which
 * writes no such entries.
 */
export const BatchClock = Context.Reference<BatchClock | undefined>("titan/BatchClock", {
  defaultValue: () => undefined
})

/**
 * The session of the batches' time entries. A real session's id is the index of the entry that
 * opened it, and no log gets as long as the id used here. It is the second highest possible id,
 * because `SessionOwners.ts` already uses the highest one for commands in a session that the client
 * doesn't own.
 */
const sequenced: Sequenced = { session: sequenceMax - 1, sequence: 1, firstUnanswered: 1 }

/** Rounds a time up and clamps it, so that it fits the 48 bits in which the archive stores it. */
const bounded = (timeMs: number): number => Math.min(Math.max(0, Math.ceil(timeMs)), 2 ** 48 - 1)

export const entry = (timeMs: number): Omit<Proposal, "requestId"> & { readonly sequenced: Sequenced } => ({
  bytes: TimeEntries.encode(bounded(timeMs)),
  sequenced,
  isPrefix: true
})

/** Returns true for the session of the batches' time entries, which no client may use. */
export const isReserved = ({ session }: Sequenced): boolean => session === sequenced.session

/** Returns the time in a batch's time entry, or `undefined` for any other entry. */
export const timeIn = (payload: Payload): number | undefined => {
  if (payload._tag !== "SessionCommand" || !isReserved(payload.sequenced)) return undefined
  const timeMs = TimeEntries.decode(payload.bytes)
  return timeMs === undefined ? undefined : bounded(timeMs)
}
