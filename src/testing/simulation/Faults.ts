/**
 * Faults of a cluster's network, nodes and disks, described as plain data. Each fault begins and
 * ends at a set time, so that a run can be repeated with any of them left out.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { isVoter } from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import { Draws } from "../Draws.ts"
import { voterGroups } from "../rules/Majorities.ts"
import type { TestCluster } from "../TestCluster.ts"

/**
 * A node, or the leader at the time when the fault begins.
 *
 * @category models
 * @since 0.1.0
 */
export type Target = NodeId | "leader"

/**
 * A crash of a node. The writes that its disk has not synced consist of parts, such as single log
 * entries. The first `keepUnits` of these parts survive (see `StorageMemory.Disk.tear`).
 */
type Death = {
  readonly node: Target
  readonly keepUnits: number
}

/**
 * A temporary fault of the network, a node or a disk. Times are in milliseconds, probabilities from
 * 0 to 1.
 *
 * @category models
 * @since 0.1.0
 */
export type Fault =
  // The network
  | { readonly _tag: "Loss"; readonly probability: number }
  | { readonly _tag: "Duplication"; readonly probability: number }
  | { readonly _tag: "Delay"; readonly delayMsMin: number; readonly delayMsMax: number }
  | { readonly _tag: "Stragglers"; readonly probability: number; readonly delayMsMax: number }
  | { readonly _tag: "CutOneWay"; readonly from: NodeId; readonly to: NodeId }
  | { readonly _tag: "Cut"; readonly a: NodeId; readonly b: NodeId }
  | { readonly _tag: "Isolate"; readonly node: Target }
  /** The node can send, but receives nothing. */
  | { readonly _tag: "Deaf"; readonly node: Target }
  /** The node receives, but nothing that it sends arrives. */
  | { readonly _tag: "Mute"; readonly node: Target }
  | { readonly _tag: "Partition"; readonly groups: ReadonlyArray<ReadonlyArray<NodeId>> }
  /** Each node is linked only to its neighbours: A–B–C. */
  | { readonly _tag: "Chain"; readonly order: ReadonlyArray<NodeId> }
  | { readonly _tag: "SlowLink"; readonly from: NodeId; readonly to: NodeId; readonly byMs: number }
  | { readonly _tag: "Reconnect"; readonly a: NodeId; readonly b: NodeId }
  // Nodes
  | ({ readonly _tag: "Crash" } & Death)
  | { readonly _tag: "Pause"; readonly node: Target }
  /**
   * The node shares its processor with other work: it runs briefly between pauses of up to
   * `pauseMsMax`. Most pauses are short.
   */
  | { readonly _tag: "Busy"; readonly node: Target; readonly pauseMsMax: number }
  | { readonly _tag: "ClockRate"; readonly node: NodeId; readonly rate: number }
  | { readonly _tag: "ClockJump"; readonly node: Target; readonly byMs: number }
  | { readonly _tag: "WallClock"; readonly node: Target; readonly byMs: number }
  /** The state machine takes `applyMs` for every batch of commands. */
  | { readonly _tag: "SlowApply"; readonly node: Target; readonly applyMs: number }
  // Disks
  /** With a `syncMs` of `Infinity`, the disk hangs until the fault ends. */
  | { readonly _tag: "SlowDisk"; readonly node: Target; readonly syncMs: number }
  | { readonly _tag: "FailedSync"; readonly node: Target }
  | { readonly _tag: "FullDisk"; readonly node: Target }
  /** The disk still stores the writes that it has accepted, but reports no room for more. */
  | { readonly _tag: "NoRoom"; readonly node: Target }
  /** The node crashes and cannot read its disk until the fault ends. */
  | ({ readonly _tag: "UnreadableSector" } & Death)
  /** The node crashes, and its snapshot is damaged when it starts again. */
  | ({ readonly _tag: "DamagedSnapshot" } & Death)

/**
 * The kinds of faults.
 *
 * @category models
 * @since 0.1.0
 */
