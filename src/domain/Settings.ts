/**
 * Tuning options of a node, with their defaults. `make` refuses combinations that cannot work, and
 * names the settings that conflict.
 *
 * @since 0.1.0
 */
import * as KnownOptions from "../support/KnownOptions.ts"
import { sequenceMax } from "./Session.ts"

/**
 * Tuning options of a node. Times are in milliseconds, sizes are in bytes, and all numbers are
 * whole.
 *
 * **Details**
 *
 * Use the same settings on all servers of a cluster, except for `leaderPriority`. `make` checks
 * that the values fit together. Optional settings have the values of `defaults` if they are left
 * out.
 *
 * @category models
 * @since 0.1.0
 */
export interface Settings {
  /** Election timeouts are drawn from [min, max), in milliseconds (paper §5.2, §9.3). */
  readonly electionTimeoutMsMin: number
  readonly electionTimeoutMsMax: number
  /**
   * The most time that a server adds to its election timeouts, in milliseconds. It adds time while
   * it observes delays, so that a busy machine causes no elections. With 0, the timeouts are fixed.
   */
  readonly electionGraceMsMax?: number
  /**
   * Leadership moves to the healthy voter with the highest priority, once that voter has been up
   * for 30 times `electionTimeoutMsMax`. Elections ignore priorities. Default 0, the lowest.
   */
  readonly leaderPriority?: number
  /** The interval between heartbeats of an idle leader, in milliseconds. */
  readonly heartbeatIntervalMs: number
  /**
   * Pre-vote, check-quorum and leader stickiness (thesis §9.6, §6.2, §4.2.3). Use them together,
   * because none of them alone prevents every kind of disruption (rule V8). If you turn them off,
   * stop a server as soon as its removal begins. Otherwise it can keep starting elections and
   * depose every leader.
   */
  readonly preVote: boolean
  readonly checkQuorum: boolean
  readonly leaderStickiness: boolean
  /**
   * Maximum number of entries in one AppendEntries, and about how many bytes they may take. A
   * single larger entry is still sent, alone.
   */
  readonly appendEntriesMax: number
  readonly appendBytesMax: number
  /** Maximum of unacknowledged AppendEntries for each follower, by number and by bytes. */
  readonly inflightMessagesMax: number
  readonly inflightBytesMax: number
  /**
   * Maximum memory for a leader's uncommitted entries, in bytes. Beyond that it refuses proposals
   * (rule L10).
   */
  readonly uncommittedBytesMax: number
  /**
   * A snapshot is due once this many entries, or entries with this many bytes of memory, were
   * applied since the last one (paper §7). `snapshotGrowthPercent` may postpone it.
   */
  readonly snapshotEntries: number
  readonly snapshotBytes: number
  /**
   * Postpones a snapshot until the entries since the last one take this percentage of that
   * snapshot's size, so that a large state is written less often.
   */
  readonly snapshotGrowthPercent: number
  /**
   * Maximum number of entries in the log, and the maximum memory that they take. Once the log is
   * half full, a snapshot is taken whatever `snapshotGrowthPercent` says. When it is full, a leader
   * refuses commands as `Overloaded`, and a follower accepts no more entries, until a snapshot has
   * made room. `RaftNode` lowers the default of `logBytesMax` to a fifth of the heap, if that is
   * less.
   */
  readonly logEntriesMax?: number
  readonly logBytesMax?: number
  /**
   * Maximum number of entries that stay in the log although a snapshot holds them, for followers
   * that are slightly behind.
   */
  readonly logTailEntriesMax: number
  /**
   * Maximum number of bytes in one InstallSnapshot, and about how many bytes a second one follower
   * receives.
   */
  readonly snapshotChunkBytes: number
  readonly snapshotBytesPerSecondMax: number
  /**
   * Allows a leader to answer reads with the consistency `lease` without asking a majority, for as
   * long as its lease lasts (thesis §6.4.1). Leases rely on clocks (rule R3).
   */
  readonly leaseReads: boolean
  /**
   * Maximum drift between the clocks of two servers, in percent of the elapsed time. It shortens
   * leases by the same percentage.
   */
  readonly clockDriftPercentMax: number
  /**
   * A learner becomes a voter only while it lacks at most this many committed entries. It must also
   * receive the leader's log within the longest election timeout (thesis §4.2.1). By default, the
   * number of entries has no limit, so only the time limit applies.
   */
  readonly promotionLagEntriesMax: number
  /**
   * The number of voters that the leader keeps, at least 3. A server that is added as a voter
   * beyond that number waits as a learner, until it can take the place of a silent voter. With 0,
   * the default, the leader promotes every such server and removes no member by itself.
   */
  readonly keepVoters?: number
  /**
   * With `keepVoters`, the leader replaces a voter, and removes a learner, that it has not heard
   * for this time, in milliseconds. Default: five minutes.
   */
  readonly replaceAfterMs?: number
  /**
   * Maximum number of members in a cluster, including learners. Each one costs its leader messages,
   * and every configuration lists all of them.
   */
  readonly membersMax: number
  /**
   * Maximum number of sessions in the replicated state. Opening another one makes the least
   * recently used session expire (thesis §6.3).
   */
  readonly sessionsMax: number
  /**
   * A session expires if it was not used for this long, in milliseconds. It is measured by the
   * timestamps in the log, so that all servers agree.
   */
  readonly sessionTimeoutMs: number
  /**
   * The shortest time between two checks that all servers have the same replicated state, in
   * milliseconds. Large states are compared less often. With 0, this server takes no part in
   * comparisons.
   */
  readonly compareIntervalMs?: number
}

