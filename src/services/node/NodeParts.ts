/**
 * Builds and lists the parts of a node. Each part is built from `NodeBase` and from the parts
 * before it. It reaches later parts only through the hooks of `NodePart`. To add a part, build it
 * here and add one line to `list`.
 */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import { ticked } from "../../domain/Event.ts"
import { hostedBy } from "../machine/interface/HostedMachines.ts"
import { LeaderlessClock } from "../status/LeaderlessClock.ts"
import { LogProgress } from "../status/LogProgress.ts"
import { ChecksumKeeper } from "./checksums/ChecksumKeeper.ts"
import * as AddressChanges from "./cluster/AddressChanges.ts"
import { FeatureLevels } from "./cluster/FeatureLevels.ts"
import { FollowerTroubles } from "./cluster/FollowerTroubles.ts"
import * as Founding from "./cluster/Founding.ts"
import { HandOvers } from "./cluster/HandOvers.ts"
import { Leadership, runMachineWork } from "./cluster/Leadership.ts"
import { MinimumLevel } from "./cluster/MinimumLevel.ts"
import * as NewServer from "./cluster/NewServer.ts"
import * as Refusals from "./cluster/Refusals.ts"
import { ReplacementReports } from "./cluster/ReplacementReports.ts"
import { UpgradeHold } from "./cluster/UpgradeHold.ts"
import { Comparisons } from "./comparisons/Comparisons.ts"
import { PacedWrites } from "./Fairness.ts"
import type { MainLoops } from "./MainLoops.ts"
import { CopyWork } from "./memory/CopyWork.ts"
import { MemoryKeeper } from "./memory/MemoryKeeper.ts"
import type { NodePart } from "./NodePart.ts"
import type * as Observers from "./Observers.ts"
import { BatchClock } from "./own-entries/BatchTimes.ts"
import { ConsumerOpenings } from "./own-entries/ConsumerOpenings.ts"
import { refusingForgeries } from "./own-entries/Forgeries.ts"
import { HandlerChecks } from "./own-entries/HandlerChecks.ts"
import { KeyAging } from "./own-entries/KeyAging.ts"
import { KeyRecords } from "./own-entries/KeyRecords.ts"
import { MachineClocks } from "./own-entries/MachineClocks.ts"
import { MachineOpenings } from "./own-entries/MachineOpenings.ts"
import { OwnEntries } from "./own-entries/OwnEntries.ts"
import { SchemaDeclarations } from "./own-entries/SchemaDeclarations.ts"
import { newId, Timelines } from "./own-entries/Timelines.ts"
import { Subscriptions } from "./reads/Subscriptions.ts"
import type { Recovered } from "./recovery/NodeRecovery.ts"
import { refusingNewCluster } from "./recovery/SchemaPurity.ts"
import { despiteLoad } from "./requests/ChangeRequests.ts"
import { EarlyCommands } from "./requests/EarlyCommands.ts"
import type { NodeRequests } from "./requests/NodeRequests.ts"
import * as MachineDrops from "./snapshots/MachineDrops.ts"
import * as SnapshotWork from "./snapshots/SnapshotWork.ts"
import * as WaitingJoins from "./snapshots/WaitingJoins.ts"
import { DiskMonitor } from "./stalls/DiskMonitor.ts"
import { findOutage } from "./stalls/Outage.ts"
import * as MissedCommands from "./upgrades/MissedCommands.ts"
import { Upgrades } from "./upgrades/Upgrades.ts"

/** An assembled node: its main loops, and those parts that other code uses directly. */
export interface NodeParts extends MainLoops, Pick<SnapshotWork.SnapshotWork, "compactor" | "disk"> {
  /** Starts a fiber that ends with the node at the latest. */
  readonly fork: (effect: Effect.Effect<void>) => unknown
  /** Measures the time without a known leader. */
  readonly leaderless: LeaderlessClock
  /** Notices that commits have stalled, or that this server is catching up. */
  readonly progress: LogProgress
  /** Notices a write that hangs. */
  readonly diskMonitor: DiskMonitor

  /** Takes, sends and receives snapshots. It owns `compactor` and `disk`. */
  readonly snapshots: SnapshotWork.SnapshotWork
  /**
   * Refuses commands that add data before the heap is full. Is `undefined` if the node has no
   * `heap` to measure.
   */
  readonly memory: MemoryKeeper | undefined
  /** Compares this server's state with those of the others. */
  readonly comparisons: Comparisons
  /**
   * Stores checksums, by which the next start notices that a changed program computes other results
   * from the log. Is `undefined` if the machine's rules can't change, or the storage keeps no
   * checksums.
   */
  readonly checksums: ChecksumKeeper | undefined
  /** Switches machines to their next versions, and holds their commands meanwhile. */
  readonly upgrades: Upgrades
  /** Finds commands that this program can't read; `undefined` if it reads all of them. */
  readonly missedCommands: MissedCommands.MissedCommands | undefined

