/** Lets servers die for good, and adds spares and read replicas, in a cluster with `keepVoters`. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import { decide } from "../../../src/testing/rules/Majorities.ts"
import type { Observed } from "../../../src/testing/rules/Observed.ts"
import type { Violation } from "../../../src/testing/rules/Violation.ts"
import type { Outcomes, Toolbox } from "./Toolbox.ts"

export class Deaths {
  readonly #outcomes: Outcomes
  /** Closing the scope of a dead server lets it start again. */
  readonly #dead = new Map<NodeId, Scope.Closeable>()

  constructor(outcomes: Outcomes) {
    this.#outcomes = outcomes
  }

  observe({ after, before, event }: Observed): void {
    const last = before.configuration.latest
    const next = after.configuration.latest
    if (event._tag !== "Ticked" || last === next || Configuration.isJoint(last)) return
    if (Configuration.isJoint(next)) this.#outcomes.replacedVoters++
    else if (last.learners.some((id) => !Configuration.isMember(next, id))) this.#outcomes.removedLearners++
  }

  /** Returns true if the servers that live, and have their state, are a majority without `id`. */
  #canDecide({ parts: { cluster, injector } }: Toolbox, id?: NodeId): Effect.Effect<boolean> {
    return Effect.zipWith(cluster.mayBeInForce, injector.damagedVoters, (possible, damaged) => {
      const isUseful = (voter: NodeId): boolean => voter !== id && !this.#dead.has(voter) && !damaged.includes(voter)
      return possible.every((configuration) => decide(configuration, isUseful))
    })
  }

  kill(tools: Toolbox, number: number, draws: Draws): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const { learners, voters } = tools.committed
      const node = draws.pick([...voters, ...voters, ...learners])
      if (!(yield* this.#canDecide(tools, node)) || this.#dead.has(node)) return
      const scope = Scope.makeUnsafe()
      this.#dead.set(node, scope)
      this.#outcomes.deaths++
      yield* Scope.provide(tools.parts.injector.injectScoped(number, { _tag: "Crash", node, keepUnits: 0 }), scope)
    })
  }

  add(tools: Toolbox, becomes: "Voter" | "Learner", draws: Draws): Effect.Effect<void> {
    const ids = tools.parts.cluster.ids.filter((id) =>
      !Configuration.isMember(tools.committed, id) && !this.#dead.has(id)
    )
    if (ids.length === 0) return Effect.void
    return Effect.map(tools.add(draws.pick(ids), becomes, draws), (isAdded) => {
      if (isAdded) this.#outcomes[becomes === "Voter" ? "sparesAdded" : "replicasAdded"]++
    })
  }

  #revive(tools: Toolbox, id: NodeId): Effect.Effect<void> {
    const scope = this.#dead.get(id)
    this.#dead.delete(id)
    if (!Configuration.isMember(tools.committed, id)) this.#outcomes.returnsAfterRemoval++
    return scope === undefined ? Effect.void : Scope.close(scope, Exit.void)
  }

  /** Starts a server that the leader has removed, with its old disk. */
  bringBack(tools: Toolbox): Effect.Effect<void> {
    const id = [...this.#dead.keys()].find((id) => !Configuration.isMember(tools.committed, id))
    return id === undefined ? Effect.void : this.#revive(tools, id)
  }

  #problem(tools: Toolbox): string | undefined {
    const { joining, learners, voters } = tools.committed
    const isDead = (id: NodeId): boolean => this.#dead.has(id)
    const spare = joining.find((id) => !isDead(id))
    if (learners.some(isDead)) return `the dead learner ${learners.find(isDead)} stays`
    return spare !== undefined && voters.some(isDead)
      ? `the dead voter ${voters.find(isDead)} stays beside the spare ${spare}`
      : undefined
  }

  /** Checks that the leader gets rid of the dead servers. Then all of them return. */
  finish(tools: Toolbox): Effect.Effect<void, Violation> {
    return Effect.gen({ self: this }, function*() {
      // An operator's change or a damaged snapshot may have cost the majority since a death.
      const problem = Effect.map(this.#canDecide(tools), (canDecide) => canDecide ? this.#problem(tools) : undefined)
      yield* tools.eventually("a leader replaces dead members", problem, 2 * tools.settings.replaceAfterMs)
      for (const id of this.#dead.keys()) yield* this.#revive(tools, id)
    })
  }
}
