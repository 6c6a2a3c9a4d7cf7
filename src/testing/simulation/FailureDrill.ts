/**
 * Checks, at the end of a run, that as many servers may fail as `titan status` says. First the
 * disks of a minority become slow or hang, and the cluster must go on committing. Then as many
 * healthy voters crash as the status allows, and the cluster must still commit.
 */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Settings from "../../domain/Settings.ts"
import { failuresTolerated } from "../../server/health/ClusterHealth.ts"
import * as Tolerance from "../../server/health/Tolerance.ts"
import { report } from "../../services/status/ServerStatus.ts"
import { Draws } from "../Draws.ts"
import { Violation } from "../rules/Violation.ts"
import * as Clients from "./Clients.ts"
import type { Drill } from "./DrillPlan.ts"
import type { Fault, Injector } from "./Faults.ts"
import { becomeWhole, patienceMs, type Running } from "./LivenessCheck.ts"

/**
 * How long the status may still count a voter with a hung disk as healthy, from the first entry
 * that the disk fails to store.
 */
const noticeMs = (electionMs: number): number => Math.max(2500, 3 * electionMs)

const electionMsOf = ({ plan }: Running): number =>
  plan.settings.electionTimeoutMsMax ?? Settings.defaults.electionTimeoutMsMax

const highest = ({ cluster }: Running, field: "commitIndex" | "lastLogIndex"): Effect.Effect<number> =>
  Effect.map(cluster.statuses, (statuses) => Math.max(...statuses.map((status) => status[field])))

/** Makes one write, and pauses. Returns true if it was answered. */
const write = Effect.fnUntraced(function*(running: Running, draws: Draws) {
  const { cluster, session } = running
  const electionMs = electionMsOf(running)
  const ask = Clients.askNode(cluster, yield* cluster.leader, 4 * electionMs)
  const outcome = yield* session.request({ number: 0, draws, isBurst: false, ask }, false)
  yield* Effect.sleep(draws.between(1, 2 * electionMs))
  return outcome._tag === "Done"
})

/**
 * Writes until a new entry is committed, and then returns true. It watches the commit index instead
 * of the answers, because a state machine may refuse every command. If time runs out, it fails with
 * `otherwise`, unless the writes are answered without any log entry. In that case it returns false.
 */
const mustCommit = Effect.fnUntraced(function*(running: Running, draws: Draws, otherwise: Violation) {
  const { plan, simulator } = running
  const before = yield* highest(running, "lastLogIndex")
  const untilMs = simulator.nowMs + noticeMs(electionMsOf(running)) + patienceMs(plan)
  for (;;) {
    const isAnswered = yield* write(running, draws)
    if ((yield* highest(running, "commitIndex")) > before) return true
    if (simulator.nowMs <= untilMs) continue
    if (isAnswered && (yield* highest(running, "lastLogIndex")) === before) return false
    return yield* Effect.fail(otherwise)
  }
})

/**
 * Writes until one leader has led for long enough to notice a hung disk. The wait starts again
 * after each election, because a new leader measures the disks from scratch.
 */
const writeUntilNoticed = Effect.fnUntraced(function*(running: Running, draws: Draws) {
  const { cluster, simulator } = running
  const { leaders } = cluster.figure3
  let sinceMs = simulator.nowMs
  while (simulator.nowMs < sinceMs + noticeMs(electionMsOf(running))) {
    const before = leaders.size
    yield* write(running, draws)
    if (leaders.size > before || (yield* cluster.leader) === undefined) sinceMs = simulator.nowMs
  }
})

/** Returns the number of voters that may fail, as `titan status` and the dashboard compute it. */
const promisedFailures = Effect.fnUntraced(function*({ cluster }: Running, voters: ReadonlyArray<NodeId>) {
  const leader = yield* cluster.leader
  const statuses = (yield* cluster.statuses).map((status) => report(status, () => undefined))
  return failuresTolerated({
    leader: statuses.find(({ id }) => id === leader),
    servers: statuses
      .filter(({ id }) => voters.includes(id))
      .map((status) => ({ id: status.id, url: undefined, member: "voter", answer: { status } }))
  })
})

/**
 * Draws a fault that makes a node's disk slow, or makes it hang. A slow disk stays fast enough to
 * store a vote within an election timeout, which Raft needs for progress (paper §5.6).
 */
const drawDisk = ({ plan }: Running, draws: Draws, node: NodeId): Fault => {
  const { electionTimeoutMsMin } = { ...Settings.defaults, ...plan.settings }
  const slowMs = plan.calm.syncDelayMs + draws.between(1, Math.ceil(electionTimeoutMsMin / 3))
  return { _tag: "SlowDisk", node, syncMs: draws.pick([slowMs, Infinity]) }
}

/**
 * Runs the drill on a cluster that has recovered. The faults that the drill injects have ended when
 * it returns.
 */
export const run = Effect.fnUntraced(function*(running: Running, injector: Injector, { number, seed }: Drill) {
  const draws = new Draws(seed)
  const { voters } = (yield* becomeWhole(running)).leader.configuration
  const mayFail = Tolerance.mayFail({ voters }, Tolerance.noFaults)
  if (mayFail === 0) return

  const impaired = draws.shuffled(voters).slice(0, draws.between(1, mayFail))
  const disks = `slow or hung disks on ${impaired.join(", ")}`
  for (const node of impaired) yield* injector.injectScoped(number, drawDisk(running, draws, node))
  const stopped = new Violation("a minority of disks stops no writes", `nothing is committed with ${disks}`)
  if (!(yield* mustCommit(running, draws, stopped))) return
  yield* writeUntilNoticed(running, draws)

  const promised = yield* promisedFailures(running, voters)
  const untrue = (fact: string) =>
    new Violation("as many servers may fail as the status says", `it says ${promised} with ${disks}, but ${fact}`)
  const healthy = voters.filter((id) => !impaired.includes(id))
  if (promised < mayFail - impaired.length) return yield* Effect.fail(untrue(`${healthy.join(", ")} are healthy`))
  const crashed = draws.shuffled(healthy).slice(0, promised)
  for (const node of crashed) yield* injector.injectScoped(number, { _tag: "Crash", node, keepUnits: 0 })
  const failed = promised === 0 ? stopped : untrue(`nothing is committed without ${crashed.join(", ")}`)
  yield* mustCommit(running, draws, failed)
}, Effect.scoped)
