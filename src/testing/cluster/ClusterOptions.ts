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
 * clock, and each run needs fresh state. The third argument of both functions is the run's cluster,
 * so use it as the key of a `WeakMap` with that state.
 *
 * @category options
 * @since 0.3.0
 */
export interface TestedLayers {
  /**
   * Replaces a node's memory disk, or wraps it. The test cannot inspect the contents of such a
   * disk, so the checks of durability are off. A crash closes the Layer.
   */
  readonly storage?: (
    id: NodeId,
    memory: Layer.Layer<Storage, StorageError>,
    // Titan always passes the cluster. It is optional so that a program can call its own function
    // with two arguments.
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
 * Limits, times and `client` have the names, defaults and checks of `Server.layer`. Only
 * `electionGraceMsMax` is 0 by default, so that timeouts are fixed.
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
  /** The state machine of every node. Default: the store, with `databases` and `machines`. */
  readonly stateMachine?: Layer.Layer<StateMachine> | { readonly layer: Layer.Layer<StateMachine> }
  /**
   * SQL databases beside the store, as a server takes them. Each node has temporary files, which
   * survive its crashes. Statements of `client` wait for the migrations.
   */
  readonly databases?: Databases
  /** State machines beside the store, by name. */
  readonly machines?: Machines
  /** The seed of everything random: election timeouts, the network, and the ids of `client`. */
  readonly seed: number
  /**
   * Skips the heartbeats and renewals of a healthy cluster that has nothing else to do. Default:
   * true, unless the test watches them with `tap`, `observe`, `storage`, `transport` or
   * `network.after`, or sets `sessionTimeoutMs`. Sessions don't age in skipped time. A cluster of
   * `make` skips only while the test adjusts its clock by a minute or more.
   */
  readonly skipIdleTime?: boolean
  /** With `stateMachine`: the longest command, in bytes. Default 8 MiB. */
  readonly commandBytesMax?: number | string | undefined
  readonly network?: Omit<TransportMemory.NetworkOptions, "seed" | "tap">
  readonly requestTimeoutMs?: Durations.Ms
  /** Called with what happens to each message on the network. */
  readonly tap?: TransportMemory.NetworkOptions["tap"]
  /** Called with every step of every node, after the step was checked. */
  readonly observe?: (observed: Observed) => void
  /**
   * Writes the run to this HTML file when the scope closes, as a picture of what each server did.
   * By default, only a violation writes one, to a file that its message names.
   */
  readonly picture?: string
  /** The first term and index of the new cluster. Default: from 1, whatever the clock says. */
  readonly numbering?: Numbering
}

/**
 * The options in which a node differs from its cluster after `restartWith`.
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