/**
 * The largest message that every transport must carry, in bytes.
 *
 * **Details**
 *
 * It has room for an AppendEntries of `appendBytesMax`, or for one with a single larger entry. The
 * leader refuses a command whose entry would not fit, with `TooLarge`.
 *
 * @category constants
 * @since 0.1.0
 */
export const messageBytesMax = 16 << 20

/**
 * The default settings. They suit servers that are a few milliseconds apart.
 *
 * @category constants
 * @since 0.1.0
 */
export const defaults: Required<Settings> = {
  electionTimeoutMsMin: 150,
  electionTimeoutMsMax: 300,
  electionGraceMsMax: 2000,
  leaderPriority: 0,
  heartbeatIntervalMs: 50,
  preVote: true,
  checkQuorum: true,
  leaderStickiness: true,
  appendEntriesMax: 1024,
  appendBytesMax: 1 << 20,
  inflightMessagesMax: 64,
  inflightBytesMax: 16 << 20,
  uncommittedBytesMax: 64 << 20,
  snapshotEntries: 100_000,
  snapshotBytes: 64 << 20,
  snapshotGrowthPercent: 100,
  logEntriesMax: 1_000_000,
  logBytesMax: 512 << 20,
  logTailEntriesMax: 5000,
  snapshotChunkBytes: 256 << 10,
  snapshotBytesPerSecondMax: 64 << 20,
  leaseReads: false,
  clockDriftPercentMax: 10,
  promotionLagEntriesMax: Number.MAX_SAFE_INTEGER,
  keepVoters: 0,
  replaceAfterMs: 300_000,
  membersMax: 64,
  sessionsMax: 10_000,
  sessionTimeoutMs: 3_600_000,
  compareIntervalMs: 5000
}

const positive: ReadonlyArray<keyof Settings> = [
  "electionTimeoutMsMin",
  "electionTimeoutMsMax",
  "heartbeatIntervalMs",
  "appendEntriesMax",
  "appendBytesMax",
  "inflightMessagesMax",
  "inflightBytesMax",
  "uncommittedBytesMax",
  "snapshotEntries",
  "snapshotBytes",
  "logEntriesMax",
  "logBytesMax",
  "snapshotChunkBytes",
  "snapshotBytesPerSecondMax",
  "replaceAfterMs",
  "membersMax",
  "sessionsMax",
  "sessionTimeoutMs"
]

