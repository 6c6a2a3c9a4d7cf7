/**
 * Tracks the configurations in a log, to know which one is in force after an append, a truncation
 * or a restart.
 */
import type { Configuration } from "./ConfigurationData.ts"
import type { LogIndex } from "./Entry.ts"

/**
 * A configuration and the index of its entry. The index is 0 if the cluster was created with this
 * configuration.
 *
 * @category models
 * @since 0.1.0
 */
export interface Situated {
  readonly index: LogIndex
  readonly configuration: Configuration
}

/**
 * The configurations along a log: the one in force where the log begins, and those in its entries,
 * ascending.
 *
 * **Details**
 *
 * The active configuration therefore depends only on the configuration of a snapshot and on the
 * log. A configuration takes effect when its entry is appended, and is rolled back if that entry is
 * truncated. A restart doesn't change which one is active.
 *
 * @category models
 * @since 0.1.0
 */
export interface InForce {
  /** The configuration in force, whether it is committed or not. */
  readonly latest: Configuration
  readonly latestIndex: LogIndex
  /**
   * All configurations, including `latest`. The earlier ones are kept because truncating the log
   * may remove several at once, and a snapshot needs the one in force at its last entry.
   */
  readonly along: readonly [Situated, ...ReadonlyArray<Situated>]
}

const inForce = (first: Situated, rest: ReadonlyArray<Situated>): InForce => {
  const { configuration: latest, index: latestIndex } = rest[rest.length - 1] ?? first
  return { latest, latestIndex, along: [first, ...rest] }
}

/**
 * Returns the history of a log without any configuration entry: `first` is in force from its start
 * on.
 */
export const beginning = (first: Situated): InForce => inForce(first, [])

const rest = ({ along }: InForce): ReadonlyArray<Situated> => along.slice(1)

/** Adds the configurations of appended entries. The last one is in force at once. */
export const appended = (known: InForce, added: ReadonlyArray<Situated>): InForce =>
  added.length === 0 ? known : inForce(known.along[0], [...rest(known), ...added])

/** Removes the configurations after `lastIndex`, because the log was cut there. */
export const truncated = (known: InForce, lastIndex: LogIndex): InForce =>
  known.along.length === 1 || known.latestIndex <= lastIndex
    ? known
    : inForce(known.along[0], rest(known).filter(({ index }) => index <= lastIndex))

/**
 * Returns the configuration in force at `index`, which must not be before the log's start.
 *
 * **Example** (The members that a snapshot records)
 *
 * ```ts
 * import { Configuration, type Step } from "titan-raft"
 *
 * const membersAt = (state: Step.NodeState, index: number) => Configuration.at(state.configuration, index).configuration
 * ```
 *
 * @category getters
 * @since 0.1.0
 */
export const at = ({ along }: InForce, index: LogIndex): Situated => {
  let found: Situated = along[0]
  for (const situated of along) if (situated.index <= index) found = situated
  return found
}

/** Removes the configurations that no longer matter once the log begins after `index`. */
export const compacted = (known: InForce, index: LogIndex): InForce =>
  inForce(at(known, index), rest(known).filter((situated) => situated.index > index))
