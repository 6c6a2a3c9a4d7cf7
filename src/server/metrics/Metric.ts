/** Declares metrics: their names, their help texts and how they are read. */
import type * as Effect from "effect/Effect"
import type { Histogram } from "../../services/observation/Histogram.ts"
import type { Measures } from "../../services/observation/Measures.ts"
import type { Status } from "../../services/RaftNode.ts"
import type { ProcessUse } from "./ProcessUse.ts"
import type { Family, Sample } from "./PrometheusText.ts"
import type { Workload } from "./Workload.ts"

/**
 * Sources of measurements outside the node. Metrics without a source are left out.
 *
 * @category options
 * @since 0.1.0
 */
export interface Sources {
  readonly connections?: () => Readonly<Record<"client" | "surplus" | "peer" | "refused" | "cut", number>>
  readonly eventLoop?: {
    /** Returns recent delays of the event loop, in seconds. */
    readonly delay: () => { readonly median: number; readonly p99: number; readonly max: number }
    /** Returns how often the event loop was blocked for longer than an election timeout. */
    readonly blocked: () => number
    /** Returns how many of these blocks also lasted longer than a second. */
    readonly longPauses?: () => number
  }
  /** @internal */
  readonly workload?: Effect.Effect<Workload | undefined>
}

export interface Seen extends Omit<Sources, "workload"> {
  readonly workload: Workload | undefined
  readonly status: Status
  readonly measures: Measures
  readonly use: ProcessUse
}

export interface Metric extends Omit<Family, "samples"> {
  readonly labels: ReadonlyArray<string>
  /**
   * Reads the metric. Returns `undefined` if this server has no value for it, and the metric is
   * then left out of the output.
   */
  readonly read: (seen: Seen) => number | Family["samples"] | undefined
}

type Read = Metric["read"]

const metric =
  (type: Metric["type"]) => (name: string, help: string, read: Read, ...labels: ReadonlyArray<string>): Metric => ({
    name,
    type,
    help,
    labels,
    read
  })
export const gauge = metric("gauge")
export const counter = metric("counter")
export const histogram = metric("histogram") as (
  name: string,
  help: string,
  read: (seen: Seen) => Histogram | undefined
) => Metric

/** Returns one sample for each key of a record. */
export const each = (label: string, values: Readonly<Record<string, number>>): ReadonlyArray<Sample> =>
  Object.entries(values).map(([key, value]) => ({ labels: { [label]: key }, value }))
