/**
 * A simulated operator that changes the cluster's membership while clients write and faults happen.
 * It adds, removes, replaces, promotes and demotes servers, including the leader, makes several
 * changes at once, and transfers leadership. Its plan is data, so that a run can be repeated with
 * any part left out. The plan names no servers. When an action is due, the operator picks a server
 * to send it to, and then picks the affected servers from that server's configuration.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as RaftNode from "../../services/RaftNode.ts"
import { Draws } from "../Draws.ts"
import type { TestCluster } from "../TestCluster.ts"
import type { Injector } from "./Faults.ts"

export { configurationText } from "../picture/ConfigurationText.ts"

/**
 * The kinds of actions that an operator takes.
 *
 * @category models
 * @since 0.1.0
 */
export type ActKind =
  | "AddVoter"
  | "AddLearner"
  | "Remove"
  | "RemoveLeader"
  /** Replaces a voter with a new one, by joint consensus if there is a learner to promote. */
  | "Replace"
  | "Promote"
  | "Demote"
  /** Up to four changes at once. */
  | "Several"
  | "Transfer"
  | "TransferTo"

/** All kinds of actions that an operator takes. */
export const actKinds: ReadonlyArray<ActKind> = [
  "AddVoter",
  "AddLearner",
  "Remove",
  "RemoveLeader",
  "Replace",
  "Promote",
  "Demote",
  "Several",
  "Transfer",
  "TransferTo"
]

/**
 * A planned action of the operator: what to do, when, and which server to ask.
 *
 * @category models
 * @since 0.1.0
 */
export interface PlannedAct {
  /**
   * The number of the action among the faults and actions of its run. It identifies the action when
   * a run is repeated without some of them.
   */
  readonly number: number
  readonly atMs: number
  readonly kind: ActKind
  /**
   * The server to ask: the leader of the latest term, any server that believes it leads, or any
   * server.
   */
  readonly through: "leader" | "believer" | "anybody"
  /** A seed that decides which servers the action affects. */
  readonly luck: number
}

/**
 * Everything that an operator does in one run.
 *
 * @category models
 * @since 0.1.0
 */
export interface OperatorPlan {
  /** The number of servers beyond those that the cluster begins with. */
  readonly spares: number
  readonly acts: ReadonlyArray<PlannedAct>
  /** The fraction of removed servers that are stopped, from 0 to 1. The others run on. */
  readonly stopRatio: number
  /** The time that the operator waits for an answer, in milliseconds. */
  readonly patienceMs: number
  /** The longest pause before the operator repeats a refused request, in milliseconds. */
  readonly pauseMsMax: number
}

/** The number of times that an operator repeats a refused request. */
const attemptsMax = 20

/** Describes an action in a few words: what to do, and which server to ask. */
export const describe = ({ kind, through }: PlannedAct): string => `${kind} through ${through}`

const changeText = (change: Configuration.Change): string =>
  change._tag === "Add" ? `Add ${change.id} as ${change.becomes}` : `${change._tag} ${change.id}`

/**
 * A request of the operator: membership changes, or a leadership transfer. If `to` is `undefined`,
 * the leader chooses its successor.
 */
type Order =
  | { readonly _tag: "Change"; readonly changes: ReadonlyArray<Configuration.Change> }
  | { readonly _tag: "Transfer"; readonly to: NodeId | undefined }

const orderText = (order: Order): string =>
  order._tag === "Transfer" ? `Transfer to ${order.to ?? "the best"}` : order.changes.map(changeText).join(", ")

/** Returns true if there may be fewer voters afterwards. */
const mayShrink = (order: Order): boolean =>
  order._tag === "Change" && order.changes.some(({ _tag }) => _tag === "Remove" || _tag === "Demote")

/**
 * Draws the operator's requests for a given configuration. A draw gives `undefined` if no server
 * suits the action, such as a promotion when there is no learner.
 */
class Orders {
  readonly #ids: ReadonlyArray<NodeId>
  readonly #configuration: Configuration.Configuration
  readonly #leaderId: NodeId | undefined
  readonly #draws: Draws

