/** Metrics of automatic backups. Servers that save none leave them out. */
import { gauge, type Metric } from "./Metric.ts"

export const all: ReadonlyArray<Metric> = [
  gauge(
    "titan_backup_age_seconds",
    "Age of this server's latest automatic backup; without one, the time since the server started",
    ({ status: { backups } }) => backups && backups.ageMs / 1000
  ),
  gauge(
    "titan_backup_interval_seconds",
    "The time between automatic backups (`--backup-every`)",
    ({ status: { backups } }) => backups && backups.everyMs / 1000
  ),
  gauge(
    "titan_backup_size_bytes",
    "The size of the latest automatic backup",
    ({ status }) => status.backups?.sizeBytes
  ),
  gauge(
    "titan_backup_failed_attempts",
    "Attempts to save a backup, or to delete old ones, that have failed since the last success",
    ({ status }) => status.backups?.failures
  )
]
