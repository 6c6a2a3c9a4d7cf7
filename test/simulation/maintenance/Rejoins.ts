/** Removes a server, empties its disk, and adds it again under its id (rule M8). */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import type { Observed } from "../../../src/testing/rules/Observed.ts"
import type { Outcomes, Toolbox } from "./Toolbox.ts"

/** The points of a catch-up, in their order. */
const stages = ["empty", "asking", "told", "receiving", "installed"] as const
type Stage = typeof stages[number]

const stageAfter = ({ after, event }: Observed): Stage | undefined => {
  if (after.log.lastIndex > 0) return "installed"
  if (event._tag === "SnapshotPieceReceived") return "receiving"
  if (after.joinsAt !== undefined) return "told"
  return event._tag === "Received" && event.message._tag === "AppendEntries" ? "asking" : undefined
}

export class Rejoins {
  readonly #outcomes: Outcomes
  /** The furthest point that each emptied server has reached. */
  readonly #stages = new Map<NodeId, number>()

  constructor(outcomes: Outcomes) {
    this.#outcomes = outcomes
  }

  observe(observed: Observed): void {
    const { id } = observed.after
    const before = this.#stages.get(id)
    const stage = before === undefined ? undefined : stageAfter(observed)
    if (before === undefined || stage === undefined || stages.indexOf(stage) <= before) return
    this.#stages.set(id, stages.indexOf(stage))
    if (stage === "installed") this.#outcomes.emptyReturns++
  }

  rejoin(tools: Toolbox, number: number, draws: Draws): Effect.Effect<void> {
    const { cluster, injector, tell } = tools.parts
    return Effect.gen({ self: this }, function*() {
      const { learners, voters } = tools.committed
      const id = draws.pick([...voters, ...voters, ...learners])
      if (!(yield* tools.change({ _tag: "Remove", id }, draws))) return
      const others = tools.committed.voters.filter((voter) => voter !== id)
      const list = draws.happens(0.3) ? Configuration.ofVoters(others) : undefined
      // The test cluster refuses if another request has added the server again.
      if (!(yield* Effect.isSuccess(cluster.loseDisk(id, list)))) return yield* injector.calm
      tell(`${id} gets an empty disk${list === undefined ? "" : `, and the list ${others.join(" ")}`}`)
      this.#stages.set(id, 0)
      this.#outcomes.emptiedDisks++
      if (list !== undefined) this.#outcomes.returnsWithLists++
      yield* injector.calm
      yield* Effect.sleep(draws.pick([0, 0, draws.below(2 * tools.settings.electionTimeoutMsMax)]))
      const crashing = draws.happens(0.5) ? this.#crashInCatchUp(tools, id, number, draws.fork()) : Effect.void
      const adding = tools.add(id, draws.pick(["Voter", "Voter", "Learner"]), draws)
      yield* Effect.all([adding, crashing], { concurrency: 2 })
    })
  }

  #crashInCatchUp(tools: Toolbox, id: NodeId, number: number, draws: Draws): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const stage = draws.between(1, stages.length - 1)
      while ((this.#stages.get(id) ?? 0) < stage) {
        if (tools.isOver) return
        yield* Effect.sleep(2)
      }
      this.#outcomes.crashesInCatchUp++
      yield* tools.stop(id, number, draws.between(1, tools.settings.electionTimeoutMsMax), draws.pick([0, 1, 2, 1000]))
    })
  }
}
