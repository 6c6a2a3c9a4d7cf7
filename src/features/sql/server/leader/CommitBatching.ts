/**
 * Batches the commits of transactions that queue for the write lock, so that they share one round
 * of replication. These transactions end one by one, so each would otherwise cost every server
 * separate messages and a sync. A client still gets its answer only once its commit is in the log.
 */
import * as Timer from "../../../../services/time/Timer.ts"
import type { State } from "./LeaderState.ts"
import { asksForLock, type Request } from "./WriteQueue.ts"

/**
 * A commit is held back only after this many consecutive commits have each had another transaction
 * waiting for the lock. With few clients, holding back would only add delay: all of them would soon
 * be waiting for their own commits, and none would be left to join the batch.
 */
const streakMin = 8

const heldMax = 8

/** The longest wait for the next commit, in milliseconds. */
const pauseMsMax = 4

const isSuccessor = (request: Request | undefined): boolean => request?.run.isTentative === true && asksForLock(request)

/**
 * Returns true if another transaction is waiting for the lock, and accepts results that the log
 * hasn't committed yet (`isTentative`). That transaction can run before the previous commit is in
 * the log.
 */
export const hasSuccessor = ({ running, waiting }: State): boolean =>
  isSuccessor(running.at(-1)) || isSuccessor(waiting.front[0]) || isSuccessor(waiting.latest?.request)

export class CommitBatching {
  readonly #now: () => number
  readonly #held: Array<() => void> = []
  #streak = 0
  readonly timer: Timer.Timer

  constructor(now: () => number) {
    this.#now = now
    this.timer = Timer.make(now, () => this.flush())
  }

  /**
   * Calls `append` now, or holds it back briefly for a batch. The order of the calls is kept.
   * `isFollowed` says that another transaction is waiting for the lock.
   */
  add(append: () => void, isFollowed: boolean): void {
    this.#streak = isFollowed ? this.#streak + 1 : 0
    this.#held.push(append)
    if (this.#streak <= streakMin || this.#held.length >= heldMax) this.flush()
    else this.timer.arm(this.#now() + pauseMsMax)
  }

  flush(): void {
    this.timer.arm(Infinity)
    while (this.#held.length > 0) this.#held.shift()?.()
  }
}
