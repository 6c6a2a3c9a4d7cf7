/**
 * Checks rules R2 and R3 of `docs/PROOF.md`. A read is served only after a majority has answered a
 * message that the leader sent in its current term, after the read arrived. A lease read may use
 * earlier answers, if they are so recent that no server of that majority can have helped to elect
 * another leader.
 *
 * Messages are recognized by object identity, which a network in memory preserves. So the checks
 * need not trust the numbers with which the servers themselves match answers to requests.
 */
import type { RequestId } from "../../domain/Event.ts"
import { isJoinAsk } from "../../domain/Joining.ts"
import type {
  AppendEntries,
  AppendEntriesResponse,
  Message,
  RequestReadIndex,
  RequestReadIndexResponse
} from "../../domain/Message.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader, knownLeader, type NodeState } from "../../domain/NodeState.ts"
import { demand } from "./Figure3.ts"
import { decide, reached, voterGroups, votersText } from "./Majorities.ts"
import type { Observed } from "./Observed.ts"

/**
 * A point in the life of a cluster: the number of a step, and the time on the clock of the node
 * that took it.
 */
interface Point {
  readonly step: number
  readonly ms: number
}

interface Asked {
  readonly by: NodeId
  readonly term: number
  readonly at: Point
}

export class ReadRules {
  #steps = 0
  readonly #sent = new WeakMap<AppendEntries, Asked>()
  readonly #answered = new WeakMap<AppendEntriesResponse, Asked>()
  /** The step in which each read arrived, by server. */
  readonly #came = new Map<NodeId, Map<RequestId, number>>()
  /**
   * The point at which a leader sent the latest message that a server has answered, keyed by
   * leader, term and server.
   */
  readonly #latest = new Map<string, Point>()
  /**
   * A *question* is a follower's `RequestReadIndex`. `#questions` maps each question to the step in
   * which the follower sent it. `#pending` has that step (`sent`) and the step in which the leader
   * received the question (`came`). Its key is the leader, the follower and the question's number.
   */
  readonly #questions = new WeakMap<RequestReadIndex, number>()
  readonly #pending = new Map<string, { readonly came: number; readonly sent: number; readonly term: number }>()
  /** For each answer to a question, the step in which the follower sent that question. */
  readonly #replies = new WeakMap<RequestReadIndexResponse, number>()

  /**
   * `#leases` has the time at which a leader's lease ends. `#handedOver` lists the leaders that
   * have told another server to start an election. The key of both is the leader's id and term.
   */
  readonly #leases = new Map<string, number>()
  readonly #handedOver = new Set<string>()

  started(id: NodeId): void {
    this.#came.set(id, new Map())
  }

  saw(observed: Observed): void {
    const { before: { id }, event } = observed
    const at: Point = { step: ++this.#steps, ms: observed.nowMs }
    if (event._tag === "Read") { for (const request of event.requestIds) this.#came.get(id)?.set(request, at.step) }
    const { before } = observed
    // A leader that is the only voter is a majority by itself, so every step renews its lease. That
    // lease stays valid after other voters join.
    if (isLeader(before) && decide(before.configuration.latest, (voter) => voter === id)) this.#earn(before, at)
    const received = event._tag === "Received" ? event.message : undefined
    if (event._tag === "Received") this.#received(observed, event.from, event.message, at)
    for (const command of observed.commands) {
      if (command._tag === "ServeRead") {
        for (const requestId of command.requestIds) this.#served(observed, at, requestId)
        continue
      }
      const sends = command._tag === "Send" ? [command] : command._tag === "Persist" ? command.then : []
      for (const { message, to } of sends) this.#sends(observed, to, message, received, at)
    }
  }

  #received(observed: Observed, from: NodeId, message: Message, at: Point): void {
    if (message._tag === "AppendEntriesResponse") this.#heard(observed, at, from, message)
    if (message._tag === "RequestReadIndexResponse") this.#answers(observed, from, message)
    if (message._tag === "RequestReadIndex") {
      const sent = this.#questions.get(message) ?? Infinity
      const key = `${observed.before.id} ${from} ${message.ask}`
      // The network may deliver a `RequestReadIndex` twice. Keep the step of its first arrival,
      // because the leader's answer is checked against that one.
      if (!this.#pending.has(key)) this.#pending.set(key, { came: at.step, sent, term: message.term })
    }
  }

  /**
   * Checks that a follower serves its waiting reads when its leader sends their read index. That
   * holds even if the leader is leaving the cluster. There is one exception: a new cluster's log
   * jumps to a starting index (`domain/Bootstrap.ts`), and a follower that has made this jump
   * ignores read indices from before it.
   */
  #answers({ before, commands }: Observed, from: NodeId, { ask, readIndex, term }: RequestReadIndexResponse): void {
    const { askedReads: { asked, ask: latest }, log, numbering: { clockTermMin, indicesPerTerm } } = before
    const start = clockTermMin * indicesPerTerm
    if (log.prev.index >= start && readIndex !== undefined && readIndex < start) return
    const isDue = from === knownLeader(before) && term === before.term && readIndex !== undefined && ask <= latest
      && asked.some((question) => question.ask <= ask)
    demand(
      !isDue || commands.some((command) => command._tag === "ServeRead"),
      "the leader's answer serves the reads that wait for it",
      () => `${before.id} ignores the answer of ${from}`
    )
  }

  #sends(
    { after: by, before }: Observed,
    to: NodeId,
    message: Message,
    received: Message | undefined,
    at: Point
  ): void {
    switch (message._tag) {
      case "TimeoutNow":
        this.#handedOver.add(`${before.id} ${message.term}`)
        return
      case "AppendEntries":
        this.#sent.set(message, { by: by.id, term: by.term, at })
        return
      case "AppendEntriesResponse": {
        const asked = received?._tag === "AppendEntries" ? this.#sent.get(received) : undefined
        if (asked !== undefined) this.#answered.set(message, asked)
        return
      }
      case "RequestReadIndex":
        this.#questions.set(message, at.step)
        return
      case "RequestReadIndexResponse": {
        // An answer to a server that waits to be added serves no read. `JoinRules.ts` checks it.
        if (message.readIndex === undefined || isJoinAsk(message.ask)) return
        const pending = this.#pending.get(`${by.id} ${to} ${message.ask}`)
        // The follower sent its `RequestReadIndex` after its reads arrived. If the follower was in
        // the leader's term at that time, the request itself counts as this follower's confirmation
        // of the leadership.
        const asker = pending?.term === before.term ? to : undefined
        this.#confirmed(before, pending?.came ?? Infinity, `question ${message.ask} of ${to}`, asker)
        if (pending !== undefined) this.#replies.set(message, pending.sent)
        return
      }
      default:
    }
  }

