/** The state that the rules of a queue share during one command. */
import { type JobCommand, weightOf } from "../JobCommands.ts"
import { jobsMax, timeMax } from "../Limits.ts"
import { keysOf, type QueueKeys } from "../QueueKeys.ts"
import { givesTurns } from "../QueueRecords.ts"
import { type Keys, Moves } from "./JobMoves.ts"

export class RuleContext {
  readonly store: Keys
  readonly keys: QueueKeys
  readonly timeMs: number
  readonly moves: Moves
  /**
   * The work that the command may still do on maintenance, such as moving due jobs, where a plain
   * job costs 1 (`weightOf`). The leader does the rest in later commands.
   */
  budget: number = jobsMax

  constructor(store: Keys, { queue, timeMs }: Omit<JobCommand, "action">) {
    this.store = store
    this.keys = keysOf(queue)
    this.timeMs = Math.min(timeMs, timeMax)
    this.moves = new Moves(store, this.keys, store.revision - 1)
  }

  /** Deletes a job's key, and subtracts the job's cost from `budget`. */
  take(key: string, header?: Uint8Array): void {
    this.budget -= weightOf(key, header)
    this.store.delete(key)
  }
}

/**
 * Returns true if a worker of an earlier version decides which jobs of groups run next. The servers
 * must then leave that decision to the worker. Only stored logs have such workers.
 */
export const hasCoordinator = (store: Keys, keys: QueueKeys): boolean => givesTurns(store.get(keys.coordinator)?.value)
