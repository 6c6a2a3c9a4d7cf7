/**
 * Checks rule M8 of `docs/PROOF.md` on every step. A *joiner*, a server that waits to be added, may
 * not vote or acknowledge entries until it installs a snapshot with everything that was committed
 * when the joiner started. The joiner sends the leader a `RequestReadIndex`, and the answer names
 * the index that this snapshot must reach.
 *
 * The checks follow these messages, so they report a violation of the rule long before the
 * violation would lose a write.
 */
import { isMember } from "../../domain/Configuration.ts"
import type { LogIndex, Term } from "../../domain/Entry.ts"
import { isJoinAsk } from "../../domain/Joining.ts"
import type { Message } from "../../domain/Message.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader, type NodeState } from "../../domain/NodeState.ts"
import { demand, type Figure3 } from "./Figure3.ts"
import { type Observed, sentBy } from "./Observed.ts"

/** The facts about a joiner since its start. */
interface Joiner {
  /**
   * The index of the last committed entry when the joiner started. If an earlier server had the
   * same id, the entry that removed it is at or before this index.
   */
  readonly presentIndex: LogIndex
  readonly asks: Set<number>
  /** For each term, the lowest index that a leader has given in answer to the joiner's requests. */
  readonly answers: Map<Term, LogIndex>
}

/** The facts that a leader has learned from the requests of joiners in its current term. */
interface Told {
  readonly term: Term
  /**
   * The leader's last index when a joiner's request first arrived, by joiner and request number.
   */
  readonly askedAt: Map<string, number>
}

const usesRight = (message: Message): boolean => {
  switch (message._tag) {
    case "RequestVote":
    case "RequestPreVote":
      return true
    case "RequestVoteResponse":
    case "RequestPreVoteResponse":
      return message.voteGranted
    case "AppendEntriesResponse":
      return message.result._tag === "Matched" || message.round > 0
    default:
      return false
  }
}

export class JoinRules {
  readonly #figure3: Pick<Figure3, "committed">
  readonly #joiners = new Map<NodeId, Joiner>()
  readonly #leaders = new Map<NodeId, Told>()

  constructor(figure3: Pick<Figure3, "committed">) {
    this.#figure3 = figure3
  }

  /**
   * Begins to track a server as a joiner if it starts with an empty log and is not a member. Call
   * it before the server has sent anything.
   */
  sawStart({ configuration, id, log }: NodeState): void {
    this.#joiners.delete(id)
    if (log.lastIndex > 0 || isMember(configuration.latest, id)) return
    this.#joiners.set(id, { presentIndex: this.#figure3.committed.length, asks: new Set(), answers: new Map() })
  }

  saw(observed: Observed): void {
    const { after, before, event } = observed
    // The event `Begins` brings a new server its first configuration. A server that is a member of
    // that configuration is founding the cluster, so it is no joiner.
    if (event._tag === "Begins" && isMember(after.configuration.latest, before.id)) this.#joiners.delete(before.id)
    const joiner = this.#joiners.get(before.id)
    if (joiner !== undefined) this.#joinerStepped(observed, joiner)
    else if (event._tag === "Received") this.#leaderHeard(observed, event.from, event.message)
  }

  #joinerStepped({ after, before, commands, event }: Observed, joiner: Joiner): void {
    const { id } = before
    const heard = event._tag === "Received" ? event.message : undefined
    if (heard?._tag === "RequestReadIndexResponse" && heard.readIndex !== undefined && joiner.asks.has(heard.ask)) {
      joiner.answers.set(heard.term, Math.min(heard.readIndex, joiner.answers.get(heard.term) ?? Infinity))
    }
    const installed = commands.find((command) => command._tag === "Persist")?.write.install?.snapshot.last.index
    if (installed !== undefined) return this.#installed(after, joiner, installed)
    const hasNoRights = "a new server neither votes, stands nor acknowledges before its first snapshot (M8)"
    demand(after.log.lastIndex === 0, hasNoRights, () => `${id} stores entries up to ${after.log.lastIndex}`)
    for (const { message, to } of sentBy(commands)) {
      demand(!usesRight(message), hasNoRights, () => `${id} sends ${to} ${JSON.stringify(message)}`)
      if (message._tag === "RequestReadIndex" && isJoinAsk(message.ask)) joiner.asks.add(message.ask)
    }
  }

  #installed({ id, term }: NodeState, { answers, presentIndex }: Joiner, index: LogIndex): void {
    this.#joiners.delete(id)
    demand(
      index >= presentIndex,
      "a new server's first snapshot has all that was committed at its start (M8)",
      () => `${id} installs the snapshot of ${index}, and started after ${presentIndex}`
    )
    demand(
      index >= (answers.get(term) ?? Infinity),
      "a new server's first snapshot reaches the index that the leader of its term has named (M8)",
      () => `${id} installs the snapshot of ${index} in term ${term}, and was told ${answers.get(term) ?? "nothing"}`
    )
  }

  #leaderHeard({ before, commands }: Observed, from: NodeId, message: Message): void {
    if (!isLeader(before) || message.term !== before.term) return
    if (message._tag !== "RequestReadIndex" || !isJoinAsk(message.ask)) return
    const { commitIndex, id, log, term } = before
    const known = this.#leaders.get(id)
    const told: Told = known?.term === term ? known : { term, askedAt: new Map() }
    this.#leaders.set(id, told)
    const request = `${from} ${message.ask}`
    const askedAt = told.askedAt.get(request) ?? log.lastIndex
    told.askedAt.set(request, askedAt)
    const answer = sentBy(commands).find(({ to }) => to === from)?.message
    if (answer?._tag !== "RequestReadIndexResponse" || answer.readIndex === undefined) return
    const { readIndex } = answer
    demand(
      askedAt < readIndex && readIndex <= commitIndex,
      "a leader tells a new server a committed entry that is newer than its request (M8)",
      () => `${id} tells ${from} index ${readIndex}, was asked at ${askedAt}, and has committed ${commitIndex}`
    )
  }
}