  constructor(
    ids: ReadonlyArray<NodeId>,
    { configuration, leaderId }: Pick<RaftNode.Status, "configuration" | "leaderId">,
    draws: Draws
  ) {
    this.#ids = ids
    this.#configuration = configuration
    this.#leaderId = leaderId
    this.#draws = draws
  }

  #one(ids: ReadonlyArray<NodeId>): NodeId | undefined {
    return ids.length === 0 ? undefined : this.#draws.pick(ids)
  }

  readonly #strangers = () => this.#ids.filter((id) => !Configuration.isMember(this.#configuration, id))

  #add(becomes: "Voter" | "Learner"): Configuration.Change | undefined {
    const id = this.#one(this.#strangers())
    const address = this.#draws.happens(0.5) ? `memory://${id}` : undefined
    return id === undefined ? undefined : { _tag: "Add", id, address, becomes }
  }

  #of(_tag: "Remove" | "Promote" | "Demote", id: NodeId | undefined): Configuration.Change | undefined {
    return id === undefined ? undefined : { _tag, id }
  }

  #change(kind: ActKind): Configuration.Change | undefined {
    const { learners, voters } = this.#configuration
    switch (kind) {
      case "AddVoter":
        return this.#add("Voter")
      case "AddLearner":
        return this.#add("Learner")
      case "Remove":
        return this.#of("Remove", this.#one(Configuration.members(this.#configuration)))
      case "RemoveLeader":
        return this.#of("Remove", this.#leaderId)
      case "Promote":
        return this.#of("Promote", this.#one(learners))
      case "Demote":
        return this.#of("Demote", this.#one(voters))
      default:
        return undefined
    }
  }

  /**
   * Promotes a learner and removes a voter at once. If there is no learner, adds a server that is
   * to become a voter.
   */
  #replace(): ReadonlyArray<Configuration.Change> {
    const { learners, voters } = this.#configuration
    const promoted = this.#of("Promote", this.#one(learners)) ?? this.#add("Voter")
    const removed = this.#of("Remove", this.#one(voters))
    return [promoted, removed].flatMap((change) => change === undefined ? [] : [change])
  }

  #several(): ReadonlyArray<Configuration.Change> {
    const kinds: ReadonlyArray<ActKind> = ["AddVoter", "AddLearner", "Remove", "Remove", "Promote", "Promote", "Demote"]
    const drawn = Array.from({ length: this.#draws.between(2, 4) }, () => this.#change(this.#draws.pick(kinds)))
    // Each server appears once, because a later change to the same server would undo the earlier
    // one.
    return drawn.flatMap((change, i) =>
      change === undefined || drawn.slice(0, i).some((earlier) => earlier?.id === change.id) ? [] : [change]
    )
  }

  order(kind: ActKind): Order | undefined {
    if (kind === "Transfer") return { _tag: "Transfer", to: undefined }
    if (kind === "TransferTo") {
      const to = this.#one(Configuration.members(this.#configuration))
      return to === undefined ? undefined : { _tag: "Transfer", to }
    }
    const change = this.#change(kind)
    const changes = kind === "Replace"
      ? this.#replace()
      : kind === "Several"
      ? this.#several()
      : change === undefined
      ? []
      : [change]
    return changes.length === 0 ? undefined : { _tag: "Change", changes }
  }
}

/**
 * The result of an action. `isPassing` is true if the reason for the refusal may be gone in a
 * moment.
 */
type Ended =
  | { readonly _tag: "Done" }
  | { readonly _tag: "Unknown"; readonly message: string }
  | { readonly _tag: "Refused"; readonly message: string; readonly isPassing: boolean }

const done: Ended = { _tag: "Done" }

const failed = (error: RaftNode.ChangeError): Ended => {
  const { _tag, message, outcome } = error
  if (outcome === "unknown") return { _tag: "Unknown", message }
  const isPassing = _tag !== "ChangeRefused" || RaftNode.isPassing(error.reason)
  return { _tag: "Refused", message, isPassing }
}

