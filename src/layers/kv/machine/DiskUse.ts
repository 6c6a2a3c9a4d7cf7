/**
 * Reports the store's disk usage to the node, and compacts the history when disk space is short.
 */
import * as Effect from "effect/Effect"
import type { DiskUser, Footprint } from "../../../services/machine/interface/DiskUse.ts"
import type { Leader } from "../../../services/StateMachine.ts"
import { codecs } from "../full-path/Messages.ts"
import type { LocalStore } from "../store/LocalStore.ts"

/**
 * The longest wait for a compaction of the history. A limit is needed because the compaction is
 * itself a command, which can't commit while the disk has no room for the Raft log.
 */
const compactionMsMax = 1000

export class StoreOnDisk implements DiskUser {
  readonly #store: Pick<LocalStore, "state">
  /**
   * Set while this server leads. Only the leader proposes compactions, so that all servers keep the
   * same history.
   */
  #leader: Leader | undefined

  constructor(store: Pick<LocalStore, "state">) {
    this.#store = store
  }

  /** Runs `work`, and remembers `leader` meanwhile, so that `release` can propose compactions. */
  whileLeading(leader: Leader, work: Effect.Effect<never>): Effect.Effect<never> {
    return Effect.suspend(() => {
      this.#leader = leader
      return Effect.ensuring(work, Effect.sync(() => void (this.#leader = undefined)))
    })
  }

  #excessBytes(historyBytes: number): number {
    return this.#leader === undefined ? 0 : Math.max(0, this.#store.state.history.bytes - historyBytes)
  }

  footprint(historyBytes: number): Footprint {
    // The node keeps disk space for two snapshots, and each contains the history. So every byte
    // that is removed from the history frees two bytes.
    const looseBytes = 2 * this.#excessBytes(historyBytes)
    return { snapshotBytes: this.#store.state.bytes, reserveBytes: 0, looseBytes, isChanging: false }
  }

  release(historyBytes: number): Effect.Effect<void> {
    if (this.#leader === undefined || this.#excessBytes(historyBytes) === 0) return Effect.void
    const revision = this.#store.state.history.revisionToKeep(historyBytes)
    const compacted = this.#leader.propose(codecs.command.encode({ _tag: "Compact", revision }))
    return Effect.ignore(Effect.timeoutOption(compacted, compactionMsMax))
  }
}
