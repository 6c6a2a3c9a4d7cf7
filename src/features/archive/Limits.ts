/**
 * The intervals and sizes of uploads to an archive. A "base" is a snapshot in the archive, and a
 * "log" is an object with committed entries (`formats/ObjectNames.ts`).
 */

/** The shortest time between two uploads of the leader. Each is a request that S3 charges for. */
export const uploadEveryMs = 800

/**
 * A follower lists the archive at this interval, and uploads the entries that are still missing
 * this long after their commit. That is a fallback for a leader that has no archive configured, or
 * can't reach it.
 */
export const followerEveryMs = 60_000

/**
 * After a server starts, it lists the archive before each of its first uploads as the leader, up to
 * this many times. The listings detect a copy of the cluster that has started at the same time and
 * writes to the same folder.
 */
export const earlyLists = 8

/**
 * How long a follower waits before it uploads a base that the archive needs. The wait is long,
 * because the leader may still be uploading that base.
 */
export const followerBaseMs = 3_600_000

/**
 * A follower lists the archive this often while it keeps many compacted entries in memory, so that
 * it can free those that the archive has.
 */
export const releaseEveryMs = 5000

/** The interval at which an uploading server deletes expired objects and looks for gaps. */
export const expireEveryMs = 3_600_000

/**
 * A server that finds a new gap in the archived log checks it again after this time. By then, any
 * follower that still has the missing entries has uploaded them.
 */
export const gapCheckMs = 3 * followerEveryMs

/**
 * The longest pauses before a failed upload is retried. The pause for a base is longer, because
 * each attempt may take a new snapshot.
 */
export const retryMsMax = 10_000
export const baseRetryMsMax = 600_000

/** The longest time that a stopping server spends on uploading its last entries. */
export const stopMsMax = 2000

/**
 * The most bytes of compacted entries that a server keeps in memory, because the archive may not
 * have them yet.
 */
export const keptBytesMax = 128 << 20

/**
 * The most entries that a server scans for a timestamp, to find out when the entries of an upload
 * were written. The search needs a limit, because a log may have no timestamps at all.
 */
export const timeSearchMax = 1 << 18

/**
 * The most commit times that `CommittedLog.ts` remembers. When it has this many, it thins them out
 * to about half.
 */
export const marksMax = 1 << 16

/**
 * A server encodes entries in batches, and doesn't yield within one. `batchLimits` limits a batch,
 * and `logBytesMax` limits a whole upload.
 */
export const batchLimits = { entriesMax: 4096, bytesMax: 1 << 20 }
export const logBytesMax = 8 << 20

/**
 * Logs below `smallLogBytes` are merged into one, `mergedCount` at a time. A result that is still
 * small is merged again, but an entry goes through at most `mergesMax` merges.
 */
export const smallLogBytes = 256 << 10
export const mergedCount = 60
export const mergesMax = 2

/**
 * A new base is due once this many bytes of log follow the latest base, or half of that base's size
 * if that is more. It shortens the replay of a restore. `baseEveryMsMin` limits the number of bases
 * under heavy load.
 */
export const logBytesPerBase = 256 << 20
export const baseEveryMsMin = 600_000

/**
 * A new base is also due after this many logs. Servers list all logs after the latest base, and
 * those logs pile up if they can't be merged.
 */
export const logsPerBaseMax = 10_000

/**
 * Limits on the bases that a server keeps in its list of the archive (`KnownBases.ts`). It keeps
 * all of the `latestBases` newest. Of the older ones it keeps only a sample, with `samplesPerKeep`
 * bases for each retention period.
 */
export const latestBases = 100
export const samplesPerKeep = 100

/** The most logs that a search for gaps lists at a time. A busy cluster adds 4,500 in an hour. */
export const searchedLogsMax = 20_000

/**
 * The first and the longest pause before a server tries again to delete objects, after the archive
 * has refused a deletion.
 */
export const deletePauses = { firstMs: 60_000, longestMs: expireEveryMs }

/** A stopping cluster uploads a last base only up to about this size. */
export const lastBaseBytesMax = 16 << 20
