/** Collects the status and the measurements of a node from its parts. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { NodeState } from "../../domain/NodeState.ts"
import * as Settings from "../../domain/Settings.ts"
import type { Measures } from "../observation/Measures.ts"
import * as NodeLimits from "../status/NodeLimits.ts"
import { describeNode, type Status } from "../status/NodeStatus.ts"
import { type OwnMachine, ownMachine } from "../status/OwnMachine.ts"
import type { NodeParts } from "./NodeParts.ts"
import * as ReadRequests from "./requests/ReadRequests.ts"

export interface Reports {
  readonly measures: Effect.Effect<Measures>
  readonly status: Effect.Effect<Status>
}

const diskMarks = (own: string, peers: Status["peers"]): Pick<Status, "diskMarks"> => {
  const others = peers.flatMap(({ diskId }) => diskId ?? [])
  return others.length === 0 ? {} : { diskMarks: [own, ...others].map((id) => id.slice(-12)) }
}

const withoutMemory = ({ configuration }: NodeState, memory: NodeParts["memory"]): Pick<Status, "withoutMemory"> => {
  const full = configuration.latest.voters.filter((id) => memory?.rooms.hasRoom(id) === false)
  return full.length === 0 ? {} : { withoutMemory: full }
}

const ownMachines = (state: NodeState, { nodeHooks = {} }: NodeParts["machine"]): ReadonlyArray<OwnMachine> => {
  if (nodeHooks.hasFixedRules === true) return []
  return nodeHooks.ownMachines?.()
    ?? [ownMachine(nodeHooks.versions?.running(), state.snapshot.sizeBytes, state.lastApplied)]
}

export const make = ({
  applier,
  applyMonitor,
  comparisons,
  diskMonitor,
  isStopped,
  leaderless,
  levels,
  machine,
  memory,
  now,
  options,
  partList,
  progress,
  requests,
  snapshots: { compactor, disk, receiver, sender },
  state,
  storage: { hasRoom, identity: { clusterId, diskId }, writes },
  subscriptions,
  transport
}: NodeParts): Reports => ({
  measures: Effect.sync(() => ({
    counts: requests.counts,
    waiting: { requests: requests.size, bytes: requests.bytes },
    sessions: applier.sessions().size,
    hashingSeconds: comparisons.hashingSeconds,
    subscriptions: subscriptions.counts,
    leaderContactAgeMs: ReadRequests.contactAgeMs(state(), now()),
    writes,
    traffic: transport.traffic()
  })),
  status: Effect.zipWith(transport.contacts, Clock.currentTimeMillis, (peers, timeMs): Status => {
    const status = {
      ...describeNode(state(), clusterId, now()),
      leaderless: leaderless.gap(),
      ...progress.report(state()),
      disk: hasRoom() && !disk.isFull ? "ok" as const : "full" as const,
      ...(hasRoom() && disk.isFull && { hasDiskReserve: true as const }),
      ...disk.sharing(),
      diskHungMs: diskMonitor.hungMs(state(), now()),
      stalled: applyMonitor.stall(now(), Settings.diskStallMs(state().settings)),
      ...requests.counts.reported,
      sending: sender.sending(),
      receiving: receiver.receiving(),
      peers,
      supportedLevels: levels.announced,
      ...levels.reportTitan(state()),
      ...levels.hold.report(state()),
      timeMs,
      isStopped: isStopped(),
      timeline: machine.timelines?.idIn(clusterId),
      ...diskMarks(diskId, peers),
      machines: machine.machines?.statuses?.(),
      ...partList.reduce<Partial<Status>>((all, part) => Object.assign(all, part.report?.(state())), {}),
      ownMachines: ownMachines(state(), machine),
      unfitStates: machine.nodeHooks?.unfitStates?.(),
      ...(compactor.isLogStuck() && { isLogStuck: true as const }),
      comparison: comparisons.status,
      ...withoutMemory(state(), memory),
      limits: NodeLimits.of(state(), options, { requests, applier, subscriptions, machine, memory })
    }
    // A stopped server leads nobody, whatever its last role was.
    return isStopped() ? { ...status, role: "Follower", leaderId: undefined, followers: [] } : status
  })
})
