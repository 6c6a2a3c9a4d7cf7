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

// ---- For your own workloads and simulators

export * as Process from "./testing/cluster/Process.ts"
export * as Draws from "./testing/Draws.ts"
export * as History from "./testing/history/History.ts"
export * as KeyValueModel from "./testing/history/KeyValueModel.ts"
export * as Linearizability from "./testing/history/Linearizability.ts"
export * as Figure3 from "./testing/rules/Figure3.ts"
export * as Faults from "./testing/simulation/Faults.ts"
export * as KeyValueWorkload from "./testing/simulation/KeyValueWorkload.ts"
export * as Operator from "./testing/simulation/Operator.ts"
export * as ReducerWorkload from "./testing/simulation/ReducerWorkload.ts"
export * as Run from "./testing/simulation/Run.ts"
export * as Simulator from "./testing/simulation/Simulator.ts"
export * as Swarm from "./testing/simulation/Swarm.ts"
export * as Workload from "./testing/simulation/Workload.ts"
