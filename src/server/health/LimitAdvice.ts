/**
 * Describes each limit of a server for operators: its name in messages, the usage at which warnings
 * begin, and the advice. `titan status`, `titan doctor` and the log all warn at these thresholds.
 * `docs/reference/limits.md` says what happens when a limit is reached.
 */
import { partLimitedBy, quotaWarnFrom } from "../../layers/teams/QuotaLimits.ts"
import {
  describeAs,
  type Limit,
  statesAdvice,
  statesLimitName,
  statesWords,
  usedShare,
  whenStoreFull
} from "../../services/status/Limit.ts"

/**
 * The flags of the settings that the advice mentions. They are repeated here because the table of
 * all settings would be slow to load.
 */
export const flags = {
  storeBytesMax: "--store-bytes-max",
  quotas: "--quota",
  databaseBytesMax: "--database-bytes-max",
  sessionsMax: "--sessions",
  subscriptionsMax: "--subscriptions-max",
  membersMax: "--members-max",
  connectionsMax: "--connections-max"
} as const

/**
 * Returns the name of a setting for use in advice: a command-line flag, or the name of the option
 * in a program that embeds the server.
 */
type SettingName = (setting: keyof typeof flags) => string

interface Kind {
  /** The name of the limited resource in messages, such as "the store". */
  readonly of: string
  /** The used share of the limit at which warnings begin, such as 0.9. */
  readonly warnFrom: number
  readonly advice: (name: SettingName) => string
}

const usual = 0.9

const logAdvice = (): string =>
  "a snapshot of applied entries makes room by itself: look for failed snapshots or a stalled state machine in the server's log"

const kinds: Readonly<Record<string, Kind>> = {
  "store-bytes": {
    of: "the store",
    warnFrom: 0.8,
    advice: (name) =>
      `a full store ${whenStoreFull}, also if they replace a value: delete keys and run titan compact, or raise ${
        name("storeBytesMax")
      } and Node's heap on every server`
  },
  // Never warn. The key-value store deletes the oldest changes from its history of revisions to
  // make room, so a full history is normal.
  "history-bytes": { of: "the history", warnFrom: Infinity, advice: () => "" },
  "log-entries": {
    of: "the log",
    warnFrom: usual,
    advice: logAdvice
  },
  "log-bytes": {
    of: "the memory for the log",
    warnFrom: usual,
    advice: logAdvice
  },
  "uncommitted-bytes": {
    of: "the memory for uncommitted entries",
    warnFrom: usual,
    advice: () => "a majority of the servers is down, out of disk space, or slower than the writes"
  },
  "waiting-requests": {
    of: "the queue of requests",
    warnFrom: usual,
    advice: () => "find out what delays them, such as a slow disk, or slow the clients down"
  },
  "waiting-bytes": {
    of: "the memory for waiting requests",
    warnFrom: usual,
    advice: () => "find out what delays them, such as a slow disk, or slow the clients down"
  },
  sessions: {
    of: "the table of sessions",
    warnFrom: usual,
    advice: (name) =>
      `at the limit, new ones are refused: raise ${name("sessionsMax")} on every server, or let programs share a client`
  },
  subscriptions: {
    of: "the table of watches",
    warnFrom: usual,
    advice: (name) =>
      `let programs share watches, distribute them over more servers, or raise ${name("subscriptionsMax")}`
  },
  members: {
    of: "the list of members",
    warnFrom: usual,
    advice: (name) => `before you add a server, remove another one, or raise ${name("membersMax")} on every server`
  },
  connections: {
    of: "the table of client connections",
    warnFrom: usual,
    advice: (name) => `let clients share connections, or raise ${name("connectionsMax")} and the limit of open files`
  },
  "open-files": {
    of: "the table of open files",
    warnFrom: usual,
    advice: () => "raise ulimit -n, or LimitNOFILE of systemd, and restart the server"
  },
  "heap-bytes": {
    of: "Node's heap",
    // Warn early, because garbage collection needs the remaining quarter.
    warnFrom: 0.75,
    advice: () =>
      "Node ends a process whose heap is full: raise --max-old-space-size in NODE_OPTIONS, or keep less data in the store, the state machines or the program"
  },
  "memory-bytes": {
    of: "the memory for this process",
    warnFrom: usual,
    advice: () =>
      "the system ends a process that needs more than its machine or container has: give it more memory, or keep less data in the store, the state machines or the program"
  },
  "disk-bytes": {
    of: "the disk, with room for two more snapshots,",
    warnFrom: usual,
    advice: () => "a server with a full disk accepts no more data: delete data, free some space, or use a larger disk"
  }
}

const states = (limit: Limit): Kind => ({
  of: statesWords,
  warnFrom: usual,
  advice: () =>
    `once no majority has room, the leader refuses growth, and later holds back timers: ${statesAdvice(limit)}`
})

const database = (name: string): Kind => ({
  of: `the database ${name}`,
  warnFrom: 0.8,
  advice: (setting) =>
    `a full database refuses inserts and updates: delete rows or drop tables, or raise ${
      setting("databaseBytesMax")
    } on every server`
})

const quota = (part: string): Kind => ({
  of: `the quota of ${part}`,
  warnFrom: quotaWarnFrom,
  advice: (setting) =>
    `a full quota refuses writes that make its part larger, and other parts go on: delete keys or jobs there, or raise ${
      setting("quotas")
    } on every server`
})

/** The fallback for a limit that a later version reports and this one doesn't know. */
const unknown = (name: string): Kind => ({ of: name, warnFrom: usual, advice: () => "see docs/reference/limits.md" })

/** Returns the name of the SQL database whose size is limited, or `undefined` for other limits. */
export const databaseLimitedBy = ({ name }: Limit): string | undefined => /^sql\.(.+)-bytes$/.exec(name)?.[1]

export const findKind = (limit: Limit): Kind => {
  const { name } = limit
  if (name === statesLimitName) return states(limit)
  const ofDatabase = databaseLimitedBy(limit)
  const part = partLimitedBy(limit)
  if (part !== undefined) return quota(part)
  if (ofDatabase !== undefined) return database(ofDatabase)
  return (Object.hasOwn(kinds, name) ? kinds[name] : undefined) ?? unknown(name)
}

/** Returns true if operators should do something about the limit. */
export const isNear = (limit: Limit): boolean =>
  limit.isReached === true || limit.stopped !== undefined || usedShare(limit) >= findKind(limit).warnFrom

export const describe = (limit: Limit): string => describeAs(findKind(limit).of, limit)