/** Returns the leader of the highest term, if its configuration is not committed yet. */
const changingLeader = (statuses: ReadonlyArray<RaftNode.Status>): RaftNode.Status | undefined =>
  statuses.find(({ isConfigurationCommitted, role, term }) =>
    role === "Leader" && !isConfigurationCommitted && statuses.every((other) => other.term <= term)
  )

/** Changes a cluster as its plan says. */
export class Operator {
  readonly counts = { changed: 0, transferred: 0, refused: 0, uncertain: 0 }
  readonly #cluster: TestCluster
  readonly #injector: Injector
  readonly #plan: OperatorPlan
  readonly #tell: (line: string) => void
  readonly #upgrade: ((id: NodeId) => Effect.Effect<void>) | undefined
  #isOver = false

  /**
   * During a deployment, `upgrade` gives a server the new program. The operator calls it before it
   * adds that server to the cluster.
   */
  constructor(
    parts: {
      readonly cluster: TestCluster
      readonly injector: Injector
      readonly tell: (line: string) => void
      readonly upgrade?: ((id: NodeId) => Effect.Effect<void>) | undefined
    },
    plan: OperatorPlan
  ) {
    this.#cluster = parts.cluster
    this.#injector = parts.injector
    this.#tell = parts.tell
    this.#upgrade = parts.upgrade
    this.#plan = plan
  }

