/**
 * Decides whether this server's disk may take part in the cluster.
 *
 * A new disk may replace one that was lost, and the server may have cast votes or acknowledged
 * entries that only the lost disk recorded. So a voter with a new disk first asks the other servers
 * to admit it, unless it is a majority by itself. It takes part once it has called every other
 * server at least once, a majority (itself included) has admitted it, and none of them remembers
 * another disk for its id. Until then it neither receives nor sends anything but `Hello`. The
 * servers of a new cluster all do this at the same time.
 *
 * A disk is admitted once in its life, and the admission is stored durably before it takes effect.
 * `ClusterChoice.ts` answers the separate question of which cluster a new server belongs to.
 */
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { tally } from "../../../domain/Quorum.ts"

type Gate = "open" | "asking" | "shut"

export class Admission {
  readonly #id: NodeId
  /**
   * True if this disk had never taken part in the cluster when this process began. Such a disk
   * can't be used if the others know another disk under this server's id.
   */
  readonly isFirstLife: boolean
  #gate: Gate = "open"
  #configuration = Configuration.unknown
  readonly #called = new Set<NodeId>()
  readonly #admittedBy = new Map<NodeId, boolean>()

  constructor(id: NodeId, isAdmitted: boolean) {
    this.#id = id
    this.isFirstLife = !isAdmitted
  }

  get isOpen(): boolean {
    return this.#gate === "open"
  }

  /**
   * Records the configuration that this process begins with, and decides whether this server must
   * ask the others for admission. `isEmpty` is true if the server's log is empty. The server then
   * asks even if its disk was admitted before.
   */
  begin(configuration: Configuration.Configuration, isEmpty = false): void {
    this.#configuration = configuration
    this.#admittedBy.set(this.#id, true)
    const isOneOfSeveral = Configuration.isVoter(configuration, this.#id) &&
      tally(configuration, this.#admittedBy) !== "won"
    if ((this.isFirstLife || isEmpty) && isOneOfSeveral) this.#gate = "asking"
  }

  /** Records that `peer` was called, and whether it admitted this server. */
  called(peer: NodeId, hasAdmitted: boolean): void {
    if (this.#gate !== "asking") return
    this.#called.add(peer)
    if (hasAdmitted) this.#admittedBy.set(peer, true)
  }

  /** Returns true if every other member was called, except those without an address. */
  hasCalledAll(canBeCalled: (id: NodeId) => boolean): boolean {
    return Configuration.members(this.#configuration).every((id) =>
      id === this.#id || this.#called.has(id) || !canBeCalled(id)
    )
  }

  /**
   * Returns true if this server may now take part: it has called every member that it can call, and
   * a majority has admitted it.
   */
  isDue(canBeCalled: (id: NodeId) => boolean): boolean {
    return this.#gate === "asking" && tally(this.#configuration, this.#admittedBy) === "won" &&
      this.hasCalledAll(canBeCalled)
  }

  open(): void {
    if (this.#gate === "asking") this.#gate = "open"
  }

  /**
   * Excludes this server for the rest of this process, because another disk or process is known
   * under its id.
   */
  shut(): void {
    this.#gate = "shut"
  }
}
