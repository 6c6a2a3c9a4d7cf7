/**
 * Warns when a server has had no leader for a long time, which usually means that other servers are
 * down or unreachable.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { majority } from "../../domain/Quorum.ts"
import type { Status } from "../../services/RaftNode.ts"
import { type Outlined, outlineOf } from "../../services/status/Outline.ts"
import * as Readiness from "../../services/status/Readiness.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import { removedText } from "../../services/text/RemovedServers.ts"
import { listed } from "../../services/text/Wording.ts"
import * as Housekeeping from "../../services/time/Housekeeping.ts"
import { type Name, SettingNames } from "../settings/SettingNames.ts"

const checkEveryMs = 1000

/**
 * A server warns only after at least this long without a leader. Servers that start together need
 * up to this time to elect one.
 */
const quietMs = 5000

/**
 * Describes the votes that a leader needs, such as "2 of n1, n2 and n3". During a joint change, it
 * names both majorities.
 */
const describeNeeded = ({ outgoing, voters }: Configuration.Configuration): string =>
  [voters, outgoing]
    .filter((ids) => ids.length > 0)
    .map((ids) => `${majority(ids.length)} of ${listed(ids)}`)
    .join(", and ")

const describe = (status: Status, urlOf: UrlOf, name: Name): string => {
  if (status.removedBy !== undefined) return removedText(status.id)
  const { configuration, peers } = status
  const withUrl = (id: NodeId): string => {
    const url = urlOf(id)
    return url === undefined ? id : `${id} (${url})`
  }
  const isMissing = peers.some(({ id, problem }) => problem !== undefined && Configuration.isVoter(configuration, id))
  const advice = isMissing
    ? `start the servers that are down, and check the addresses in ${name("peers")}`
    : "the logs of these servers may say why they elect none"
  return [
    `${Readiness.describeLeaderless(status, withUrl)}. A leader needs ${describeNeeded(configuration)}: ${advice}`,
    Readiness.foundingAdvice(status),
    Readiness.refusalAdvice(status)
  ].join("")
}

/**
 * Warns when this server has had no leader for a few seconds, and again each time the outage has
 * doubled in length. Doesn't warn if the server has stopped or is not a member, because other log
 * messages report that.
 */
export const watch = Effect.fnUntraced(function*(
  node: Outlined,
  urlOf: UrlOf
): Effect.fn.Return<void, never, Scope.Scope> {
  const name = yield* SettingNames
  let warnedMs = 0
  const check = Effect.flatMap(node.status, (current) => {
    const { configuration, electionTimeoutMsMax, id, isStopped, leaderless } = current
    const forMs = leaderless?.forMs ?? 0
    // If the time without a leader is now shorter than at the last warning, there was a leader in
    // between, even if no check saw it. Treat this as a new outage.
    if (forMs < warnedMs) warnedMs = 0
    if (forMs < Math.max(quietMs, Readiness.electionsMax * electionTimeoutMsMax, 2 * warnedMs)) return Effect.void
    if (isStopped || !Configuration.isMember(configuration, id)) return Effect.void
    warnedMs = forMs
    return Effect.annotateLogs(Effect.logWarning(describe(current, urlOf, name)), { node: id })
  })
  const checkIfLeaderless = Effect.flatMap(outlineOf(node), ({ leaderless }) => {
    if (leaderless !== undefined) return check
    warnedMs = 0
    return Effect.void
  })
  yield* Effect.forkScoped(Housekeeping.every(checkEveryMs, checkIfLeaderless))
})
