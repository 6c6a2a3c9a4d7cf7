/**
 * Tools for testing your own state machine: whole clusters under TestClock (`TestCluster`), and
 * clusters under faults that a seed chooses (`Simulation`). `StorageContract` and
 * `TransportContract` test your own Layers.
 *
 * @since 0.1.0
 */

// ---- For tests of applications

export * as Simulation from "./testing/Simulation.ts"
export * as MachinesWorkload from "./testing/simulation/MachinesWorkload.ts"
export * as TestCluster from "./testing/TestCluster.ts"

// ---- For tests of your own Layers

export * as StorageContract from "./testing/contracts/StorageContract.ts"
export * as TransportContract from "./testing/contracts/TransportContract.ts"

// ---- For your own workloads

export * as Draws from "./testing/Draws.ts"
export type * as Faults from "./testing/simulation/Faults.ts"
export type * as Operator from "./testing/simulation/Operator.ts"
export * as ReducerWorkload from "./testing/simulation/ReducerWorkload.ts"
export type * as Run from "./testing/simulation/Run.ts"
export type * as Swarm from "./testing/simulation/Swarm.ts"
export type * as Workload from "./testing/simulation/Workload.ts"
