/**
 * Decides whether this server stops when another server objects to it, because that server
 * remembers a different disk for this server's id.
 *
 * A server that has lost its disk, and comes back with a new one without having been removed, must
 * stop. But the objecting server may just be out of date: it may have been down while the id was
 * removed and added again. Its objection must not stop the rightful member. So a server with a new
 * disk (`Admission.isFirstLife`) keeps running despite an objection in three situations:
 *
 * - Its disk got the id at a later log index than the disk that the objecting server knows (`since`
 *   in `DiskReports.ts`).
 * - It waits to be added, and the objecting server is not the leader. This is safe because it
 *   neither votes nor acknowledges entries until a leader adds it.
 * - It is still asking the servers on its list of voters, and an answer may show that it has to
 *   wait to be added.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeView } from "../../../services/Transport.ts"
import { DiskRefused } from "../connections/PeerInbox.ts"
import type { MemberState } from "../connections/PeerRpc.ts"
import type { Admission } from "./Admission.ts"
import { isJoining } from "./DiskReports.ts"

/** Another server's refusal of this server's disk. */
export interface Objection {
  readonly message: string
  /**
   * Present if this server's disk lacks entries that it once acknowledged, or if another process
   * uses the same disk. True if this server is the copy, and false if it is the original.
   */
  readonly isCopy?: boolean | undefined
  /**
   * The log index since which, as far as the objecting server knows, this server's id has belonged
   * to the other disk.
   */
  readonly since?: LogIndex | undefined
  /** True if the objecting server is the leader; `undefined` if its version is too old to say. */
  readonly isLeader?: boolean | undefined
}

interface Own {
  readonly id: NodeId
  readonly admission: Admission
  readonly standing: () => MemberState
  readonly since: () => LogIndex
  readonly view: () => NodeView | undefined
  /** Returns true if this server has called every other member that has an address. */
  readonly hasAskedAll: () => boolean
}

export class OwnDisk {
  readonly #own: Own
  readonly #refused = Deferred.makeUnsafe<never, DiskRefused>()
  /** An objection that is not judged until the other servers have answered. */
  #pending: Objection | undefined
  #isAccepted = false

  constructor(own: Own) {
    this.#own = own
  }

  /** Never succeeds. Fails when this server has to stop. */
  get refused(): Effect.Effect<never, DiskRefused> {
    return Deferred.await(this.#refused)
  }

  stop(error: DiskRefused): void {
    this.#own.admission.shut()
    Deferred.doneUnsafe(this.#refused, Exit.fail(error))
  }

  /**
   * Records that a member of a cluster has accepted a call from this server with its present disk.
   */
  accepted(): void {
    this.#isAccepted = true
  }

  /**
   * Stops this server if the objection is credible. A server that runs on a copy of a disk always
   * stops, even if the disk was admitted long ago, because the copy could take part as soon as the
   * original restarts.
   */
  onObjection(objection: Objection): void {
    const { isCopy, isLeader, message, since = 0 } = objection
    const own = this.#own
    if (isCopy === true) return this.stop(new DiskRefused({ message, isCopy }))
    if (isCopy === false || !own.admission.isFirstLife || since < own.since()) return
    const view = own.view()
    const isWaiting = own.standing() === "Waiting" || (view !== undefined && isJoining(own.id, view))
    // A server that waits to be added stops only if the leader objects. An objector of an earlier
    // version doesn't say whether it leads. Assume that it does, unless a member has accepted this
    // disk or a leader is known.
    const isDecisive = isLeader ?? !(this.#isAccepted || view?.leaderId !== undefined)
    if (isWaiting && !isDecisive) return
    if (own.standing() === "New" && isLeader !== true && !own.hasAskedAll()) this.#pending = objection
    else this.stop(new DiskRefused({ message }))
  }

  /** Judges the postponed objection (`#pending`) again, because another server has answered. */
  reconsider(): void {
    const pending = this.#pending
    this.#pending = undefined
    if (pending !== undefined) this.onObjection(pending)
  }
}
