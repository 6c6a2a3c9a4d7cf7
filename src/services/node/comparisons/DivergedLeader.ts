/** Makes a diverged leader hand over. */
import { type Event, noRequest } from "../../../domain/Event.ts"
import { isLeader, type NodeState } from "../../../domain/NodeState.ts"
import * as Transfer from "../../../domain/Transfer.ts"

export class DivergedLeader {
  #attempts = 0
  #nextMs = -Infinity

  /**
   * Returns the transfer to begin now, if any. Before its first comparison, a server doesn't know
   * which others have diverged, and two of them could hand over to each other forever. So it tries
   * the voters in turn, with growing pauses in which a comparison can end.
   */
  transfer(state: NodeState, nowMs: number, isCompared: boolean): Event | undefined {
    if (!isLeader(state) || !Transfer.isPossible(state, undefined, nowMs)) return undefined
    if (isCompared) return { _tag: "TransferLeadership", requestId: noRequest, to: undefined }
    if (nowMs < this.#nextMs) return undefined
    const fit = state.configuration.latest.voters.filter((id) => Transfer.isPossible(state, id, nowMs))
    const to = fit[this.#attempts % fit.length]
    this.#attempts++
    this.#nextMs = nowMs + this.#attempts * state.settings.electionTimeoutMsMax
    return { _tag: "TransferLeadership", requestId: noRequest, to }
  }
}
