/** Collects the status and the measurements of a node from its parts. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { diskStallMs } from "../../domain/DiskWaits.ts"
import { knownLeader } from "../../domain/NodeState.ts"
import { hostedBy } from "../machine/interface/HostedMachines.ts"
import type { Measures } from "../observation/Measures.ts"
import * as NodeLimits from "../status/NodeLimits.ts"
import { describeNode, type Status } from "../status/NodeStatus.ts"
import type { Outline } from "../status/Outline.ts"
import type { OwnMachine } from "../status/OwnMachine.ts"
import type { NodeParts } from "./NodeParts.ts"
import * as ReadRequests from "./requests/ReadRequests.ts"

export interface Reports {
  readonly measures: Effect.Effect<Measures>
  readonly status: Effect.Effect<Status>
  readonly outline: Effect.Effect<Outline>
}

const diskMarks = (own: string, peers: Status["peers"]): Pick<Status, "diskMarks"> => {
  const others = peers.flatMap(({ diskId }) => diskId ?? [])
  return others.length === 0 ? {} : { diskMarks: [own, ...others].map((id) => id.slice(-12)) }
}

const unfitStatesOf = (machine: NodeParts["machine"]): Status["unfitStates"] =>
  machine.nodeHooks?.hosted?.all.flatMap(({ machine: { nodeHooks }, name }) =>
    (nodeHooks?.unfitStates?.() ?? []).map((state) => Object.assign({ machine: name }, state))
  ) ?? machine.nodeHooks?.unfitStates?.()

const ownMachinesOf = ({ machine, options, state }: NodeParts): ReadonlyArray<OwnMachine> =>
  hostedBy(machine).all.flatMap(({ machine: { nodeHooks }, report }) => {
    const own = report(state())
    if (own === undefined) return []
    const keys = nodeHooks?.delivery?.keys.size ?? 0
    const consumers = nodeHooks?.delivery?.consumers.report(options.backlogBytesMax) ?? []
    const conversion = nodeHooks?.delivery?.convertsEvents() === true && { convertsEvents: true }
    const waitingConsumers = nodeHooks?.delivery?.consumers.listWaiting() ?? []
    const waiting = waitingConsumers.length > 0 && { waitingConsumers }
    return Object.assign(own, keys > 0 && { keys }, consumers.length > 0 && { consumers }, waiting, conversion)
  })

const statusOf = (node: NodeParts, peers: Status["peers"], timeMs: number): Status => {
  const { machine } = node
  const state = node.state()
  const nowMs = node.now()
  const status: Status = {
    ...describeNode(state, node.clusterId, nowMs),
    ...node.snapshots.status(),
    ...node.progress.report(state),
    ...node.requests.counts.reported,
    ...node.requests.counts.transferIn(state.term),
    leaderless: node.leaderless.gap(),
    stalled: node.applyMonitor.stall(nowMs, diskStallMs(state.settings) + node.upgrades.graceMs(nowMs)),
    peers,
    ...diskMarks(node.storage.identity.diskId, peers),
    timeMs,
    isStopped: node.isStopped(),
    machines: machine.machines?.statuses?.(),
    ownMachines: ownMachinesOf(node),
    unfitStates: unfitStatesOf(machine),
    limits: NodeLimits.of(state, node.options, node)
  }
  for (const part of node.partList) Object.assign(status, part.report?.(state, nowMs))
  // The core's state keeps its last role after a stop, so a stopped server would otherwise still
  // report that it leads.
  return status.isStopped ? { ...status, role: "Follower", leaderId: undefined, followers: [] } : status
}

const summarize = (node: NodeParts, peers: Status["peers"], timeMs: number): Outline => {
  const state = node.state()
  return {
    id: state.id,
    role: state.role._tag,
    term: state.term,
    leaderId: knownLeader(state),
    ...node.requests.counts.transferIn(state.term),
    leaderless: node.leaderless.gap(),
    lastApplied: state.lastApplied,
    configuration: state.configuration.latest,
    configurationIndex: state.configuration.latestIndex,
    snapshot: state.snapshot,
    receiving: node.snapshots.status().receiving,
    peers,
    timeMs,
    isStopped: node.isStopped()
  }
}

export const make = (node: NodeParts): Reports => ({
  measures: Effect.sync(() => ({
    counts: node.requests.counts,
    waiting: {
      requests: node.requests.size + node.requests.held.count,
      bytes: node.requests.bytes + node.requests.held.bytes
    },
    sessions: node.applier.sessions().size,
    hashingSeconds: node.comparisons.hashingSeconds,
    subscriptions: node.subscriptions.counts,
    leaderContactAgeMs: ReadRequests.contactAgeMs(node.state(), node.now()),
    writes: node.storage.writes,
    traffic: node.transport.traffic()
  })),
  status: Effect.zipWith(
    node.transport.contacts,
    Clock.currentTimeMillis,
    (peers, timeMs) => statusOf(node, peers, timeMs)
  ),
  outline: Effect.zipWith(
    node.transport.contacts,
    Clock.currentTimeMillis,
    (peers, timeMs) => summarize(node, peers, timeMs)
  )
})
