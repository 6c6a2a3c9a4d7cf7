/** The settings of automatic backups and the archive, a part of `ServerSettings.ts`. */

export const settings = {
  backupDir: {
    flag: "backup-dir",
    type: "directory",
    otherwise: "none",
    meaning:
      "Directory in which this server saves backups by itself, best on another disk; see docs/operations/recover.md#backup"
  },
  backupEvery: {
    flag: "backup-every",
    type: "text",
    default: "1h",
    meaning: "With --backup-dir: time between backups, such as 15min, 6h or 1d"
  },
  backupKeep: {
    flag: "backup-keep",
    type: "number",
    default: 24,
    min: 1,
    meaning: "With --backup-dir: number of backups that this server keeps; it deletes its older ones"
  },
  archive: {
    flag: "archive",
    type: "text",
    otherwise: "none",
    meaning:
      "Directory or s3://BUCKET/PREFIX that gets snapshots and the log, so that any moment can be restored; give the same to every server; AWS_S3_SSE makes S3 encrypt them; see docs/operations/recover.md#archive"
  },
  archiveKeep: {
    flag: "archive-keep",
    type: "text",
    default: "30d",
    meaning: "With --archive: how far back the archive can restore, at least 1h; servers delete older objects"
  }
} as const
