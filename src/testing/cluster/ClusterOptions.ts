import type * as Layer from "effect/Layer"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Numbering } from "../../domain/Numbering.ts"
import type { Settings } from "../../domain/Settings.ts"
import type { Machines } from "../../features/KeyValueStore.ts"
import type { Databases } from "../../features/sql/model/Options.ts"
import type * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import type { SharedOptions } from "../../server/Options.ts"
import type { Cluster, OwnTransport } from "../../services/adapters/OwnLayers.ts"
import type * as Durations from "../../services/options/Durations.ts"
import type { StateMachine } from "../../services/StateMachine.ts"
import type { Storage, StorageError } from "../../services/Storage.ts"
import type { Observed } from "../rules/Observed.ts"

/**
 * Your own storage and transport for every node. In a simulation, they must wait only for Effect's
 * clock, and each run needs fresh state. The third argument of both functions is an object that
 * identifies the run's cluster, so you can keep the state in a `WeakMap` with that object as key.
 *
 * @category options
 * @since 0.3.0
 */
export interface TestedLayers {
  /**
   * Returns a node's storage. It may replace or wrap `memory`, the default storage in memory. The
   * test cluster cannot inspect a custom storage, so its checks of durability are off. A crash of
   * the node closes the Layer.
   */
  readonly storage?: (
    id: NodeId,
    memory: Layer.Layer<Storage, StorageError>,
    // Titan always passes `cluster`. The type makes it optional so that you can call your own
    // `storage` function with two arguments.
    ...cluster: Array<Cluster>
  ) => Layer.Layer<Storage, StorageError>
  /** Replaces a node's transport, or wraps it. The faults of the network apply in both cases. */
  readonly transport?: OwnTransport<unknown, Storage>
}

/** Returns only the options `storage` and `transport`. */
export const testedLayers = ({ storage, transport }: TestedLayers): TestedLayers => ({
  ...storage && { storage },
  ...transport && { transport }
})

/**
 * Options for a `TestCluster`: its size, its state machine, its settings and its observers.
 *
 * **Details**
 *
 * The options for limits, times and `client` have the same names, defaults and checks as in
 * `Server.layer`. The exception is `electionGraceMsMax`, which is 0 by default, so that election
 * timeouts don't grow after faults.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options extends SharedOptions, TestedLayers {
  /** The number of voters that the cluster begins with: the nodes n1 … n(size). */
  readonly size: number
  /**
   * The number of spare nodes: n(size + 1) and so on. They run, but belong to no cluster until they
   * are added (`RaftNode.reconfigure`). Default 0.
   */
  readonly spares?: number
  /**
   * The state machine of every node. Default: the key-value store, with `databases` and `machines`.
   */
  readonly stateMachine?: Layer.Layer<StateMachine> | { readonly layer: Layer.Layer<StateMachine> }
  /**
   * SQL databases that run beside the key-value store, in the same form as the server's option.
   * Each node keeps them in temporary files, which survive its crashes. SQL statements sent through
   * the cluster's `client` wait until the migrations have run.
   */
  readonly databases?: Databases
  /** Additional state machines that run beside the key-value store, by name. */
  readonly machines?: Machines
  /** The seed of everything random: election timeouts, the network, and the ids of `client`. */
  readonly seed: number
  /**
   * Speeds up a test by skipping the heartbeats and lease renewals of a healthy, idle cluster.
   * Client sessions don't age in skipped time. A cluster from `TestCluster.make` skips only while
   * the test advances its clock by a minute or more at once.
   *
   * Default: true, unless the test sets an option that would notice the skipping: `tap`, `observe`,
   * `storage`, `transport`, `network.after` or `sessionTimeoutMs`.
   */
  readonly skipIdleTime?: boolean
  /** The largest command that a custom `stateMachine` accepts, in bytes. Default 8 MiB. */
  readonly commandBytesMax?: number | string | undefined
  readonly network?: Omit<TransportMemory.NetworkOptions, "seed" | "tap">
  readonly requestTimeoutMs?: Durations.Ms
  /** Called with what happens to each message on the network. */
  readonly tap?: TransportMemory.NetworkOptions["tap"]
  /** Called with every step of every node's Raft core, after the step's invariants were checked. */
  readonly observe?: (observed: Observed) => void
  /**
   * Writes a picture of what each server did to this HTML file, when the cluster's scope closes. By
   * default, a picture is written only if a check finds a violation, and the violation's message
   * names the file.
   */
  readonly picture?: string
  /**
   * Decides the first term and log index of the new cluster. By default both count from 1, unlike
   * in a real cluster, which derives them from the clock.
   */
  readonly numbering?: Numbering
}

/**
 * The options that `restartWith` can change for a single node.
 *
 * @category options
 * @since 0.4.0
 */
export interface NodeChanges extends Omit<SharedOptions, "client">, Pick<Options, "machines" | "stateMachine"> {}

/** Options whose `settings` hold every Raft setting that the test gave, converted to numbers. */
export interface CheckedOptions extends Options {
  readonly settings?: Partial<Settings>
}

/**
 * Options for `TestCluster.layer`. By default, the cluster has three nodes and the seed 1.
 *
 * @category options
 * @since 0.2.0
 */
export interface LayerOptions extends Partial<Options> {
  /** The date at which the clock starts. Default: the test's own time, or 1970. */
  readonly startTime?: Date | number | string
}
