/** The state of queues, scheduled jobs and locks, as the metrics show it. */
import type { Histogram } from "../../services/observation/Histogram.ts"

/**
 * The metrics of one queue, scheduled job or lock. Fields that end with `Ms` are in milliseconds.
 */
export type Row<Field extends string> = {
  /**
   * The values of the row's Prometheus labels. The row with the name "" sums up all names that have
   * no row of their own (`CardinalityLimit.ts`).
   */
  readonly labels: { readonly name: string; readonly kind?: string }
  readonly values: { readonly [F in Field]?: number }
}

export type QueueField =
  | "waiting"
  | "delayed"
  | "running"
  | "failed"
  | "completed"
  | "stuck"
  | "workers"
  | "paused"
  | "oldestMs"
export type CronField = "failed" | "overdueMs" | "runningMs" | "succeededAtMs" | "programs" | "paused"
export type LockField = "holders" | "waiters" | "heldMs" | "waitedMs"

/**
 * Histograms for one queue, in seconds: how long its jobs waited before an attempt, and how long
 * the attempts ran.
 */
export interface Durations {
  readonly name: string
  readonly waited: Histogram
  readonly ran: Histogram
}

export interface Workload {
  readonly durations?: ReadonlyArray<Durations>
  readonly queues: ReadonlyArray<Row<QueueField>>
  readonly cron: ReadonlyArray<Row<CronField>>
  readonly locks: ReadonlyArray<Row<LockField>>
}
