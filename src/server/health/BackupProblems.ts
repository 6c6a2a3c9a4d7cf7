/** The problems of automatic backups and the archive, a part of `Problems.ts`. */

const ofBackups = { severity: "warn", check: "backups", topic: "backups" } as const
const ofArchive = { severity: "warn", check: "archive", topic: "archive" } as const

export const problems = {
  backupFails: {
    ...ofBackups,
    text: "the automatic backups of {servers} fail{detail}",
    advice:
      "check that --backup-dir is mounted, has room, and lets the server's user create and delete files. The server tries again by itself",
    alerts: ["TitanBackupFails"]
  },
  backupLate: {
    ...ofBackups,
    // The age above which the latest backup is late, as a multiple of the interval between backups.
    threshold: 2,
    text: "the automatic backups of {servers} are late, and {latest}",
    advice: "a backup waits for a leader. If the server has one, check whether the file system of --backup-dir hangs",
    alerts: ["TitanBackupOld"]
  },
  archiveFails: {
    ...ofArchive,
    text: "the uploads of {servers} to the archive fail{detail}",
    advice:
      "if the archive waits for members, start or upgrade them. Otherwise check that --archive is reachable, has room, and lets the server list, read, write and delete. The server tries again by itself",
    alerts: ["TitanArchiveFails"]
  },
  archiveLags: {
    ...ofArchive,
    threshold: 60_000,
    text: "the archive is {time} behind the log of {servers}",
    advice:
      "a restore would lose the writes of this time. This is normal while a large snapshot is uploaded; if it lasts, the archive or the network to it is too slow",
    alerts: ["TitanArchiveLags"]
  },
  archiveGap: {
    ...ofArchive,
    // How long a gap is reported, in milliseconds. A gap rarely closes, so without this limit the
    // problem would never go away.
    threshold: 86_400_000,
    text: "the archive has a gap{detail}, which {servers} found {time} ago",
    advice:
      "the moments within the gap can't be restored; later ones can, once a new snapshot is uploaded. Run titan snapshot status LOCATION to see the times and histories, and check which history your scripts name. Check that the archive is mounted, and look for failed or slow uploads in the logs",
    alerts: ["TitanArchiveGap"]
  },
  archiveUnshared: {
    ...ofArchive,
    text: "the archive of {servers} lacks a snapshot that another server sees there{detail}",
    advice:
      "the same --archive leads to different places, or objects were deleted. Mount one shared directory on all servers, or use one bucket. Until then, the loss of one disk can lose archived writes",
    alerts: ["TitanArchiveUnshared"]
  },
  archiveForked: {
    ...ofArchive,
    // How long the problem is reported after a server has begun a new history, in milliseconds. A
    // history is a folder in the archive with the snapshots and the log of one cluster.
    threshold: 86_400_000,
    text: "{servers} began a new archive history {time} ago, because the log doesn't continue the old one",
    advice:
      "if a copy of a data directory runs with the same --archive, give it another one. Otherwise a restart has lost entries that were not uploaded. Run titan snapshot status LOCATION to see the histories"
  },
  archivesDiffer: {
    ...ofArchive,
    text: "the archives differ: {values}",
    advice:
      "give all servers the same --archive, because a leader without it delays uploads by minutes and snapshots by an hour, and the same --archive-keep, because the shortest one decides"
  }
} as const
