/**
 * The servers of a simulated cluster, for programs that use its store. The cluster can be created
 * late, crash, and be replaced by another one at the same addresses.
 *
 * The steps of the Raft core are not checked here, because the core has a simulation of its own.
 * Without those checks, an hour of simulated time is cheap.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import { ofVoters } from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Numbering from "../../domain/Numbering.ts"
import type { Settings } from "../../domain/Settings.ts"
import { step } from "../../domain/Step.ts"
import * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../layers/storage/StorageMemory.ts"
import type { NodeOptions } from "../../server/Assembly.ts"
import type { OnEachNode } from "../../services/client/LocalNodes.ts"
import { purity } from "../../services/machine/audit/StateAudit.ts"
import type { StateMachine } from "../../services/StateMachine.ts"
import { type TestedLayers, testedLayers } from "../cluster/ClusterOptions.ts"
import { Nodes, StartingNode, type Watching } from "../cluster/Nodes.ts"
import { Process } from "../cluster/Process.ts"
import type { Simulator } from "../simulation/Simulator.ts"

/**
 * The time that is added to the wall clock for each new cluster, when its first revision is derived
 * from that clock. A cluster must begin above the revisions of the one that it replaces. But a
 * restored or recovered cluster skips half a day's worth of revisions, and far less time passes in
 * a simulation.
 */
const betweenMs = 24 * 3_600_000

/** Returns observers that report only defects and the mistakes of users' state machines. */
const watching = (defect: Servers["onDefect"]): Watching => ({
  started: () => {},
  halted: (id, _, cause) => {
    for (const reason of cause.reasons) if (reason._tag === "Die") defect(`${id}: ${String(reason.defect)}`)
  },
  machine: (id) => (machine) => {
    machine.audit?.((problem, invariant = purity) => defect(`${id}: ${problem}`, invariant), undefined, defect)
    return machine
  },
  storage: () => (storage) => storage,
  transport: () => (transport) => transport,
  step
})

/**
 * Adds the election timeouts and the heartbeat interval that follow from `electionTimeoutMs` to the
 * `given` settings. If `given` has any of the three, none is added, because they must be
 * consistent.
 */
const settingsOf = (electionTimeoutMs: number, given: Partial<Settings> = {}): Partial<Settings> => {
  const planned = {
    electionTimeoutMsMin: electionTimeoutMs,
    electionTimeoutMsMax: 2 * electionTimeoutMs,
    heartbeatIntervalMs: Math.floor(electionTimeoutMs / 3)
  }
  return Object.keys(planned).some((name) => Object.hasOwn(given, name)) ? given : { ...planned, ...given }
}

export interface Options extends TestedLayers {
  readonly size: number
  readonly seed: number
  readonly electionTimeoutMs: number
  readonly stateMachine: Layer.Layer<StateMachine>
  /** The limits and settings of a user's service. */
  readonly node?: NodeOptions
  readonly clock: Clock.Clock
  readonly scheduler: Scheduler.Scheduler
  readonly simulator: Pick<Simulator, "after">
}

/** One cluster, from its creation until another one takes its place. */
interface Cluster {
  readonly nodes: Nodes
  readonly id: string
  readonly disks: Map<NodeId, StorageMemory.Disk>
  readonly network: TransportMemory.Network
}

export class Servers {
  readonly ids: ReadonlyArray<NodeId>
  readonly processes: ReadonlyMap<NodeId, Process>
  readonly #options: Options
  /** Called when a server stops because of a defect, or its machine breaks `property`. */
  onDefect: (text: string, property?: string) => void = () => {}
  /** For each server that still runs an earlier release, the state machine that it starts with. */
  readonly earlier = new Map<NodeId, Layer.Layer<StateMachine>>()
  /** The state machine of the servers that are not in `earlier`, from their next start on. */
  stateMachine: Layer.Layer<StateMachine>
  /** While false, no server starts. */
  hasPower = true
  #cluster: Cluster | undefined
  #clusters = 0
  #nextCluster = Deferred.makeUnsafe<void>()

  constructor(options: Options) {
    this.#options = options
    this.stateMachine = options.stateMachine
    this.ids = Array.from({ length: options.size }, (_, i) => `n${i + 1}`)
    this.processes = new Map(this.ids.map((id) => [id, new Process(options)] as const))
  }

  /** The number of clusters that have been created so far, including the present one. */
  get clusters(): number {
    return this.#clusters
  }

