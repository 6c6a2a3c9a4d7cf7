/**
 * Detects that a server has restarted with a program whose command handlers were changed by
 * mistake, and so compute another state. The schemas don't show such a change, so every restart
 * begins a *trial* of the server's program. (This is unrelated to the trial conversion of a state
 * in `upgrades/`.)
 *
 * The server's state is compared with the others before it reports ready, and then more often than
 * usual for some minutes. If the state differs from that of a *senior* server, one that has run for
 * longer, the restarted server's program is the probable cause.
 */
import * as Log from "../../../domain/Log.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { knownLeader, type NodeState } from "../../../domain/NodeState.ts"
import { type StateComparison, storeName, type Suspicion } from "../../status/StateComparison.ts"
import * as Timer from "../../time/Timer.ts"
import { differsIn, findMixed, type Report, type Seniority } from "./ComparisonVerdict.ts"

/**
 * The server reports ready after this time even without a comparison, because a large state may be
 * slow to hash.
 */
const waitMsMax = 1500

/**
 * The server repeats its request for a comparison at this interval, because the request may get
 * lost, or arrive during a round that has begun without this server.
 */
const askAgainMs = 100

/** The length of a trial. A trial is extended for as long as the servers' schemas differ. */
const trialMs = 600_000

/**
 * A server is senior to another only if it has agreed with the cluster for this much longer.
 * Otherwise they count as started together, and neither is blamed.
 */
const togetherMs = 1000

const isSenior = (a: Seniority, b: Seniority): boolean =>
  a.agreedMs !== undefined && a.agreedMs > (b.agreedMs ?? -Infinity) + togetherMs

interface Parts {
  readonly now: () => number
  readonly state: () => NodeState
  /**
   * Returns true if a trial makes sense: the cluster has other members, and runs a machine with the
   * user's handlers whose state can be compared.
   */
  readonly hasHandlers: () => boolean
  readonly isCatchingUp: (state: NodeState) => boolean
  readonly ask: (leaderId: NodeId) => void
}

type Wait = { readonly _tag: "CatchingUp" | "Over" } | { readonly _tag: "Asking"; readonly untilMs: number }

export class Trial {
  readonly #parts: Parts
  #wait: Wait
  #endMs: number
  #isProlonged = false
  /**
   * When this process first had the same state as others. Is `undefined` before that, and after a
   * difference for which it may be to blame.
   */
  #agreedAtMs: number | undefined
  readonly timer: Timer.Timer

  constructor(parts: Parts) {
    const { log, settings } = parts.state()
    const isNew = Log.isBlank(log)
    const isTried = !isNew && settings.compareIntervalMs > 0
    this.#parts = parts
    this.#wait = { _tag: isTried ? "CatchingUp" : "Over" }
    this.#endMs = isTried ? parts.now() + trialMs : -Infinity
    this.#agreedAtMs = isNew ? parts.now() : undefined
    this.timer = Timer.make(parts.now, () => this.#onDue())
  }

  /** True while the server must not report ready: until its first comparison, or `waitMsMax`. */
  get isWaiting(): boolean {
    return this.#wait._tag !== "Over" && this.#parts.hasHandlers()
  }

  get seniority(): Seniority {
    const nowMs = this.#parts.now()
    return {
      isOnTrial: (this.#isProlonged || nowMs < this.#endMs) && this.#parts.hasHandlers(),
      ...(this.#agreedAtMs !== undefined && { agreedMs: Math.round(nowMs - this.#agreedAtMs) })
    }
  }

  /** Begins to ask the leader for a comparison once this server has caught up with the log. */
  observe(state: NodeState): void {
    if (this.#wait._tag !== "CatchingUp" || knownLeader(state) === undefined || this.#parts.isCatchingUp(state)) return
    const nowMs = this.#parts.now()
    this.#wait = this.#parts.hasHandlers() ? { _tag: "Asking", untilMs: nowMs + waitMsMax } : { _tag: "Over" }
    if (this.#wait._tag === "Asking") this.timer.arm(nowMs + 1)
  }

  #onDue(): void {
    const nowMs = this.#parts.now()
    if (this.#wait._tag !== "Asking" || nowMs >= this.#wait.untilMs) return void (this.#wait = { _tag: "Over" })
    this.timer.arm(nowMs + askAgainMs)
    const leaderId = knownLeader(this.#parts.state())
    if (leaderId !== undefined) this.#parts.ask(leaderId)
  }

  /**
   * Call it when a round has ended. If states differ, it returns whose program is the probable
   * cause.
   */
  onJudged(
    own: Report,
    reports: ReadonlyArray<Report>,
    { disputed, diverged }: StateComparison
  ): Suspicion | undefined {
    const others = reports.filter(({ hashes, id }) => id !== own.id && hashes.length > 0)
    const machines = [...diverged, ...disputed].map(({ machine }) => machine).filter((name) => name !== storeName)
    const opponents = others.filter((other) =>
      other.diverged.length === 0 && machines.some((machine) => differsIn(machine, own, other))
    )
    const { seniority } = this
    const isOpposedByNewcomers = opponents.length > 0 &&
      opponents.every((other) => isSenior(seniority, other.seniority))
    // If no majority says who is right, a server blames itself only if a server that differs from
    // it is senior. After a restart of all servers none is senior, so they stay ready instead of
    // all failing their trials.
    const hasFailed = seniority.isOnTrial && !isOpposedByNewcomers
      && opponents.some((other) => diverged.length > 0 || isSenior(other.seniority, seniority))
    this.#isProlonged = seniority.isOnTrial && (hasFailed || findMixed(reports).length > 0)
    if (others.length > 0 && this.#wait._tag === "Asking") this.#wait = { _tag: "Over" }
    if (machines.length === 0 && others.length > 0) this.#agreedAtMs ??= this.#parts.now()
    else if (opponents.length > 0 && !isOpposedByNewcomers) this.#agreedAtMs = undefined
    if (hasFailed) return "OwnProgram"
    return isOpposedByNewcomers ? "OtherPrograms" : undefined
  }
}
