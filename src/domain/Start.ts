/**
 * Creates a server's state at its first start or after a restart, for programs that drive `step`
 * themselves.
 */
import type { HardState } from "./Command.ts"
import * as Configuration from "./Configuration.ts"
import type { Entry, EntryId } from "./Entry.ts"
import type { NodeId } from "./NodeId.ts"
import { make, type NodeState } from "./NodeState.ts"
import * as Settings from "./Settings.ts"
import { none, type Snapshot } from "./Snapshot.ts"

export interface Options {
  readonly id: NodeId
  /** The members with which the server first started. Its log has all later changes. */
  readonly configuration: Configuration.Configuration
  readonly settings?: Partial<Settings.Settings> | undefined
  /**
   * Seeds the random election timeouts and the numbers of read requests. Give each start of each
   * server its own integer.
   */
  readonly seed: number
  /** The current monotonic time. Default: 0. */
  readonly nowMs?: number | undefined
}

export interface Stored {
  readonly hardState: HardState
  /** The log after the snapshot, or all of it. */
  readonly entries: ReadonlyArray<Entry>
  /** The snapshot that the state machine has restored, with its `level` if it had one. */
  readonly snapshot?: Snapshot | undefined
  /**
   * The time that the log's timestamps had reached at the snapshot. It is needed only to expire
   * sessions. Default: 0.
   */
  readonly logTimeMs?: number | undefined
}

const checkLog = (prev: EntryId, { entries, hardState }: Stored): void => {
  let last = prev
  for (const entry of entries) {
    if (entry.index !== last.index + 1 || entry.term < last.term) {
      throw new RangeError(
        `entry ${entry.index} of term ${entry.term} can't follow entry ${last.index} of term ${last.term}. `
          + "Pass the log after the snapshot, and let each write replace the log from its first entry on"
      )
    }
    if ("bytes" in entry.payload && !ArrayBuffer.isView(entry.payload.bytes)) {
      throw new RangeError(`the bytes of entry ${entry.index} are no Uint8Array. JSON does not keep that type`)
    }
    last = entry
  }
  if (last.term > hardState.term) {
    throw new RangeError(`the log has term ${last.term}, but hardState only ${hardState.term}. Store every hardState`)
  }
}

/**
 * Returns the state of a new server: a follower in term 0 with an empty log. Throws a `RangeError`
 * for invalid settings or an invalid configuration.
 *
 * **Gotchas**
 *
 * A server that is not a member of `configuration` begins with a snapshot from the leader. To add
 * such a server, a driver must carry out `TakeSnapshot`, `SendSnapshot` and `Restore`.
 *
 * **Example** (Let a server start an election)
 *
 * ```ts
 * import { Configuration, Step } from "titan-raft"
 *
 * const state = Step.initial({ id: "n1", configuration: Configuration.ofVoters(["n1", "n2", "n3"]), seed: 1 })
 *
 * Step.step(state, { _tag: "Ticked" }, Step.nextDeadlineMs(state)).state.role._tag // => "PreCandidate"
 * ```
 *
 * @category constructors
 * @since 0.3.0
 */
export const initial = (options: Options): NodeState =>
  restart({ ...options, hardState: { term: 0, votedFor: undefined }, entries: [] })

/**
 * Returns the state of a server after a crash: a follower with the term, vote and log that its
 * `Persist` commands have stored. Later `Apply` commands deliver the committed entries after the
 * snapshot again. Throws a `RangeError` for invalid options, and for a log with a gap.
 *
 * **Example** (Remember a vote)
 *
 * ```ts
 * import { Configuration, Step } from "titan-raft"
 *
 * const configuration = Configuration.ofVoters(["n1", "n2", "n3"])
 * const stored = { hardState: { term: 4, votedFor: "n2" }, entries: [] }
 *
 * Step.restart({ id: "n1", configuration, seed: 2, ...stored }).votedFor // => "n2"
 * ```
 *
 * @category constructors
 * @since 0.6.0
 */
export const restart = (options: Options & Stored): NodeState => {
  const { entries, hardState, id, logTimeMs = 0, nowMs = 0, seed, snapshot = none(options.configuration) } = options
  const { configuration, last, level } = snapshot
  const made = Settings.make(options.settings)
  if ("problems" in made) throw new RangeError(`the settings are invalid: ${made.problems.join("; ")}`)
  const problem = Configuration.isUnknown(configuration) ? undefined : Configuration.problem(configuration)
  if (problem !== undefined) throw new RangeError(`the configuration is invalid: ${problem}`)
  checkLog(last, options)
  return make({
    id,
    settings: made.settings,
    configuration,
    // Convert `null` to `undefined`. A driver that reads the vote from a database may pass `null`,
    // which would count as a vote that was cast.
    hardState: { term: hardState.term, votedFor: hardState.votedFor ?? undefined },
    snapshot,
    prev: last,
    entries,
    logTimeMs,
    level,
    random: seed >>> 0,
    nowMs
  })
}