  /**
   * The servers of the present cluster. After a recovery from a lost quorum, that is at first a
   * single server.
   */
  get members(): ReadonlyArray<NodeId> {
    return [...this.#cluster?.disks.keys() ?? []]
  }

  get network(): TransportMemory.Network | undefined {
    return this.#cluster?.network
  }

  readonly running = (): ReadonlyArray<NodeId> => [...this.#cluster?.nodes.up.keys() ?? []]

  readonly node = (id: NodeId) => {
    const running = this.#cluster?.nodes.up.get(id)
    if (running === undefined) throw new Error(`${id} is down`)
    return running.node
  }

  get leader(): Effect.Effect<NodeId | undefined> {
    return this.#cluster?.nodes.leader ?? Effect.undefined
  }

  readonly onEachNode: OnEachNode = (work) =>
    Effect.forever(
      Effect.suspend(() =>
        Effect.raceFirst(this.#cluster?.nodes.onEachNode(work) ?? Effect.never, Deferred.await(this.#nextCluster))
      )
    )

  /** The time from which the next cluster derives its first revision (see `betweenMs`). */
  protected get nextMs(): number {
    return this.#options.clock.currentTimeMillisUnsafe() + (this.#clusters + 1) * betweenMs
  }

  protected get nextId(): string {
    return `cluster ${this.#clusters + 1}`
  }

  protected diskOf(id: NodeId): StorageMemory.Disk | undefined {
    return this.#cluster?.disks.get(id)
  }

  /** Starts a cluster of `ids` in place of the present one. `fill` writes to each new disk. */
  protected readonly replace = Effect.fnUntraced(
    { self: this },
    function*(
      this: Servers,
      fill?: (disk: StorageMemory.Disk) => Effect.Effect<void>,
      ids: ReadonlyArray<NodeId> = this.ids
    ) {
      yield* this.stop
      const clusterId = this.nextId
      const disks = new Map(ids.map((nodeId) => [nodeId, StorageMemory.makeDisk({ clusterId, nodeId })] as const))
      if (fill !== undefined) yield* Effect.forEach(disks.values(), fill)
      yield* this.begin(disks)
    }
  )

  /** Starts an empty cluster in place of the present one. */
  create(): Effect.Effect<void> {
    return this.replace()
  }

  protected readonly begin = Effect.fnUntraced(
    { self: this },
    function*(this: Servers, disks: Map<NodeId, StorageMemory.Disk>) {
      const { electionTimeoutMs, node, seed, simulator } = this.#options
      const numbering = Numbering.at(this.nextMs)
      const clusterId = this.nextId
      const number = ++this.#clusters
      const network = TransportMemory.makeNetwork({
        seed: seed + number,
        delayMsMin: 1,
        delayMsMax: 3,
        after: (delayMs, arrive) => void simulator.after(delayMs, arrive)
      })
      const ids = [...disks.keys()]
      const nodes = new Nodes({
        size: ids.length,
        seed: seed + number,
        stateMachine: Layer.unwrap(StartingNode.useSync((id) => this.earlier.get(id) ?? this.stateMachine)),
        node,
        settings: settingsOf(electionTimeoutMs, node?.settings),
        ...testedLayers(this.#options),
        numbering
      }, {
        ids,
        first: ofVoters(ids),
        network,
        watch: watching((text, property) => this.onDefect(text, property)),
        disks,
        processes: this.processes,
        parent: yield* Scope.make()
      })
      this.#cluster = { id: clusterId, nodes, network, disks }
      const begun = this.#nextCluster
      this.#nextCluster = Deferred.makeUnsafe()
      Deferred.doneUnsafe(begun, Effect.void)
      yield* this.start
    }
  )

  readonly crash = (id: NodeId): Effect.Effect<void> => this.#cluster?.nodes.crash(id) ?? Effect.void

  /** Starts a server with an empty disk, in place of any former one. It waits to be added. */
  readonly startEmpty = Effect.fnUntraced({ self: this }, function*(this: Servers, nodeId: NodeId) {
    if (this.#cluster === undefined) return
    const { disks, id: clusterId, nodes } = this.#cluster
    // Repeat, because a fault that ends meanwhile may restart the former server.
    while (!nodes.isDown(nodeId)) yield* nodes.end(nodeId)
    nodes.beginnings.delete(nodeId)
    disks.set(nodeId, StorageMemory.makeDisk({ clusterId, nodeId }))
    if (this.hasPower) yield* Effect.orDie(nodes.start(nodeId))
  })

  /** Starts all servers that are down. */
  get start(): Effect.Effect<void> {
    if (this.#cluster === undefined || !this.hasPower) return Effect.void
    const { nodes } = this.#cluster
    return Effect.orDie(Effect.forEach(this.members, nodes.start, { concurrency: "unbounded", discard: true }))
  }

  /** Stops all servers, as a power failure does. */
  get stop(): Effect.Effect<void> {
    return Effect.forEach(this.members, this.crash, { concurrency: "unbounded", discard: true })
  }
}
