/**
 * The status of a user's state machine on one server, and of its *consumers*: the named handlers
 * that process the events which the machine emits.
 */
import * as Schema from "effect/Schema"

export const ConsumerStatus = Schema.Struct({
  name: Schema.String,
  /** The consumer has handled all events up to this log index. It is 0 before the first event. */
  position: Schema.Finite,
  /** The number and the size of the events that the consumer has yet to handle. */
  backlog: Schema.Finite,
  backlogBytes: Schema.Finite,
  /**
   * If `backlogBytes` reaches this limit, a leader with this server's settings refuses the
   * machine's commands.
   */
  backlogBytesMax: Schema.Finite,
  /** The number of failed attempts at the next event under one leader, and the last one's error. */
  failures: Schema.optionalKey(Schema.Int),
  error: Schema.optionalKey(Schema.String),
  /** Present if this server's program doesn't have the consumer. */
  isMissing: Schema.optionalKey(Schema.Boolean)
})
export type ConsumerStatus = typeof ConsumerStatus.Type

export const OwnMachine = Schema.Struct({
  /** The machine's name. Absent for a machine that runs alone, without the store. */
  machine: Schema.optionalKey(Schema.String),
  /** The running version. A hand-written machine has none. */
  version: Schema.optionalKey(Schema.Int),
  /** The machine's size in the latest snapshot. Absent if no snapshot has measured it. */
  bytes: Schema.optionalKey(Schema.Finite),
  /**
   * Rises with each log entry that the machine applies. Compare only values from the same process.
   */
  entries: Schema.Finite,
  /** The number of idempotency keys. Absent if it has none. */
  keys: Schema.optionalKey(Schema.Finite),
  consumers: Schema.optionalKey(Schema.Array(ConsumerStatus)),
  /**
   * The consumers of this server's program that the machine doesn't know yet, or that the leader
   * can't run. Only a leader reports a `reason`, and leaves it out while the consumer is merely
   * being registered.
   */
  waitingConsumers: Schema.optionalKey(Schema.Array(Schema.Struct({
    name: Schema.String,
    reason: Schema.optionalKey(Schema.String)
  }))),
  /**
   * Present if the program has a later version of the machine, and the switch to it would convert
   * the stored events.
   */
  convertsEvents: Schema.optionalKey(Schema.Boolean)
})
export type OwnMachine = typeof OwnMachine.Type

/**
 * Builds a machine's status. It leaves out an unknown `version`, and `bytes` while that is 0, as it
 * is before the first snapshot.
 */
export const ownMachine = (version: number | undefined, bytes: number, entries: number): OwnMachine => ({
  ...(version !== undefined && { version }),
  ...(bytes > 0 && { bytes }),
  entries
})