  /** Performs all actions of the plan. Ends when the last of them is answered. */
  readonly perform = Effect.suspend(() =>
    Effect.forEach(this.#plan.acts, (act) => this.#perform(act), { concurrency: "unbounded", discard: true })
  )

  /** Stops repeating refused requests. */
  end(): void {
    this.#isOver = true
  }

  /** Performs an action at its time. */
  readonly #perform = (act: PlannedAct): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      yield* Effect.sleep(act.atMs)
      const draws = new Draws(act.luck)
      const id = yield* this.#asked(act, draws)
      if (id === undefined || !this.#cluster.running().includes(id)) {
        return this.#tell(`act ${act.number}: no server to ask`)
      }
      const status = yield* this.#cluster.node(id).status
      const order = new Orders(this.#cluster.ids, status, draws).order(act.kind)
      if (order === undefined) return this.#tell(`act ${act.number}: ${act.kind}: no server fits`)
      if (yield* this.#isUnwise(order)) return this.#tell(`act ${act.number}: not now: a voter has lost its state`)
      const ended = yield* this.#insist(act, id, order, draws)
      if (ended._tag === "Done" && order._tag === "Change") yield* this.#stopRemoved(order.changes, draws)
    })

  /**
   * Makes a request. If it is refused for a temporary reason, usually retries it, choosing the
   * server anew each time.
   */
  #insist(act: PlannedAct, first: NodeId, order: Order, draws: Draws): Effect.Effect<Ended> {
    return Effect.gen({ self: this }, function*() {
      let id: NodeId | undefined = first
      for (let left = draws.happens(0.3) ? 0 : attemptsMax;; left--) {
        this.#tell(`act ${act.number}: ${id} is asked to ${orderText(order)}`)
        const ended: Ended = yield* this.ask(id, order)
        this.#tell(`act ${act.number}: ${ended._tag}${ended._tag === "Done" ? "" : `: ${ended.message}`}`)
        if (ended._tag !== "Refused" || !ended.isPassing || left === 0 || this.#isOver) return ended
        yield* Effect.sleep(draws.between(1, this.#plan.pauseMsMax))
        id = yield* this.#asked(act, draws)
        if (id === undefined || !this.#cluster.running().includes(id)) return ended
      }
    })
  }

  #asked({ through }: PlannedAct, draws: Draws): Effect.Effect<NodeId | undefined> {
    return Effect.gen({ self: this }, function*() {
      const running = this.#cluster.running()
      if (running.length === 0) return undefined
      if (through === "leader") return (yield* this.#cluster.leader) ?? draws.pick(running)
      if (through === "anybody") return draws.pick(running)
      const leading = (yield* this.#cluster.statuses).filter((status) => status.role === "Leader")
      return leading.length === 0 ? draws.pick(running) : draws.pick(leading).id
    })
  }

  /**
   * Returns true if the change may leave fewer voters while a voter has lost its state and waits
   * for a snapshot. That voter neither stands for election nor votes for a log shorter than its
   * own. So after the change, it could happen that no server can win an election.
   */
  #isUnwise(order: Order): Effect.Effect<boolean> {
    return mayShrink(order)
      ? Effect.map(this.#injector.damagedVoters, ({ length }) => length > 0)
      : Effect.succeed(false)
  }

  /** Sends a request to server `id`, and waits for the answer for up to the plan's `patienceMs`. */
  readonly ask = (id: NodeId, order: Order): Effect.Effect<Ended> =>
    Effect.gen({ self: this }, function*() {
      const added = order._tag === "Change" ? order.changes.filter(({ _tag }) => _tag === "Add") : []
      if (this.#upgrade !== undefined) yield* Effect.forEach(added.map(({ id }) => id), this.#upgrade)
      // The server may have crashed since it was chosen.
      if (!this.#cluster.running().includes(id)) {
        return { _tag: "Refused", message: `${id} is down`, isPassing: true } satisfies Ended
      }
      const node = this.#cluster.node(id)
      for (const change of added) yield* this.#injector.takeUp(change.id)
      if (mayShrink(order)) this.#injector.holdDamage()
      const asked: Effect.Effect<unknown, RaftNode.ChangeError> = order._tag === "Change"
        ? node.reconfigure(order.changes)
        : node.transferLeadership(order.to)
      const ended = yield* asked.pipe(
        Effect.match({
          onFailure: failed,
          onSuccess: () => done
        }),
        Effect.timeoutOrElse({
          duration: this.#plan.patienceMs,
          orElse: () => Effect.succeed<Ended>({ _tag: "Unknown", message: "no answer in time" })
        })
      )
      // Undo the `holdDamage` above, which keeps faults from damaging snapshots while voters are
      // being removed (see `#isUnwise`). Keep the hold if the outcome is unknown, because the
      // request may still be waiting at a paused server, and reduce the voters later.
      if (mayShrink(order) && ended._tag !== "Unknown") this.#injector.releaseDamage()
      const counted = ended._tag === "Refused" ? "refused" : ended._tag === "Unknown" ? "uncertain" : undefined
      this.counts[counted ?? (order._tag === "Change" ? "changed" : "transferred")]++
      return ended
    })

  /** Switches off some of the removed servers, unless another request has added them again. */
  #stopRemoved(changes: ReadonlyArray<Configuration.Change>, draws: Draws): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      for (const { _tag, id } of changes) {
        if (_tag !== "Remove" || !draws.happens(this.#plan.stopRatio)) continue
        const possible = yield* this.#cluster.mayBeInForce
        if (possible.some((configuration) => Configuration.isMember(configuration, id))) continue
        this.#tell(`${id} is switched off`)
        yield* this.#injector.layDown(id)
      }
    })
  }

  /**
   * Prepares the servers for the recovery after the faults. With leader stickiness (`isSticky`), it
   * starts all servers that the operator has switched off.
   *
   * Without stickiness, it starts only the servers that are or may be members. It stops the others,
   * as a real operator would have to, because their elections would disturb the members forever
   * (thesis §4.2.3). It also stops a server whose removal is not committed yet. A member may need a
   * snapshot before that removal can commit, and the leaving server's elections could interrupt
   * every transfer of the snapshot.
   */
  readonly tend = (isSticky: boolean): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      const possible = yield* this.#cluster.mayBeInForce
      const changing = isSticky ? undefined : changingLeader(yield* this.#cluster.statuses)
      for (const id of this.#cluster.ids) {
        const isLeaving = changing !== undefined && changing.id !== id &&
          !Configuration.isMember(changing.configuration, id)
        if (isSticky || (!isLeaving && possible.some((configuration) => Configuration.isMember(configuration, id)))) {
          yield* this.#injector.takeUp(id)
        } else yield* this.#injector.layDown(id)
      }
    })
}
