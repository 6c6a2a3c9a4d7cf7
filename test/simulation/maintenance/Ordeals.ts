/**
 * Lets a voter die after the faults have ended, together with one more fault that must not prevent
 * its replacement. In the midst of the other faults, no check could tell how long that may take.
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import { Violation } from "../../../src/testing/rules/Violation.ts"
import type { Fault } from "../../../src/testing/simulation/Faults.ts"
import type { Outcomes, Toolbox } from "./Toolbox.ts"

export type Ordeal = "FailingSpare" | "ShortPauses"

/** Returns the spares that are ready, once there are `wanted` of them and all members work. */
const readySpares = Effect.fnUntraced(function*(tools: Toolbox, wanted: number, draws: Draws) {
  const { cluster, injector } = tools.parts
  for (let attempt = 0; attempt < 30; attempt++) {
    yield* Effect.sleep(tools.settings.electionTimeoutMsMax)
    const leaderId = yield* cluster.leader
    const leader = (yield* cluster.statuses).find(({ id }) => id === leaderId)
    if (leader === undefined || !leader.isConfigurationCommitted) continue
    const { configuration } = leader
    const { ready = [], silent = [] } = leader.keptVoters ?? {}
    const isWhole = configuration.voters.length >= tools.settings.keepVoters && !Configuration.isJoint(configuration)
      && silent.length === 0 && (yield* injector.damagedVoters).length === 0
    if (isWhole && ready.length >= wanted) return ready
    if (configuration.joining.length >= wanted) continue
    const outsider = cluster.ids.find((id) => !Configuration.isMember(configuration, id))
    if (outsider === undefined) break
    yield* tools.add(outsider, "Voter", draws)
  }
  return []
})

const killVoter = (tools: Toolbox, number: number, draws: Draws) => {
  const node = draws.pick(tools.committed.voters)
  return Effect.as(tools.parts.injector.injectScoped(number, { _tag: "Crash", node, keepUnits: 0 }), node)
}

/** The disk of the first spare fills up or hangs while no entries show that. */
const failingSpare = Effect.fnUntraced(function*(tools: Toolbox, number: number, draws: Draws) {
  const [node] = yield* readySpares(tools, 2, draws)
  if (node === undefined) return false
  const fault = draws.pick<Fault>([{ _tag: "FullDisk", node }, { _tag: "SlowDisk", node, syncMs: Infinity }])
  yield* tools.parts.injector.injectScoped(number, fault)
  const dead = yield* killVoter(tools, number, draws)
  const problem = Effect.sync(() => {
    const useless = tools.committed.voters.find((id) => id === dead || id === node)
    return useless === undefined ? undefined : `${useless} is a voter beside a healthy spare`
  })
  yield* tools.eventually("a spare with a failed disk keeps no vote", problem, 3 * tools.settings.replaceAfterMs)
  return true
}, Effect.scoped)

const pausesMax = 15

/** Waits until a leader has committed all its entries, and returns it. */
const settledLeader = Effect.fnUntraced(function*(tools: Toolbox) {
  let leader: NodeId | undefined
  const problem = Effect.map(tools.parts.cluster.statuses, (statuses) => {
    leader = statuses.find((one) => one.role === "Leader" && one.commitIndex === one.lastLogIndex)?.id
    return leader === undefined ? "no server leads" : undefined
  })
  yield* tools.eventually("a majority elects a leader after a pause", problem)
  return leader ?? "leader"
})

/** Each leader pauses, and so loses its office, shortly before it would replace the dead voter. */
const shortPauses = Effect.fnUntraced(function*(tools: Toolbox, number: number, draws: Draws) {
  if ((yield* readySpares(tools, 1, draws)).length === 0) return false
  const { electionTimeoutMsMax, replaceAfterMs } = tools.settings
  const dead = yield* killVoter(tools, number, draws)
  for (let pauses = 0; pauses < pausesMax; pauses++) {
    const node = yield* settledLeader(tools)
    yield* Effect.sleep(replaceAfterMs - electionTimeoutMsMax)
    if (!tools.committed.voters.includes(dead)) return true
    const toMs = Math.ceil(1.5 * electionTimeoutMsMax)
    yield* tools.parts.injector.inject({ number, fromMs: 0, toMs, fault: { _tag: "Pause", node } })
    yield* Effect.sleep(tools.settings.heartbeatIntervalMs)
  }
  const detail = `the dead ${dead} is still a voter after ${pausesMax} pauses of leaders`
  return yield* Effect.fail(new Violation("short pauses don't prevent a replacement", detail))
}, Effect.scoped)

export class Ordeals {
  readonly #outcomes: Outcomes
  readonly #drawn = new Map<Ordeal, { readonly number: number; readonly draws: Draws }>()

  constructor(outcomes: Outcomes) {
    this.#outcomes = outcomes
  }

  /** Notes an ordeal for the end of the faults. Each kind happens at most once in a run. */
  plan(ordeal: Ordeal, number: number, draws: Draws): Effect.Effect<void> {
    return Effect.sync(() => void this.#drawn.set(ordeal, { number, draws }))
  }

  perform(tools: Toolbox): Effect.Effect<void, Violation> {
    return Effect.gen({ self: this }, function*() {
      for (const [ordeal, { draws, number }] of this.#drawn) {
        if (ordeal === "FailingSpare") this.#outcomes.failingSpares += Number(yield* failingSpare(tools, number, draws))
        else this.#outcomes.pausedReplacements += Number(yield* shortPauses(tools, number, draws))
      }
    })
  }
}
