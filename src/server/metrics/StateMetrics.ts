/** Metrics of the state machines: their versions, and their comparisons between servers. */
import { unnamed } from "../../services/status/StateComparison.ts"
import { counter, gauge, type Metric } from "./Metric.ts"

const ofDifferences = (kind: "diverged" | "disputed"): Metric["read"] => ({ status }) =>
  (status.comparison?.[kind] ?? []).map(({ index, machine }) => ({ labels: { machine }, value: index }))

export const all: ReadonlyArray<Metric> = [
  gauge(
    "titan_state_machine_version",
    "The version that a state machine runs; absent while the program has only version 1",
    ({ status: { machineVersions = [] } }) =>
      machineVersions.map(({ machine = unnamed, running }) => ({ labels: { machine }, value: running })),
    "machine"
  ),
  gauge(
    "titan_state_compared_index",
    "The log index at which this server last compared its state with the others; 0 if it has not yet",
    ({ status }) => status.comparison?.index ?? 0
  ),
  gauge(
    "titan_state_diverged_index",
    "The log index at which a machine was found to differ from the majority; absent unless it differs",
    ofDifferences("diverged"),
    "machine"
  ),
  gauge(
    "titan_state_disputed_index",
    "The log index at which a machine differs from other servers while no majority agrees; absent otherwise",
    ofDifferences("disputed"),
    "machine"
  ),
  counter(
    "titan_state_hashing_seconds_total",
    "Time spent on hashing the state for comparisons",
    ({ measures }) => measures.hashingSeconds ?? 0
  )
]
