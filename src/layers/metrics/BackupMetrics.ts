/** Metrics of automatic backups. Servers that save none leave them out. */
import { gauge, type Metric } from "./Metric.ts"

export const backups: ReadonlyArray<Metric> = [
  gauge(
    "titan_backup_age_seconds",
    "Age of this server's latest automatic backup; without one, the time since the server started",
    ({ backup }) => backup && backup.ageMs / 1000
  ),
  gauge(
    "titan_backup_interval_seconds",
    "The time between automatic backups (`--backup-every`)",
    ({ backup }) => backup && backup.everyMs / 1000
  ),
  gauge("titan_backup_size_bytes", "The size of the latest automatic backup", ({ backup }) => backup?.sizeBytes),
  gauge(
    "titan_backup_failed_attempts",
    "Attempts to save a backup, or to delete old ones, that have failed since the last success",
    ({ backup }) => backup?.failures
  )
]
