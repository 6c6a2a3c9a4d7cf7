/** The means that all tasks of maintenance share, and the counts of what they have achieved. */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import * as Settings from "../../../src/domain/Settings.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import { Violation } from "../../../src/testing/rules/Violation.ts"
import type { Parts } from "../../../src/testing/simulation/Maintenance.ts"
import * as Run from "../../../src/testing/simulation/Run.ts"
import type { Plan } from "../../../src/testing/simulation/Swarm.ts"

/** A planned task often finds no server that fits, so these count only what really happened. */
export const noOutcomes = () => ({
  emptiedDisks: 0,
  returnsWithLists: 0,
  emptyReturns: 0,
  crashesInCatchUp: 0,
  moves: 0,
  swaps: 0,
  recordedMoves: 0,
  upgrades: 0,
  holds: 0,
  downgrades: 0,
  changesAmongVersions: 0,
  levelRises: 0,
  deaths: 0,
  sparesAdded: 0,
  replicasAdded: 0,
  replacedVoters: 0,
  removedLearners: 0,
  returnsAfterRemoval: 0,
  failingSpares: 0,
  pausedReplacements: 0
})

export type Outcomes = ReturnType<typeof noOutcomes>

const attemptsMax = 20

export class Toolbox {
  readonly parts: Parts
  readonly settings: Required<Settings.Settings>
  /** True once the faults have ended. */
  isOver = false
  readonly #plan: Plan

  constructor(parts: Parts, plan: Plan) {
    this.parts = parts
    this.settings = { ...Settings.defaults, ...plan.settings }
    this.#plan = plan
  }

  get committed(): Configuration.Configuration {
    return this.parts.cluster.figure3.committedConfiguration ?? Configuration.unknown
  }

  /** Asks the leader for a change, repeatedly during the faults. Returns true if it was made. */
  change(change: Configuration.Change, draws: Draws): Effect.Effect<boolean> {
    const { cluster, injector, operator, tell } = this.parts
    return Effect.gen({ self: this }, function*() {
      for (let attempt = 0; attempt < attemptsMax && !this.isOver; attempt++) {
        // With fewer voters, one that has lost its state may be needed as the leader.
        if (change._tag === "Remove" && (yield* injector.damagedVoters).length > 0) return false
        const leader = yield* cluster.leader
        const ended = leader && (yield* operator.ask(leader, { _tag: "Change", changes: [change] }))
        if (ended) tell(`${leader} is asked to ${change._tag} ${change.id}: ${ended._tag}`)
        if (ended && (ended._tag === "Done" || (ended._tag === "Refused" && !ended.isPassing))) {
          return ended._tag === "Done"
        }
        yield* Effect.sleep(draws.between(1, this.settings.electionTimeoutMsMax))
      }
      return false
    })
  }

  add(id: NodeId, becomes: "Voter" | "Learner", draws: Draws): Effect.Effect<boolean> {
    return this.change({ _tag: "Add", id, address: undefined, becomes }, draws)
  }

  /** Crashes a server, which starts again after `forMs` unless a fault keeps it down. */
  stop(node: NodeId, number: number, forMs: number, keepUnits = 0): Effect.Effect<void> {
    return this.parts.injector.inject({ number, fromMs: 0, toMs: forMs, fault: { _tag: "Crash", node, keepUnits } })
  }

  /** Waits until there is no problem, for `extraMs` longer than a recovery may take. */
  eventually(
    property: string,
    problem: Effect.Effect<string | undefined>,
    extraMs = 0
  ): Effect.Effect<void, Violation> {
    const { cluster, operator } = this.parts
    return Effect.gen({ self: this }, function*() {
      const statuses = yield* cluster.statuses
      const limitMs = extraMs + Run.recoveryMsMax(this.#plan, {
        entries: Math.max(0, ...statuses.map(({ lastLogIndex }) => lastLogIndex)),
        snapshotBytes: Math.max(0, ...statuses.map(({ snapshot }) => snapshot.sizeBytes))
      })
      for (let waitedMs = 0;; waitedMs += 10) {
        const found = yield* problem
        if (found === undefined) return
        if (waitedMs > limitMs) return yield* Effect.fail(new Violation(property, `${found} after ${waitedMs} ms`))
        yield* operator.tend(this.settings.leaderStickiness)
        yield* Effect.sleep(10)
      }
    })
  }
}