export type Kind = Fault["_tag"]

/**
 * A fault and its time, in milliseconds since the start of the run.
 *
 * @category models
 * @since 0.1.0
 */
export interface Planned {
  /**
   * The number of the fault in its run, from 1. It identifies the fault when a run is repeated
   * without some of them.
   */
  readonly number: number
  readonly fromMs: number
  readonly toMs: number
  readonly fault: Fault
}

/** Describes a fault in a few words. */
export const describe = (fault: Fault): string => {
  const { _tag, ...fields } = fault
  const words = Object.values(fields).map((field: unknown) =>
    Array.isArray(field)
      ? field.map((part: unknown) => Array.isArray(part) ? part.join(" ") : String(part)).join(" | ")
      : typeof field === "number"
      ? String(Math.round(field * 1000) / 1000)
      : String(field)
  )
  return [_tag, ...words].join(" ")
}

/**
 * The network, disk and clock conditions of a cluster while no fault is under way.
 *
 * @category models
 * @since 0.1.0
 */
export interface Calm {
  readonly network: TransportMemory.Faults
  readonly syncDelayMs: number
  /** The clock rate of each node, relative to the test's clock. Default 1. */
  readonly clockRates: ReadonlyMap<NodeId, number>
}

/** The time that a node stays down after it stopped by itself, in milliseconds. */
const restartMs = 100

/** The longest time that a busy node runs without a pause, in milliseconds. */
const busyRunMsMax = 10

/** A fault that is under way, and the node that it affects, if it affects a single one. */
interface Active {
  readonly fault: Fault
  readonly node: NodeId | undefined
}

const activeText = ({ fault, node }: Active): string =>
  node === undefined || describe(fault).includes(node) ? describe(fault) : `${describe(fault)} (${node})`

/** Called when a fault begins or ends. `node` is its victim, if it has a single one. */
type OnFault = (_tag: "FaultBegins" | "FaultEnds", fault: Fault, node: NodeId | undefined) => void

/**
 * Injects faults into a cluster.
 *
 * Use it for faults that overlap, or that affect the leader of the moment. For a single fault,
 * `TestCluster` has methods such as `isolate` and `crash`.
 *
 * Several faults may be under way at once, even of one kind on one node. If they contradict each
 * other, the latest one applies, and the one before it applies again when the latest ends.
 */
export class Injector {
  readonly #cluster: TestCluster
  readonly #calm: Calm
  readonly #tell: (line: string) => void
  readonly #onFault: OnFault | undefined
  readonly #active = new Set<Active>()
  readonly #starting = new Set<NodeId>()
  /**
   * Nodes that were asked to start while they were already starting. If the start under way fails,
   * they get another attempt.
   */
  readonly #again = new Set<NodeId>()
  /** Nodes whose snapshot was damaged, until they have received another one from the leader. */
  readonly #damaged = new Set<NodeId>()
  /**
   * The number of membership changes under way that may reduce the number of voters. While there
   * are any, no snapshot is damaged, because too few healthy voters might remain.
   */
  #damageHolds = 0
  /** Nodes that `layDown` has stopped. */
  readonly #laidDown = new Set<NodeId>()

  constructor(cluster: TestCluster, calm: Calm, tell: (line: string) => void, onFault?: OnFault) {
    this.#cluster = cluster
    this.#calm = calm
    this.#tell = tell
    this.#onFault = onFault
  }