const notNegative: ReadonlyArray<keyof Settings> = [
  "electionGraceMsMax",
  "leaderPriority",
  "compareIntervalMs",
  "snapshotGrowthPercent",
  "logTailEntriesMax",
  "clockDriftPercentMax",
  "promotionLagEntriesMax",
  "keepVoters"
]

/** The lowest allowed `replaceAfterMs`, as a multiple of `electionTimeoutMsMax`. */
const silentTimeoutsMin = 5

const replacementProblems = (s: Required<Settings>, nameOf: (name: keyof Settings) => string): Array<string> => {
  // Append "ms" to the value of `replaceAfterMs`. Messages may name the setting by its flag, which
  // takes a duration such as 15s and so has no unit in its name.
  const valued = (name: keyof Settings) => `${nameOf(name)} (${s[name]}${name === "replaceAfterMs" ? " ms" : ""})`
  if (s.keepVoters === 0) {
    return s.replaceAfterMs === defaults.replaceAfterMs
      ? []
      : [`${valued("replaceAfterMs")} has no effect with ${valued("keepVoters")}: set the number of voters too`]
  }
  const found: Array<string> = []
  if (s.keepVoters === 1 || s.keepVoters === 2) {
    found.push(`${valued("keepVoters")} must be at least 3: fewer voters have no majority to replace a dead one`)
  }
  if (s.keepVoters >= s.membersMax) {
    found.push(`${valued("keepVoters")} must be below ${valued("membersMax")}: a replacement needs room to join`)
  }
  if (s.replaceAfterMs < silentTimeoutsMin * s.electionTimeoutMsMax) {
    found.push(
      `${valued("replaceAfterMs")} must be at least ${silentTimeoutsMin} times ${
        valued("electionTimeoutMsMax")
      }: a short pause must not remove a member`
    )
  }
  return found
}

/**
 * Returns every reason why these settings cannot work, with the values that conflict. The list is
 * empty if they can work.
 */
const problems = (
  settings: Settings,
  nameOf: (setting: keyof Settings) => string = (setting) => setting
): ReadonlyArray<string> => {
  // Fill in the defaults, because a program written for an older version lacks the newer settings.
  const s: Required<Settings> = { ...defaults, ...settings }
  const valued = (name: keyof Settings): string => `${nameOf(name)} (${s[name]})`
  const found = positive
    .filter((name) => !Number.isSafeInteger(s[name]) || Number(s[name]) < 1)
    .map((name) => `${nameOf(name)} must be a whole number above 0, but is ${String(s[name])}`)
  for (const name of notNegative) {
    if (Number.isSafeInteger(s[name]) && Number(s[name]) >= 0) continue
    found.push(`${nameOf(name)} must be a whole number from 0, but is ${String(s[name])}`)
  }
  if (s.heartbeatIntervalMs * 2 > s.electionTimeoutMsMin) {
    found.push(
      `${valued("heartbeatIntervalMs")} must be at most half of ${
        valued("electionTimeoutMsMin")
      }: one lost heartbeat must not start an election`
    )
  }
  if (s.electionTimeoutMsMin > s.electionTimeoutMsMax) {
    found.push(`${valued("electionTimeoutMsMin")} is greater than ${valued("electionTimeoutMsMax")}`)
  } else if (s.electionTimeoutMsMax < s.electionTimeoutMsMin * 2) {
    found.push(
      `${valued("electionTimeoutMsMax")} must be at least twice ${
        valued("electionTimeoutMsMin")
      }: a narrow range splits votes`
    )
  }
  if (s.appendBytesMax > s.inflightBytesMax) {
    found.push(`${valued("appendBytesMax")} must not exceed ${valued("inflightBytesMax")}`)
  }
  if (s.appendBytesMax > messageBytesMax / 2) {
    found.push(
      `${valued("appendBytesMax")} must be at most half of the largest message (${messageBytesMax})`
    )
  }
  if (s.appendBytesMax > s.uncommittedBytesMax) {
    found.push(`${valued("appendBytesMax")} must not exceed ${valued("uncommittedBytesMax")}`)
  }
  if (s.snapshotChunkBytes > messageBytesMax / 2) {
    found.push(
      `${valued("snapshotChunkBytes")} must be at most half of the largest message (${messageBytesMax})`
    )
  }
  // Skip this check for the default `logEntriesMax`, because `make` raises that to fit
  // `logTailEntriesMax`.
  const isLimited = s.logEntriesMax !== defaults.logEntriesMax && s.logEntriesMax < Number.MAX_SAFE_INTEGER
  if (isLimited && 2 * s.logTailEntriesMax > s.logEntriesMax) {
    found.push(
      `${valued("logTailEntriesMax")} must be at most half of ${
        valued("logEntriesMax")
      }: the log would always be nearly full`
    )
  }
  for (const name of ["sessionsMax", "sessionTimeoutMs"] as const) {
    if (s[name] > sequenceMax) found.push(`${valued(name)} must be at most ${sequenceMax}`)
  }
  if (s.leaseReads && !s.leaderStickiness) {
    found.push(
      `${nameOf("leaseReads")} needs ${
        nameOf("leaderStickiness")
      }: a lease is the others' promise not to help elect another leader`
    )
  }
  if (s.clockDriftPercentMax >= 100) {
    found.push(`${valued("clockDriftPercentMax")} must be below 100: nothing would be left of a lease`)
  }
  return [...found, ...replacementProblems(s, nameOf)]
}

