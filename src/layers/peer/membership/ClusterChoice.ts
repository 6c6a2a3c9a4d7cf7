/**
 * Decides which cluster a new server belongs to: the one that its list of voters describes, or one
 * that exists already.
 *
 * A server is started with a list of voters. The operator may have added servers to that list
 * without adding them to the running cluster, or the list may name a server whose data is
 * elsewhere. If new servers followed such a list immediately, they would elect a leader among
 * themselves and replace a cluster that holds data with an empty one. So a server with an empty log
 * first asks every server of its list, and the answers decide:
 *
 * - Every listed voter is new and has the same list: they begin the cluster together.
 * - A cluster with exactly these voters exists: this server is late, and takes part in it.
 * - A cluster with other voters exists: this server waits until a member adds it, and takes part in
 *   no election.
 * - Some voters do not answer: this server keeps asking, however long that takes, because a silent
 *   voter may hold data.
 *
 * This server also asks an unlisted server that sends it messages, because that may be the leader
 * which has added it. That answer counts only if it names this server as a member. Any other could
 * keep a new cluster from beginning, because this server stops asking once the messages stop.
 */
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { tally } from "../../../domain/Quorum.ts"
import type { MemberState, Refused } from "../connections/PeerRpc.ts"

/** A called server's answer about itself and its cluster. */
export interface Report {
  readonly standing: MemberState
  readonly voters?: ReadonlyArray<NodeId> | undefined
  /** True if the server counts the caller among the members. */
  readonly isMember?: boolean | undefined
}

/** An answer, as judged by the server that asked. */
type Answer =
  /** The server is new and has the same list. */
  | "Agrees"
  /** The server belongs to a cluster with exactly the voters of this server's list. */
  | "HasBegun"
  /**
   * The server belongs to a cluster with other voters, which counts this server among its members.
   */
  | "CountsThis"
  /** The server belongs to a cluster that does not count this server among its members. */
  | "IsElsewhere"
  /** The server waits to be added to a cluster. */
  | "Waits"
  /** The server is new and has another list. */
  | "Differs"

/**
 * The conclusion from the answers so far.
 *
 * - `Asking`: more answers are needed.
 * - `Begins`: this server takes part in the cluster of exactly the listed voters.
 * - `Waits`: another cluster exists, and one of its members has to add this server.
 * - `Joins`: a member has added this server, which waits for the leader's snapshot.
 */
export type Verdict = "Asking" | "Begins" | "Waits" | "Joins"

const isSameSet = (a: ReadonlyArray<NodeId>, b: ReadonlyArray<NodeId>): boolean =>
  a.length === b.length && a.every((id) => b.includes(id))

export class ClusterChoice {
  readonly #id: NodeId
  readonly #answers = new Map<NodeId, Answer>()
  readonly list: Configuration.Configuration

  constructor(id: NodeId, list: Configuration.Configuration) {
    this.#id = id
    this.list = list
  }

  #judge({ isMember, standing, voters = [] }: Report): Answer {
    const isSame = isSameSet(voters, this.list.voters)
    switch (standing) {
      case "New":
        return isSame ? "Agrees" : "Differs"
      case "Waiting":
        return "Waits"
      case "Member":
        return isSame ? "HasBegun" : isMember === true ? "CountsThis" : "IsElsewhere"
    }
  }

  #remember(peer: NodeId, answer: Answer): void {
    const isListed = Configuration.isMember(this.list, peer)
    if (isListed || answer === "CountsThis") this.#answers.set(peer, answer)
    else this.#answers.delete(peer)
  }

  /** Records an answer. Returns true if the answer allows this server to take part. */
  record(peer: NodeId, report: Report): boolean {
    const answer = this.#judge(report)
    this.#remember(peer, answer)
    return answer === "Agrees" || answer === "HasBegun" || answer === "CountsThis"
  }

  /**
   * Records that `peer` uses another cluster id. A listed peer that is too old to report its
   * standing may hold data, so it counts as a member of another cluster.
   */
  recordOtherCluster(peer: NodeId, { standing }: Pick<Refused, "standing">): void {
    this.#remember(peer, standing === "New" ? "Differs" : standing === "Waiting" ? "Waits" : "IsElsewhere")
  }

  #withAnswer(answer: Answer): ReadonlyArray<NodeId> {
    return [...this.#answers].filter(([, one]) => one === answer).map(([id]) => id)
  }

  get verdict(): Verdict {
    if (this.#withAnswer("CountsThis").length > 0) return "Joins"
    if (this.#withAnswer("IsElsewhere").length > 0) return "Waits"
    if (this.#withAnswer("Waits").length > 0) return "Asking"
    const consents = new Map(
      [this.#id, ...this.#withAnswer("Agrees"), ...this.#withAnswer("HasBegun")].map((id) => [id, true])
    )
    if (tally(this.list, consents) !== "won") return "Asking"
    return !this.isFirst() || this.missing().length === 0 ? "Begins" : "Asking"
  }

  /**
   * Returns true if `peer` belongs to the cluster that has added this server. This server accepts
   * messages from such a peer even before it knows the cluster's configuration.
   */
  isCountedBy(peer: NodeId): boolean {
    return this.#answers.get(peer) === "CountsThis"
  }

  /** Returns true if `peer` was new when it last answered, and has agreed to begin. */
  hasAgreed(peer: NodeId): boolean {
    return this.#answers.get(peer) === "Agrees"
  }

  /** Returns the listed voters that have not agreed to begin. */
  missing(): ReadonlyArray<NodeId> {
    return this.list.voters.filter((id) => id !== this.#id && !this.hasAgreed(id))
  }

  /**
   * Returns true if no other voter is known to have begun this cluster. Learners do not count,
   * because they act as members without first asking the other servers.
   */
  isFirst(): boolean {
    return !this.#withAnswer("HasBegun").some((id) => this.list.voters.includes(id))
  }
}