  #heard({ before }: Observed, at: Point, from: NodeId, message: AppendEntriesResponse): void {
    const { id } = before
    const asked = this.#answered.get(message)
    if (asked === undefined || asked.by !== id || message.result._tag === "Stale" || message.term !== asked.term) return
    const key = `${id} ${asked.term} ${from}`
    const known = this.#latest.get(key)
    if (known === undefined || known.step < asked.at.step) this.#latest.set(key, asked.at)
    if (before.term === asked.term) this.#earn(before, at)
  }

  /**
   * Returns the time at which the leader sent the latest message that `voter` has answered. For the
   * leader itself, that is the present time.
   */
  #askedMs({ id, term }: NodeState, at: Point, voter: NodeId): number {
    return voter === id ? at.ms : this.#latest.get(`${id} ${term} ${voter}`)?.ms ?? -Infinity
  }

  /**
   * Extends a leader's lease and returns its end. The lease begins at the time when the leader sent
   * the latest message that a majority of the current configuration has answered. A later change of
   * the configuration doesn't shorten the lease.
   */
  #earn(leader: NodeState, at: Point): number {
    const key = `${leader.id} ${leader.term}`
    const askedMs = reached(leader.configuration.latest, (voter) => this.#askedMs(leader, at, voter))
    const untilMs = Math.max(this.#leases.get(key) ?? -Infinity, askedMs + leaseMs(leader))
    this.#leases.set(key, untilMs)
    return untilMs
  }

  #served({ before, event }: Observed, at: Point, request: RequestId): void {
    const came = this.#came.get(before.id)?.get(request) ?? Infinity
    if (event._tag === "Received" && event.message._tag === "RequestReadIndexResponse") {
      const asked = this.#replies.get(event.message) ?? -Infinity
      const property = "a read is confirmed by an answer to a question sent after it came (R2)"
      demand(came <= asked, property, () => `${before.id} serves read ${request}`)
    } else if (event._tag === "Read" && event.by === "Lease") this.#leased(before, at, request)
    else this.#confirmed(before, came, `read ${request}`)
  }

  /**
   * Checks that a majority has answered messages that the leader sent in step `came` or later. The
   * caller passes the state before the step, because a configuration that the step appends takes
   * effect only after the read.
   */
  #confirmed({ configuration: { latest }, id, term }: NodeState, came: number, what: string, asker?: NodeId): void {
    const hasConfirmed = (voter: NodeId): boolean =>
      voter === id || voter === asker || (this.#latest.get(`${id} ${term} ${voter}`)?.step ?? 0) >= came
    demand(
      decide(latest, hasConfirmed),
      "a read is confirmed by a majority that was asked after it came (R2)",
      () => {
        const confirmed = voterGroups(latest).flat().filter(hasConfirmed).join(", ")
        return `${id} confirms ${what} in term ${term} by ${confirmed} only, of ${votersText(latest)}`
      }
    )
  }

  #leased(leader: NodeState, at: Point, request: RequestId): void {
    const { configuration: { latest }, id, settings, term } = leader
    if (decide(latest, (voter) => voter === id)) return
    const isBound = (voter: NodeId): boolean => at.ms - this.#askedMs(leader, at, voter) < leaseMs(leader)
    const detail = () => {
      const bound = voterGroups(latest).flat().filter(isBound).join(", ")
      return `${id} serves read ${request} in term ${term} while only ${bound} of ${votersText(latest)} are bound`
    }
    const property = "a lease counts from when an acknowledged round was sent (R3)"
    demand(settings.leaseReads && at.ms < this.#earn(leader, at), property, detail)
    demand(!decide(latest, (voter) => !isBound(voter)), property, detail)
    demand(
      !this.#handedOver.has(`${id} ${term}`),
      "no lease counts once a successor was told to stand (M7, R3)",
      () => `${id} serves read ${request} in term ${term}`
    )
  }
}

const leaseMs = ({ settings }: NodeState): number =>
  settings.electionTimeoutMsMin * (1 - settings.clockDriftPercentMax / 100)
