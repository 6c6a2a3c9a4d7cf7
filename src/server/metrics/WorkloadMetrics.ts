/** Metrics of queues, scheduled jobs and locks. Only the leader reports them. */
import { gauge, type Metric } from "./Metric.ts"
import type { Row, Workload } from "./Workload.ts"

/**
 * Returns a function that declares a gauge. The gauge has a sample for each row that `rows`
 * selects, with the value of that row's `field`.
 */
const gaugesOf =
  <Field extends string>(rows: (workload: Workload) => ReadonlyArray<Row<Field>>, ...labels: ReadonlyArray<string>) =>
  (name: string, field: Field, help: string): Metric =>
    gauge(name, help, ({ workload }) =>
      workload && rows(workload).flatMap((row) => {
        const value = row.values[field]
        if (value === undefined) return []
        const named = labels.map((label) => [label, label === "kind" ? row.labels.kind : row.labels.name])
        return [{ labels: Object.fromEntries(named), value: field.endsWith("Ms") ? value / 1000 : value }]
      }), ...labels)

const ofQueues = gaugesOf(({ queues }) => queues, "queue")
// The label is "name" instead of "job", because Prometheus has a label "job" of its own.
const ofCron = gaugesOf(({ cron }) => cron, "name")
const ofLocks = gaugesOf(({ locks }) => locks, "kind", "name")

const duration = (name: string, field: "waited" | "ran", help: string): Metric => ({
  name,
  type: "histogram",
  help,
  labels: ["queue"],
  read: ({ workload }) => workload?.durations?.map((one) => ({ labels: { queue: one.name }, value: one[field] }))
})

const states = ["waiting", "delayed", "running", "failed", "completed"] as const

export const workload: ReadonlyArray<Metric> = [
  gauge(
    "titan_queue_jobs",
    "Jobs of a queue by state: waiting, delayed, running, failed, or completed with a record that is still kept",
    ({ workload }) =>
      workload?.queues.flatMap(({ labels, values }) =>
        states.map((state) => ({ labels: { queue: labels.name, state }, value: values[state] ?? 0 }))
      ),
    "queue",
    "state"
  ),
  ofQueues(
    "titan_queue_oldest_waiting_seconds",
    "oldestMs",
    "How long the oldest job has waited since it was added or became due; 0 if none waits"
  ),
  duration("titan_queue_wait_duration_seconds", "waited", "How long jobs waited for a worker before an attempt"),
  duration("titan_queue_run_duration_seconds", "ran", "How long workers held jobs in an attempt, whatever its outcome"),
  ofQueues("titan_queue_stuck_jobs", "stuck", "Jobs that wait for a worker whose code fits their step history"),
  ofQueues("titan_queue_workers", "workers", "Programs that work on a queue"),
  ofQueues("titan_queue_paused", "paused", "1 if a queue is paused"),
  ofCron(
    "titan_cron_failed_runs",
    "failed",
    "Runs of a scheduled job that failed or were interrupted since its last success, up to 100"
  ),
  ofCron(
    "titan_cron_last_success_timestamp_seconds",
    "succeededAtMs",
    "When the last successful run ended, in seconds since 1970; left out if none of the last 100 succeeded"
  ),
  ofCron(
    "titan_cron_overdue_seconds",
    "overdueMs",
    "How long a run has been due without beginning; 0 if none is due, or if the job is paused"
  ),
  ofCron("titan_cron_running_seconds", "runningMs", "How long the latest run has been running; 0 if it has ended"),
  ofCron("titan_cron_programs", "programs", "Programs that have a scheduled job"),
  ofCron("titan_cron_paused", "paused", "1 if a scheduled job is paused"),
  ofLocks("titan_lock_holders", "holders", "Holders of a lock, an election or a semaphore, which `kind` names"),
  ofLocks("titan_lock_waiters", "waiters", "Callers that wait for it"),
  ofLocks("titan_lock_held_seconds", "heldMs", "How long its earliest holder has held it"),
  ofLocks("titan_lock_longest_wait_seconds", "waitedMs", "How long its first waiter has waited; 0 if none waits")
]
