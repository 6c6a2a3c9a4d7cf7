/** Metrics of the archive. Servers without one leave them out. */
import { gauge, type Metric } from "./Metric.ts"

export const all: ReadonlyArray<Metric> = [
  gauge(
    "titan_archive_lag_seconds",
    "How long the oldest committed entry that the archive lacks has waited; a follower leaves out two minutes",
    ({ status: { archive } }) => archive && archive.lagMs / 1000
  ),
  gauge(
    "titan_archive_index",
    "The latest revision that the archive can restore, as far as this server knows",
    ({ status }) => status.archive?.index
  ),
  gauge(
    "titan_archive_snapshot_timestamp_seconds",
    "The time of the latest snapshot that this server sees in the archive; 0 if it sees none",
    ({ status: { archive } }) => archive && (archive.snapshot?.timeMs ?? 0) / 1000
  ),
  gauge(
    "titan_archive_list_age_seconds",
    "Time since this server listed the archive; absent before its first list",
    ({ status: { archive } }) => archive?.listAgeMs === undefined ? undefined : archive.listAgeMs / 1000
  ),
  gauge(
    "titan_archive_failed_attempts",
    "Attempts to use the archive that have failed since the last success",
    ({ status }) => status.archive?.failures
  ),
  gauge(
    "titan_archive_gap_age_seconds",
    "Time since this server found that the archive permanently lacks entries, or began a new history; absent if neither has happened since its start",
    ({ status: { archive } }) => {
      const ageMs = Math.min(archive?.gap?.ageMs ?? Infinity, archive?.forkAgeMs ?? Infinity)
      return ageMs === Infinity ? undefined : ageMs / 1000
    }
  )
]
