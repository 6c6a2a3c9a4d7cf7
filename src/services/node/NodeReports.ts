/** Collects the status and the measurements of a node from its parts. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { NodeState } from "../../domain/NodeState.ts"
import * as Settings from "../../domain/Settings.ts"
import type { NodeMachine } from "../adapters/NodeMachine.ts"
import type { NodeTransport } from "../adapters/NodeTransport.ts"
import type { Measures } from "../observation/Measures.ts"
import type { LeaderlessClock } from "../status/LeaderlessClock.ts"
import type { LogProgress } from "../status/LogProgress.ts"
import * as NodeLimits from "../status/NodeLimits.ts"
import { describeNode, type Status } from "../status/NodeStatus.ts"
import type { Storage } from "../Storage.ts"
import type { Applier } from "./apply/Applier.ts"
import type { FeatureLevels } from "./cluster/FeatureLevels.ts"
import type { Comparisons } from "./comparisons/Comparisons.ts"
import type { MemoryKeeper } from "./memory/MemoryKeeper.ts"
import type * as NodeOptions from "./NodeOptions.ts"
import type { Subscriptions } from "./reads/Subscriptions.ts"
import * as ReadRequests from "./requests/ReadRequests.ts"
import type { SnapshotWork } from "./snapshots/SnapshotWork.ts"
import type { ApplyMonitor } from "./stalls/ApplyMonitor.ts"
import type { DiskMonitor } from "./stalls/DiskMonitor.ts"
import type { Upgrades } from "./upgrades/Upgrades.ts"
import type { PendingRequests } from "./waiting/PendingRequests.ts"

interface Parts {
  readonly options: NodeOptions.Checked
  readonly storage: Storage["Service"]
  readonly transport: NodeTransport
  readonly machine: NodeMachine
  readonly memory: MemoryKeeper | undefined
  readonly applier: Applier
  readonly watch: ApplyMonitor
  readonly diskMonitor: DiskMonitor
  readonly comparisons: Comparisons
  readonly levels: FeatureLevels
  readonly requests: PendingRequests
  readonly snapshots: SnapshotWork
  readonly subscriptions: Subscriptions
  readonly switches: Upgrades
  readonly leaderless: LeaderlessClock
  readonly progress: LogProgress
  readonly state: () => NodeState
  readonly isStopped: () => boolean
  readonly now: () => number
}

export interface Reports {
  readonly measures: Effect.Effect<Measures>
  readonly status: Effect.Effect<Status>
}

const diskMarks = (own: string, peers: Status["peers"]): Pick<Status, "diskMarks"> => {
  const others = peers.flatMap(({ diskId }) => diskId ?? [])
  return others.length === 0 ? {} : { diskMarks: [own, ...others].map((id) => id.slice(-12)) }
}

const withoutMemory = ({ configuration }: NodeState, memory: Parts["memory"]): Pick<Status, "withoutMemory"> => {
  const full = configuration.latest.voters.filter((id) => memory?.rooms.hasRoom(id) === false)
  return full.length === 0 ? {} : { withoutMemory: full }
}

export const make = ({
  applier,
  comparisons,
  diskMonitor,
  isStopped,
  leaderless,
  levels,
  machine,
  memory,
  now,
  options,
  progress,
  requests,
  snapshots: { compactor, disk, receiver, sender },
  state,
  storage: { hasRoom, identity: { clusterId, diskId }, writes },
  subscriptions,
  switches,
  transport,
  watch
}: Parts): Reports => ({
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
      stalled: watch.stall(now(), Settings.diskStallMs(state().settings)),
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
      ...(machine.timelines === undefined && diskMarks(diskId, peers)),
      machines: machine.machines?.statuses?.(),
      machineVersions: switches.statuses(),
      unfitStates: machine.unfitStates?.(),
      ...(compactor.isLogStuck() && { isLogStuck: true as const }),
      comparison: comparisons.status,
      ...withoutMemory(state(), memory),
      limits: NodeLimits.of(state(), options, { requests, applier, subscriptions, machine, memory })
    }
    // A stopped server leads nobody, whatever its last role was.
    return isStopped() ? { ...status, role: "Follower", leaderId: undefined, followers: [] } : status
  })
})
