/** The result of a comparison of the servers' states, and the messages that describe it. */
import * as Schema from "effect/Schema"

/**
 * The values of `Difference.machine` for the key-value store, and for a user's state machine that
 * runs without the store. Both contain a space, so they can't collide with the name that a user
 * gives to a machine that runs beside the store.
 */
export const storeName = "key-value store"
export const unnamed = "state machine"

export const Difference = Schema.Struct({
  /** The name of a machine beside the store, "key-value store", or "state machine". */
  machine: Schema.String,
  /** The log index at which the difference was found. Its cause is at this index or before it. */
  index: Schema.Int
})
export type Difference = typeof Difference.Type

export const StateComparison = Schema.Struct({
  /** The log index of the latest comparison in which this server took part. */
  index: Schema.Int,
  /**
   * The machines whose state on this server differs from that on a majority of the voters. If there
   * are any, this server serves no clients.
   */
  diverged: Schema.Array(Difference),
  /**
   * The machines whose state differs between this server and others, while no majority agrees on
   * one state.
   */
  disputed: Schema.Array(Difference),
  /**
   * The probable cause of a difference that has appeared after a restart: "OwnProgram" if this
   * server has restarted, and "OtherPrograms" if the servers that differ from it have.
   */
  suspicion: Schema.optionalKey(Schema.String)
})
export type StateComparison = typeof StateComparison.Type

export type Suspicion = "OwnProgram" | "OtherPrograms"

/** Example: "the state machine seats at index 12". */
export const describeDifference = ({ index, machine }: Difference): string =>
  `the ${machine === storeName || machine === unnamed ? machine : `state machine ${machine}`} at index ${index}`

export const divergedText = "this server's state differs from the majority"

export const disputedText = "the states of the servers differ, and no majority agrees"

export const repairAdvice =
  "to repair it, check that it runs the same handlers as the others, run titan snapshot take, stop the server, move the *.snapshot files out of its data directory, and start it again (docs/operations/recover.md#diverged)"

export const disputeAdvice =
  "start any voters that are down, and check that apply uses no clock or random numbers. Then choose the state to keep, and repair the other servers (docs/operations/recover.md#diverged)"

const changedHandlers = "(docs/change-machines.md#if-a-handler-changes-by-mistake)"

const ownProgramAdvice =
  `a handler has probably changed, because the difference has followed the server's restart. Stop the deployment, and keep the other servers running. Run titan snapshot take, stop the server, move the *.snapshot files out of its data directory, and start it with the former program. Then declare the change as the next version ${changedHandlers}`

const otherProgramsAdvice = {
  diverged:
    `a handler has probably changed on the other servers, because they have restarted since this one. It may be the only one with the results that clients were given, so don't repair or upgrade it yet. Stop the deployment, stop the server, and copy its data directory. Then choose the state to keep (docs/operations/recover.md#if-new-servers-outvote-an-old-one)`,
  disputed:
    `a handler has probably changed on another server, which has restarted since. Stop the deployment, and repair only the server that is not ready ${changedHandlers}`
}

/** Says what to do about a server's difference. */
export const adviceFor = (kind: "diverged" | "disputed", suspicion: string | undefined): string => {
  if (suspicion === "OwnProgram") return ownProgramAdvice
  if (suspicion === "OtherPrograms") return otherProgramsAdvice[kind]
  return kind === "diverged" ? repairAdvice : disputeAdvice
}