  /** Injects `planned` at its beginning and removes it at its end. */
  readonly inject = (planned: Planned): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      yield* Effect.sleep(planned.fromMs)
      const active: Active = { fault: planned.fault, node: yield* this.#nodeOf(planned.fault) }
      yield* this.#begin(planned.number, active)
      yield* this.#last(active, planned)
      yield* this.#end(planned.number, active)
    })

  /**
   * Injects a fault until the scope closes. A `Busy` fault has no effect here, because only
   * `inject` runs its pauses.
   *
   * @internal
   */
  readonly injectScoped = (number: number, fault: Fault): Effect.Effect<void, never, Scope.Scope> =>
    Effect.flatMap(this.#nodeOf(fault), (node) => {
      const active: Active = { fault, node }
      return Effect.acquireRelease(this.#begin(number, active), () => this.#end(number, active))
    })

  /**
   * Restores the normal state, except for faults that are under way, and starts the nodes that are
   * down.
   */
  readonly calm = Effect.suspend(() => this.#settle())

  /**
   * Returns the node that a fault affects. If there is no leader, the first node takes its place.
   */
  #nodeOf(fault: Fault): Effect.Effect<NodeId | undefined> {
    const [first] = this.#cluster.ids
    const nobody: NodeId | undefined = undefined
    if (!("node" in fault)) return Effect.succeed(nobody)
    return fault.node === "leader"
      ? Effect.map(this.#cluster.leader, (leader) => leader ?? first)
      : Effect.succeed(fault.node)
  }

  #begin(number: number, active: Active): Effect.Effect<void> {
    const { fault, node } = active
    this.#tell(`fault ${number} begins: ${activeText(active)}`)
    this.#onFault?.("FaultBegins", fault, node)
    this.#active.add(active)
    if (fault._tag === "Reconnect") return Effect.sync(() => this.#cluster.network.reconnect(fault.a, fault.b))
    if (node === undefined) return this.#settle()
    const process = this.#cluster.processes.get(node)
    switch (fault._tag) {
      case "Pause":
        return this.#cluster.pause(node)
      case "ClockJump":
        return Effect.sync(() => process?.jump(fault.byMs))
      case "WallClock":
        return Effect.sync(() => process?.setWallClock(fault.byMs))
      case "Crash":
        return this.#kill(node, fault.keepUnits)
      case "DamagedSnapshot":
        return Effect.andThen(this.#damage(node, fault.keepUnits), this.#settle())
      case "UnreadableSector":
        // Crash the node and try to start it. The start fails on the unreadable sector, and reports
        // why.
        return Effect.andThen(this.#kill(node, fault.keepUnits), this.start(node))
      default:
        return this.#settle()
    }
  }

  /** Waits for the duration of a fault. For `Busy`, pauses and resumes the node meanwhile. */
  #last({ fault, node }: Active, { fromMs, number, toMs }: Planned): Effect.Effect<void> {
    if (fault._tag !== "Busy" || node === undefined) return Effect.sleep(toMs - fromMs)
    const draws = new Draws(Math.imul(number, 0x9e3779b1) ^ fromMs)
    return Effect.gen({ self: this }, function*() {
      for (let leftMs = toMs - fromMs; leftMs > 0;) {
        const pauseMs = Math.min(leftMs, draws.between(0, draws.between(0, fault.pauseMsMax)))
        const runMs = Math.min(leftMs - pauseMs, draws.between(2, busyRunMsMax))
        if (this.#cluster.running().includes(node)) yield* this.#cluster.pause(node)
        yield* Effect.sleep(pauseMs)
        yield* this.#resume(node)
        yield* Effect.sleep(runMs)
        leftMs -= pauseMs + runMs
      }
    })
  }

  #end(number: number, active: Active): Effect.Effect<void> {
    const { fault, node } = active
    this.#active.delete(active)
    this.#onFault?.("FaultEnds", fault, node)
    this.#tell(`fault ${number} ends: ${activeText(active)}`)
    const settled = this.#settle()
    return fault._tag !== "Pause" || node === undefined ? settled : Effect.andThen(settled, this.#resume(node))
  }

  #resume(node: NodeId): Effect.Effect<void> {
    return this.#isUnder(node, ["Pause"]) ? Effect.void : this.#cluster.resume(node)
  }

  #kill(node: NodeId, keepUnits: number): Effect.Effect<void> {
    return Effect.andThen(this.#cluster.crash(node, keepUnits), this.#settle())
  }

  /** Crashes a node, and keeps it down until `takeUp` is called. */
  readonly layDown = (node: NodeId): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (this.#laidDown.has(node)) return Effect.void
      this.#laidDown.add(node)
      return this.#cluster.crash(node)
    })

  /** Restarts a node that `layDown` has stopped, unless a fault keeps it down. */
  readonly takeUp = (node: NodeId): Effect.Effect<void> =>
    Effect.suspend(() => this.#laidDown.delete(node) ? this.#settle() : Effect.void)

  /**
   * Keeps `DamagedSnapshot` faults from damaging any snapshot until `releaseDamage` is called. Use
   * it during a change of members, after which there may be too few healthy voters.
   */
  holdDamage(): void {
    this.#damageHolds++
  }

  releaseDamage(): void {
    this.#damageHolds--
  }

  /**
   * The voters, in any configuration that may be in force, that have lost their state and wait for
   * the leader's snapshot.
   */
  readonly damagedVoters: Effect.Effect<ReadonlyArray<NodeId>> = Effect.gen({ self: this }, function*() {
    for (const { id, prevLogIndex, snapshot } of yield* this.#cluster.statuses) {
      if (prevLogIndex <= snapshot.last.index) this.#damaged.delete(id)
    }
    const possible = yield* this.#cluster.mayBeInForce
    return [...this.#damaged].filter((id) => possible.some((one) => isVoter(one, id)))
  })

  /**
   * Crashes a node and damages its snapshot, so that it loses its state. Such a node can't stand
   * for election until a leader sends it a snapshot, so enough healthy voters must remain to elect
   * one. The snapshot is therefore left intact if a voter has already lost its state, if there may
   * be fewer than three voters, or while `holdDamage` is in effect.
   */
  #damage(node: NodeId, keepUnits: number): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const damaged = yield* this.damagedVoters
      const possible = yield* this.#cluster.mayBeInForce
      yield* this.#cluster.crash(node, keepUnits)
      const isEnough = possible.every((one) => voterGroups(one).every((voters) => voters.length >= 3))
      if (!isEnough || damaged.length > 0 || this.#damageHolds > 0) return
      this.#damaged.add(node)
      this.#cluster.disks.get(node)?.damageSnapshot()
    })
  }

  #isUnder(node: NodeId, kinds: ReadonlyArray<Kind>): boolean {
    for (const active of this.#active) if (active.node === node && kinds.includes(active.fault._tag)) return true
    return false
  }

  /**
   * Puts the cluster in the state that the current faults require, and starts every node that no
   * fault keeps down.
   */
  #settle(): Effect.Effect<void> {
    return Effect.suspend(() => {
      this.#settleNetwork()
      this.#settleNodes()
      const startable = this.#cluster.ids.filter((id) =>
        !this.#cluster.running().includes(id) && !this.#laidDown.has(id)
        && !this.#isUnder(id, ["Crash", "UnreadableSector", "FullDisk"])
      )
      return Effect.forEach(startable, (id) => this.start(id), { discard: true })
    })
  }

  #settleNetwork(): void {
    const { ids, network } = this.#cluster
    network.heal()
    const changed: { -readonly [K in keyof TransportMemory.Faults]?: number } = {}
    for (const { fault, node } of this.#active) {
      const others = ids.filter((id) => id !== node)
      switch (fault._tag) {
        case "Loss":
          changed.lossProbability = fault.probability
          break
        case "Duplication":
          changed.duplicateProbability = fault.probability
          break
        case "Delay":
          changed.delayMsMin = fault.delayMsMin
          changed.delayMsMax = fault.delayMsMax
          break
        case "Stragglers":
          changed.stragglerProbability = fault.probability
          changed.stragglerDelayMsMax = fault.delayMsMax
          break
        case "CutOneWay":
          network.cut(fault.from, fault.to)
          break
        case "Cut":
          network.cut(fault.a, fault.b)
          network.cut(fault.b, fault.a)
          break
        case "Isolate":
          if (node !== undefined) network.isolate(node)
          break
        case "Deaf":
          if (node !== undefined) { for (const other of others) network.cut(other, node) }
          break
        case "Mute":
          if (node !== undefined) { for (const other of others) network.cut(node, other) }
          break
        case "Partition":
          network.partition(fault.groups)
          break
        case "Chain":
          cutAllButNeighbours(network, fault.order)
          break
        case "SlowLink":
          network.slow(fault.from, fault.to, fault.byMs)
          break
        default:
      }
    }
    network.setFaults({ ...this.#calm.network, ...changed })
  }

  #settleNodes(): void {
    for (const [id, disk] of this.#cluster.disks) {
      const process = this.#cluster.processes.get(id)
      const concerning = [...this.#active].filter((active) => active.node === id).map(({ fault }) => fault)
      const slow = concerning.findLast((fault) => fault._tag === "SlowDisk")
      disk.syncDelayMs = slow?.syncMs ?? this.#calm.syncDelayMs
      disk.isUnreadable = concerning.some((fault) => fault._tag === "UnreadableSector")
      disk.hasRoom = !concerning.some((fault) => fault._tag === "NoRoom")
      const isFull = concerning.some((fault) => fault._tag === "FullDisk")
      const isFailing = concerning.some((fault) => fault._tag === "FailedSync")
      disk.nextFailure = isFull ? "DiskFull" : isFailing ? "Failed" : undefined
      const rate = concerning.findLast((fault) => fault._tag === "ClockRate")?.rate ?? this.#calm.clockRates.get(id) ??
        1
      process?.setClockRate(rate)
      const busy = concerning.findLast((fault) => fault._tag === "SlowApply")
      if (process !== undefined) process.applyMs = busy?.applyMs ?? 0
    }
  }

  /** Starts a node, and restarts it if it stops because its disk failed. */
  readonly start = (id: NodeId): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (this.#starting.has(id)) {
        this.#again.add(id)
        return Effect.void
      }
      this.#starting.add(id)
      return Effect.asVoid(Effect.forkDetach(this.#bringUp(id)))
    })

  #bringUp(id: NodeId): Effect.Effect<void> {
    return this.#cluster.restart(id).pipe(
      // The start fails if the disk cannot be read or written. The node is started again when that
      // disk fault ends.
      Effect.catch((error) => Effect.sync(() => this.#tell(`${id} does not start: ${error.message}`))),
      Effect.andThen(Effect.suspend(() => {
        this.#starting.delete(id)
        const isWanted = this.#again.delete(id)
        if (!this.#cluster.running().includes(id)) return isWanted ? this.#settle() : Effect.void
        // A crash fault that began while the node was starting has missed it. Crash the node now.
        if (this.#laidDown.has(id) || this.#isUnder(id, ["Crash"])) return this.#kill(id, 0)
        const paused = this.#isUnder(id, ["Pause"]) ? this.#cluster.pause(id) : Effect.void
        return Effect.andThen(paused, this.watch(id))
      }))
    )
  }

  /** Restarts `id` whenever it stops by itself. */
  readonly watch = (id: NodeId): Effect.Effect<void> => {
    if (!this.#cluster.running().includes(id)) return Effect.void
    return this.#cluster.node(id).halted.pipe(
      Effect.catch((error) =>
        Effect.suspend(() => {
          this.#tell(`${id} has stopped: ${error.message}`)
          return Effect.andThen(this.#cluster.crash(id), Effect.sleep(restartMs))
        })
      ),
      Effect.andThen(this.#settle()),
      // Ignore a defect here, because the cluster has already recorded it as a violation.
      Effect.ignoreCause,
      Effect.forkDetach,
      Effect.asVoid
    )
  }
}

const cutAllButNeighbours = (network: TransportMemory.Network, order: ReadonlyArray<NodeId>): void => {
  for (const [i, from] of order.entries()) {
    for (const [j, to] of order.entries()) {
      if (Math.abs(i - j) > 1) network.cut(from, to)
    }
  }
}