const names: Readonly<Record<string, true>> = Object.fromEntries(Object.keys(defaults).map((name) => [name, true]))

/**
 * Raises `given` to at least `wanted`. If `wanted` is NaN because another setting is invalid, it
 * returns `given`, so that `problems` blames only that other setting.
 */
const atLeast = (given: number, wanted: number): number =>
  wanted > given ? Math.min(Math.ceil(wanted), Number.MAX_SAFE_INTEGER) : given

/**
 * Returns the defaults with `overrides`, or every reason why the result cannot work.
 *
 * **Example** (A heartbeat that is too slow for its election timeout)
 *
 * ```ts
 * import { Settings } from "titan-raft"
 *
 * "settings" in Settings.make({ heartbeatIntervalMs: 30 }) // => true
 *
 * const refused = Settings.make({ heartbeatIntervalMs: 100 })
 * "problems" in refused && refused.problems.length // => 1
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (
  overrides: Partial<Settings> = {},
  nameOf?: (setting: keyof Settings) => string
): { readonly settings: Required<Settings> } | { readonly problems: ReadonlyArray<string> } => {
  const given: Required<Settings> = { ...defaults, ...overrides }
  const { logBytesMax, logEntriesMax, logTailEntriesMax, snapshotBytes, snapshotEntries } = given
  // Raise the limits of the log to fit large values of the snapshot thresholds and of
  // `logTailEntriesMax`, unless the caller has set the limits. A limit that equals its default
  // counts as not set, because programs copy all defaults and change a few.
  const settings: Required<Settings> = {
    ...given,
    logEntriesMax: logEntriesMax === defaults.logEntriesMax
      ? atLeast(logEntriesMax, 2 * (snapshotEntries + logTailEntriesMax))
      : logEntriesMax,
    logBytesMax: logBytesMax === defaults.logBytesMax ? atLeast(logBytesMax, 2 * snapshotBytes) : logBytesMax
  }
  const unknown = KnownOptions.problem<object>(overrides, names, "settings")
  const found = [...(unknown === undefined ? [] : [unknown]), ...problems(settings, nameOf)]
  return found.length === 0 ? { settings } : { problems: found }
}