  /** Raises the feature level, and refuses commands that need a higher one. */
  readonly levels: FeatureLevels
  /**
   * Writes the *timeline id* into the log. That id is new after each creation, restore or recovery
   * of the cluster, so that clients can tell its histories apart. Requests wait until it is
   * written.
   */
  readonly timelines: Timelines
  /** Writes the leader's time into the log, for the machines that use it. */
  readonly clocks: MachineClocks
  /** Lets the idempotency keys of each machine expire. */
  readonly agings: ReadonlyArray<KeyAging>
  /**
   * Puts the entries that the leader writes without a client, such as the time, before the commands
   * of a batch.
   */
  readonly ownEntries: OwnEntries
  /** Runs work for as long as this server leads. */
  readonly leadership: Leadership
  /** Transfers the leadership when another server should lead. */
  readonly handOvers: HandOvers
  /** Stores the configuration with which a new server begins. */
  readonly newServer: NewServer.NewServer

  readonly subscriptions: Subscriptions
  /**
   * Paces the writes of clients whose tokens have limited rights, so that each token gets a fair
   * share.
   */
  readonly pacedWrites: PacedWrites
  /** Tracks the commands that the leader runs before they are in the log, such as SQL writes. */
  readonly earlyCommands: EarlyCommands
  /**
   * Callbacks from outside the node. They run after each turn of the main loop, once every part's
   * `observe` has run.
   */
  readonly watchers: Set<Observers.Watcher>
}

type Earlier =
  & Pick<NodeParts, "checksums" | "levels" | "memory" | "timelines" | "upgrades">
  & Pick<Recovered, "schemas">

/**
 * Builds the parts that supply the entries which a leader writes without a client, such as the
 * time. They are listed in the order in which their entries precede the commands of a batch.
 */
const sourcesOf = (base: MainLoops, { checksums, levels, memory, schemas, timelines, upgrades }: Earlier) => {
  const { machine, transport } = base
  const { hold } = levels
  const { isFrozen } = upgrades
  const hosted = hostedBy(machine)
  const clocks = new MachineClocks({
    ...base,
    levels,
    admit: (entry, due) => !isFrozen(entry) && (memory?.admitTimers(entry, due) ?? true)
  })
  const clock = machine.nodeHooks?.timeSource ?? base.clock
  const agings = hosted.all.flatMap((one) => {
    const keys = one.machine.nodeHooks?.delivery?.keys
    return keys === undefined ? [] : [new KeyAging({ hosted: one, keys, clock, isFrozen })]
  })
  const records = hosted.all.flatMap((one) => {
    const delivery = one.machine.nodeHooks?.delivery
    return delivery === undefined ? [] : [new KeyRecords({ hosted: one, delivery, hold, transport, isFrozen })]
  })
  const declarations = new SchemaDeclarations({ ...base, hold, schemas })
  const openings = new MachineOpenings({ machine, transport, hold, isDeclaring: declarations.isDeclaring })
  const consumers = hosted.all.flatMap((one) => {
    const delivery = one.machine.nodeHooks?.delivery
    if (delivery === undefined) return []
    delivery.consumers.local.onAdded = () => base.offer(ticked)
    return [new ConsumerOpenings({ hosted: one, delivery, transport, isFrozen })]
  })
  const checks = hosted.all.flatMap((one) => {
    const handlers = one.machine.nodeHooks?.handlers
    if (handlers === undefined) return []
    return [new HandlerChecks({ hosted: one, handlers, checksums, levels, now: base.now, transport, isFrozen })]
  })
  const sources = [
    timelines,
    openings,
    declarations,
    ...consumers,
    ...checks,
    clocks,
    ...agings,
    ...records,
    refusingForgeries(hosted),
    ...upgrades.sources
  ]
  return { clocks, agings, sources }
}

