/**
 * Notices when a leader has a reason to hand over its leadership, such as a full disk.
 * `HandOverStep.ts` decides whether to do so, and this module then begins the transfer.
 */
import * as Effect from "effect/Effect"
import * as DiskWaits from "../../../domain/DiskWaits.ts"
import { type Event, noRequest } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { hasDiverged, isLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeMachine } from "../../adapters/NodeMachine.ts"
import type { LogProgress } from "../../status/LogProgress.ts"
import type { ApplyMonitor } from "../stalls/ApplyMonitor.ts"
import type { DiskMonitor } from "../stalls/DiskMonitor.ts"
import * as HandOverStep from "./HandOverStep.ts"
import type { Topics } from "./PeerNotes.ts"
import { type Parts as PriorityParts, Priorities, topic } from "./Priorities.ts"

/**
 * A leader whose memory is full waits this long before it hands over. Heaps of equal size fill up
 * together, so its followers may be about to report that they are full too.
 */
const memoryPatienceMs = 2000

const logLines = {
  SlowDisk: Effect.logWarning(
    "the disk keeps commits waiting, so this leader hands over to a faster server: check the disk"
  ),
  FullMemory: Effect.logWarning(
    "memory is nearly full, so this leader hands over to a server with room: give this one more memory"
  ),
  Priority: Effect.logInfo("hands over to a server with a higher leader priority")
}

interface Parts extends PriorityParts {
  readonly machine: NodeMachine
  readonly verdict: { readonly isCompared: boolean }
  readonly progress: LogProgress
  readonly applyMonitor: ApplyMonitor
  readonly diskMonitor: DiskMonitor
  readonly isDiskFull: () => boolean
  /** Returns false if this server, or a peer, is known to have no room in its memory. */
  readonly hasMemory: (id: NodeId) => boolean
  readonly offer: (event: Event) => void
  /**
   * Tells the state machine that a transfer is coming, waits until the machine is ready for it, and
   * then transfers the leadership.
   */
  readonly transfer: (to: NodeId | undefined, handOvers: HandOvers) => Effect.Effect<void>
}

export class HandOvers {
  readonly topics: Topics = { [topic.name]: (from, note) => this.priorities.receive(from, note) }
  readonly priorities: Priorities
  readonly #parts: Parts
  #history: HandOverStep.History = {}
  #hadMemoryMs: number

  constructor(parts: Parts) {
    this.#parts = parts
    this.#hadMemoryMs = parts.now()
    this.priorities = new Priorities(parts, () => this.#isHealthy())
  }

  /** Begins a handover if the leader has a reason for one. Call it after each turn of the node. */
  observe(state: NodeState, nowMs: number): void {
    const { diskMonitor, hasMemory, isDiskFull, offer, verdict } = this.#parts
    this.priorities.observe(state, nowMs, diskMonitor.writingMs(nowMs))
    if (this.#history.FullDisk !== undefined && !isDiskFull()) this.#history = HandOverStep.withRoom(this.#history)
    if (!isLeader(state) || hasMemory(state.id)) this.#hadMemoryMs = nowMs
    if (!isLeader(state)) return
    if (hasDiverged(state)) {
      const decision = this.decide({ _tag: "Diverged", isCompared: verdict.isCompared })
      if (decision !== undefined) offer({ _tag: "TransferLeadership", requestId: noRequest, to: decision.to })
      return
    }
    if (nowMs - this.#hadMemoryMs >= memoryPatienceMs && this.#begin("FullMemory")) return
    if (DiskWaits.delaysCommits(state) && this.#begin("SlowDisk")) return
    if (this.priorities.areInForce) this.#begin("Priority")
  }

  /** Returns the transfer that the caller must begin now, if there is one. */
  decide(reason: HandOverStep.Reason): HandOverStep.Decision | undefined {
    const state = this.#parts.state()
    const decision = isLeader(state) ? HandOverStep.step(this.#history, reason, this.#facts(state)) : undefined
    if (decision === undefined) return undefined
    this.#history = decision.history
    this.priorities.dropRequest()
    return decision
  }

  /**
   * Returns the ready follower with the highest `leaderPriority`, if there is one. It is the
   * successor when a request for a transfer names no server.
   */
  preferred(): NodeId | undefined {
    const state = this.#parts.state()
    return isLeader(state) ? HandOverStep.preferred(this.#facts(state)) : undefined
  }

  #facts(state: LeaderState): HandOverStep.Facts {
    const { hasMemory, now } = this.#parts
    return { state, nowMs: now(), applicants: this.priorities.applicants, hasMemory }
  }

  #begin(_tag: keyof typeof logLines): boolean {
    const { run, state, transfer } = this.#parts
    const decision = this.decide({ _tag })
    if (decision === undefined) return false
    const logged = Effect.annotateLogs(logLines[_tag], { node: state().id })
    run(Effect.andThen(logged, Effect.suspend(() => transfer(decision.to, this))))
    return true
  }

  /**
   * Returns true if this follower is fit to lead: as the leader, it would have no reason to hand
   * over again.
   */
  #isHealthy(): boolean {
    const { diskMonitor, hasMemory, isDiskFull, machine, now, progress, applyMonitor } = this.#parts
    const state = this.#parts.state()
    const nowMs = now()
    if (HandOverStep.isResting(this.#history, nowMs) || hasDiverged(state) || !hasMemory(state.id)) return false
    if (isDiskFull() || diskMonitor.hungMs(state, nowMs) !== undefined) return false
    if (applyMonitor.stall(nowMs, DiskWaits.diskStallMs(state.settings)) !== undefined) return false
    if (progress.report(state).catchingUp !== undefined) return false
    const machines = machine.machines?.statuses?.() ?? []
    return machines.every(({ unavailable, writeProblem }) => unavailable === undefined && writeProblem === undefined)
  }
}
