/**
 * Finds the cluster of a new server: collects the answers of the servers on its list of voters,
 * logs which voters are missing, and tells the node which configuration to begin with.
 * `ClusterChoice.ts` has the rules that turn the answers into a decision.
 */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { OtherCluster } from "../connections/PeerInbox.ts"
import type { MemberState, Refused, Welcome } from "../connections/PeerRpc.ts"
import { ClusterChoice, type Report, type Verdict } from "./ClusterChoice.ts"

/**
 * Returns the reason why this server must not begin a new cluster, if its program knows one. It may
 * wait for long, so it runs only if the server finds no cluster in which to take part.
 */
export const FoundingCheck = Context.Reference<Effect.Effect<string | undefined> | undefined>(
  "titan/layers/peer/FoundingCheck",
  { defaultValue: () => undefined }
)

interface Options {
  readonly id: NodeId
  readonly foundingCheck: Effect.Effect<string | undefined> | undefined
  readonly onBeginning: (configuration: Configuration.Configuration) => void
}

/**
 * Nothing is logged about missing voters for this long, because servers that start together need
 * about this time to answer.
 */
const quietMs = 2000

const listed = (ids: ReadonlyArray<NodeId>): string => ids.join(" ")

export class ClusterDiscovery {
  readonly #options: Options
  readonly #otherCluster = Deferred.makeUnsafe<OtherCluster>()
  readonly #searchEnded = Deferred.makeUnsafe<void>()
  /**
   * The search for this server's cluster, or `undefined` if the server already knows its cluster.
   */
  #choice: ClusterChoice | undefined
  /** True once the node was told that a member has to add this server. */
  #isWaiting = false
  /** The progress of the `FoundingCheck`. */
  #check: "Due" | "Running" | "Passed" | { readonly refusal: string }

  constructor(options: Options) {
    this.#options = options
    this.#check = options.foundingCheck === undefined ? "Passed" : "Due"
  }

  /**
   * `New` or `Waiting` (to be added) while this server searches for its cluster, and `undefined` at
   * any other time.
   */
  get standing(): MemberState | undefined {
    if (this.#choice === undefined) return undefined
    return isToBeAdded(this.#choice.verdict) ? "Waiting" : "New"
  }

  /**
   * Starts the search. Returns an effect that waits a moment, and then logs which voters are still
   * missing.
   */
  start(list: Configuration.Configuration): Effect.Effect<void> {
    this.#choice = new ClusterChoice(this.#options.id, list)
    return Effect.delay(Effect.suspend(() => this.#logMissing()), quietMs)
  }

  #logMissing(): Effect.Effect<void> {
    const choice = this.#choice
    if (choice?.verdict !== "Asking") return Effect.void
    const text =
      "this new server waits for every voter of its list, because a voter that does not answer may hold the cluster's data"
    return Effect.annotateLogs(Effect.logInfo(text), {
      node: this.#options.id,
      missing: listed(choice.missing())
    })
  }

  /** Records `peer`'s answer. If this server cannot talk to `peer` yet, returns the reason. */
  record(peer: NodeId, said: Welcome & Report, url: string | undefined): string | undefined {
    const choice = this.#choice
    if (choice === undefined || choice.record(peer, said)) return undefined
    const { id } = this.#options
    const { standing, voters = [] } = said
    if (standing === "New") {
      return `${peer} and ${id} are new and have different lists of voters: ${listed(voters)}, and ${
        listed(choice.list.voters)
      }. Start both with ` +
        "the same list; neither has data that could be lost"
    }
    if (standing === "Waiting") {
      return `${peer} waits to be added to a cluster, so ${id} does not begin another one with it`
    }
    const whose = voters.length === 0 ? "" : ` with the voters ${listed(voters)}`
    return `${peer} belongs to a cluster${whose} that ${id} is no member of. ${id} takes no part until it is added: run titan member add ${id} ` +
      `${url ?? "URL"}, or call reconfigure in a program. It then joins without a restart`
  }

  /** Records that `peer` refused this server because their cluster ids differ. */
  recordOtherCluster(peer: NodeId, refused: Refused): void {
    this.#choice?.recordOtherCluster(peer, refused)
    const { clusterId, isMember = false, servers, standing } = refused
    if (this.#choice === undefined || standing !== "Member" || clusterId === undefined) return
    Deferred.doneUnsafe(this.#otherCluster, Exit.succeed({ clusterId, member: peer, isMember, servers }))
  }

  /**
   * Returns true if the answers so far allow this server to take part. If a member has to add this
   * server, tells the node so, once.
   */
  decide(): boolean {
    const verdict = this.#choice?.verdict ?? "Begins"
    if (isToBeAdded(verdict) && !this.#isWaiting) {
      this.#isWaiting = true
      this.#options.onBeginning(Configuration.unknown)
    }
    return verdict === "Begins"
  }

  /** True if the answers so far would make this server begin a new cluster. */
  get wouldFound(): boolean {
    return this.#choice?.verdict === "Begins" && this.#choice.isFirst()
  }

  /** Returns the effect that runs the `FoundingCheck`, but only at the first call. */
  takeCheck(): Effect.Effect<void> | undefined {
    const { foundingCheck } = this.#options
    if (foundingCheck === undefined || this.#check !== "Due") return undefined
    this.#check = "Running"
    const checked = Effect.map(foundingCheck, (refusal) => {
      this.#check = refusal === undefined ? "Passed" : { refusal }
    })
    // The other servers may pass their checks first, and begin the cluster.
    return Effect.raceFirst(checked, Deferred.await(this.#searchEnded))
  }

  /** True if this server has no `FoundingCheck`, or has passed it. */
  get mayFound(): boolean {
    return this.#check === "Passed"
  }

  /** Returns the refusal of the `FoundingCheck`, if this server would begin a new cluster. */
  get refusal(): string | undefined {
    return this.wouldFound && typeof this.#check === "object" ? this.#check.refusal : undefined
  }

  /**
   * Begins the cluster, or takes part in an existing one with exactly the listed voters. Returns
   * false if the answers so far don't allow that.
   */
  begin(): boolean {
    const choice = this.#choice
    if (choice === undefined) return true
    if (choice.verdict !== "Begins" || (this.wouldFound && !this.mayFound)) return false
    this.endSearch()
    this.#options.onBeginning(choice.list)
    return true
  }

  /**
   * Ends the search, because the node knows the members of its cluster. Returns true if this server
   * was still new.
   */
  endSearch(): boolean {
    const wasNew = this.#choice !== undefined
    this.#choice = undefined
    Deferred.doneUnsafe(this.#searchEnded, Exit.void)
    return wasNew
  }

  /**
   * Returns whether messages to and from `peer` are allowed, or `undefined` if this server is not
   * new.
   */
  mayTalkTo(peer: NodeId): boolean | undefined {
    return this.#choice?.isCountedBy(peer)
  }

  /** Returns true if this server still searches, and `peer` was new when it last answered. */
  hasAgreed(peer: NodeId): boolean {
    return this.#choice?.hasAgreed(peer) === true
  }

  get otherCluster(): Effect.Effect<OtherCluster> {
    return Deferred.await(this.#otherCluster)
  }
}

const isToBeAdded = (verdict: Verdict): boolean => verdict === "Waits" || verdict === "Joins"