export const make = Effect.fnUntraced(function*(
  base: MainLoops,
  { first, replayed, schemas }: Recovered
): Effect.fn.Return<NodeParts, never, Scope.Scope> {
  const { applyMonitor, heap, machine, now, offer, options, persister, state, storage, transport } = base
  const hold = new UpgradeHold(options.holdUpgrades, state(), transport)
  const levels = new FeatureLevels(base, hold, new MinimumLevel(base, hold))
  const timelines = new Timelines({ ...base, id: yield* newId, levels })
  const fork = yield* FiberSet.makeRuntime<never, void, never>()
  const leaderless = new LeaderlessClock(now)
  const progress = new LogProgress({ now, machine: applyMonitor })
  const diskMonitor = new DiskMonitor({ ...base, writingSinceMs: persister.writingSinceMs })
  const subscriptions = new Subscriptions({
    ...base,
    subscribe: machine.subscribe,
    machineOf: hostedBy(machine).find,
    query: machine.query,
    max: options.subscriptionsMax,
    timeline: timelines.awaited,
    outage: () => findOutage(state(), leaderless, transport, diskMonitor.hungMs(state(), now()) !== undefined)
  })

  // First build the parts that copy the state, and the one that keeps memory free for the copies.
  const snapshots = yield* SnapshotWork.make(base)
  const { compactor, disk } = snapshots
  const copyWork = new CopyWork(options.ignoreMemory ? undefined : heap)
  const forCopies = { ...base, copyWork, hashing: machine.stateHashing, takeSnapshot: Effect.ignore(compactor.take) }
  const comparisons = new Comparisons({ ...forCopies, progress })
  const memory = heap && new MemoryKeeper({ ...forCopies, subscriptions, compactor }, heap)
  const canCopy = (): boolean => !snapshots.holdsCopy() && !copyWork.isRunning()
  const notes = machine.nodeHooks?.hasFixedRules === true ? undefined : storage.checksumNotes
  const checksums = notes && new ChecksumKeeper({ ...forCopies, notes, canCopy }, replayed)
  const upgrades = new Upgrades({ ...forCopies, stored: schemas.storedVersions, levels, fork, memory, heap })

  const { agings, clocks, sources } = sourcesOf(base, { checksums, levels, memory, schemas, timelines, upgrades })
  const monitors = { leaderless, progress, diskMonitor }
  const copying = { snapshots, compactor, disk, memory, comparisons, checksums, upgrades }
  return {
    ...base,
    ...monitors,
    ...copying,
    fork,
    missedCommands: MissedCommands.make(base),
    levels,
    timelines,
    subscriptions,
    clocks,
    agings,
    ownEntries: new OwnEntries(sources, offer, yield* BatchClock, levels.minimum.isApplied),
    leadership: new Leadership(levels.minimum.isApplied, () => levels.minimum.onRequest()),
    pacedWrites: new PacedWrites(),
    handOvers: new HandOvers({
      ...base,
      ...monitors,
      isDiskFull: () => !base.hasRoom() || disk.isFull,
      hasMemory: (server) => memory?.rooms.hasRoom(server) ?? true,
      transfer: (to, handOvers) => despiteLoad({ ...base, handOvers }, to)
    }),
    newServer: yield* NewServer.make(storage, first, schemas.onJoining, offer),
    earlyCommands: new EarlyCommands(base, () => progress.isStalled(state())),
    watchers: new Set<Observers.Watcher>()
  }
})

/**
 * Lists the parts in the order in which the node calls their hooks. Changing the order changes the
 * outcome of simulations that have a fixed seed.
 */
export const list = (parts: NodeParts, { propose }: NodeRequests): ReadonlyArray<NodePart> => {
  const { clusterId, now, options: { settings: { clockDriftPercentMax } } } = parts
  return [
    parts.leadership,
    parts.diskMonitor,
    parts.subscriptions,
    parts.levels,
    parts.levels.minimum,
    Founding.make(parts),
    parts.timelines,
    parts.upgrades,
    parts.missedCommands,
    parts.ownEntries,
    parts.pacedWrites,
    parts.handOvers,
    parts.snapshots,
    parts.checksums,
    parts.comparisons,
    parts.newServer,
    WaitingJoins.make(parts, parts.compactor),
    MachineDrops.make(parts),
    Refusals.make(parts),
    new FollowerTroubles(parts),
    AddressChanges.make(parts),
    new ReplacementReports(parts),
    refusingNewCluster(parts.machine),
    parts.memory,
    { loops: [runMachineWork(parts.machine, parts.leadership, { propose, clusterId, now, clockDriftPercentMax })] },
    { loops: [parts.earlyCommands.timer.run] },
    {
      loops: [parts.clocks, ...parts.agings].map((one) => one.run(() => parts.ownEntries.observe(parts.state(), now())))
    }
  ].filter((part) => part !== undefined)
}
