/** The limits of a node, for `Status.limits`. */
import * as Configuration from "../../domain/Configuration.ts"
import * as Log from "../../domain/Log.ts"
import type { NodeState } from "../../domain/NodeState.ts"
import type { Limit } from "./Limit.ts"

interface Parts {
  readonly requests: {
    readonly size: number
    readonly bytes: number
    readonly held: { readonly count: number; readonly bytes: number }
  }
  readonly applier: { readonly sessions: () => { readonly active: number } }
  readonly subscriptions: { readonly counts: { readonly open: number } }
  readonly memory: { readonly limit: () => Limit } | undefined
  readonly machine: { readonly limits: () => ReadonlyArray<Limit> }
}

interface Options {
  readonly waitingRequestsMax: number
  readonly waitingBytesMax: number
  readonly subscriptionsMax: number
}

const limit = (name: string, used: number, max: number): Limit => ({ name, used, max })

export const of = (
  { configuration: { latest }, log, role, settings }: NodeState,
  options: Options,
  { applier, machine, memory, requests, subscriptions }: Parts
): ReadonlyArray<Limit> => [
  ...machine.limits(),
  ...(memory === undefined ? [] : [memory.limit()]),
  limit("log-entries", Log.length(log), settings.logEntriesMax),
  limit("log-bytes", log.bytes, settings.logBytesMax),
  limit("uncommitted-bytes", role._tag === "Leader" ? role.uncommittedBytes : 0, settings.uncommittedBytesMax),
  limit("waiting-requests", requests.size + requests.held.count, options.waitingRequestsMax),
  limit("waiting-bytes", requests.bytes + requests.held.bytes, options.waitingBytesMax),
  limit("sessions", applier.sessions().active, settings.sessionsMax),
  limit("subscriptions", subscriptions.counts.open, options.subscriptionsMax),
  limit("members", Configuration.members(latest).length, settings.membersMax)
]
