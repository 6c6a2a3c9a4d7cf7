/**
 * Finds limits that are nearly reached, certificates that expire and members that lag, for `status`
 * and `doctor`.
 */
import { counted, listed } from "../text/Wording.ts"
import { lagEntriesWarn, measureLag } from "./FollowerLag.ts"
import * as Limits from "./LimitAdvice.ts"
import type { ServerStatus } from "./ServerStatus.ts"

export interface Problem {
  readonly text: string
  readonly advice: string
  /** True if requests are refused now, or the certificate has expired. */
  readonly isReached: boolean
}

/** Returns a problem for each limit, with the servers on which it is near. */
export const limits = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Problem> => {
  const near = new Map<string, Array<{ readonly id: string; readonly limit: Limits.Limit }>>()
  for (const { id, limits = [] } of statuses) {
    for (const limit of limits) {
      if (Limits.isNear(limit)) near.set(limit.name, [...near.get(limit.name) ?? [], { id, limit }])
    }
  }
  return [...near.values()].flatMap((found) => {
    // Only the leader refuses writes, so the others may use as much without having reached it.
    const [worst] = found.toSorted((a, b) =>
      Number(Limits.isReached(b.limit)) - Number(Limits.isReached(a.limit))
      || Limits.usedShare(b.limit) - Limits.usedShare(a.limit)
    )
    if (worst === undefined) return []
    const { advice } = Limits.findKind(worst.limit)
    const on = listed(found.map(({ id }) => id))
    return [{
      text: `${Limits.describe(worst.limit)} on ${on}`,
      advice: advice((setting) => Limits.flags[setting]),
      isReached: Limits.isReached(worst.limit)
    }]
  })
}

/**
 * Returns a problem if other members lack many entries of the leader's log. Those in `blocked`
 * can't catch up by themselves.
 */
export const lag = (leader: ServerStatus, blocked: ReadonlyArray<string> = []): ReadonlyArray<Problem> => {
  const problem = (isBlocked: boolean, advice: string): ReadonlyArray<Problem> => {
    const behind = leader.followers.flatMap((follower) => {
      const entries = measureLag(follower, leader) ?? 0
      const fits = entries >= lagEntriesWarn && blocked.includes(follower.id) === isBlocked
      return fits ? [`${follower.id} by ${entries} entries`] : []
    })
    return behind.length === 0 ? [] : [{ text: `behind the leader: ${listed(behind)}`, advice, isReached: false }]
  }
  return [
    ...problem(false, "they catch up by themselves; if the numbers stay high, their disks or networks are too slow"),
    ...problem(true, "they catch up once they answer the leader and have room on their disks")
  ]
}

const dayMs = 86_400_000

/** The log warns from the same day on. */
const soonDays = 30

/** Certificates by their names in `ServerStatus`. */
const certificateNames: Readonly<Record<string, string>> = { server: "certificate", ca: "CA" }

/** Returns a problem for each certificate that expires soon. `timeMs` is the server's own clock. */
export const certificates = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Problem> =>
  statuses.flatMap(({ certificates = [], id, timeMs = Date.now() }) =>
    certificates.flatMap(({ name, validUntilMs }) => {
      const days = Math.floor((validUntilMs - timeMs) / dayMs)
      if (days >= soonDays) return []
      const isReached = validUntilMs <= timeMs
      const when = isReached ? "has expired" : `expires in ${counted(days, "day")}`
      return [{
        text: `the ${certificateNames[name] ?? name} of ${id} ${when}`,
        advice: name === "ca"
          ? "renew it: all servers and clients must trust the new CA before any certificate is replaced (docs/how-to/tls.md)"
          : "renew it: the server reads the new file by itself",
        isReached
      }]
    })
  )
