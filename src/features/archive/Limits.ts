/** The pace and the sizes of uploads to an archive. */

/** The shortest time between two uploads of the leader. Each is a request that S3 charges for. */
export const uploadEveryMs = 800

/**
 * A follower looks at the archive this often, and uploads entries that have waited this long. Its
 * leader may have no archive, or be unable to reach it.
 */
export const followerEveryMs = 60_000

/** A leader lists before each of its first uploads, because a copy may have started beside it. */
export const earlyLists = 8

/** A follower waits longer for a missing base, because the leader may still be uploading it. */
export const followerBaseMs = 3_600_000

/** A follower looks this often while it keeps many entries, so that it can release them. */
export const releaseEveryMs = 5000

/** A server that uploads deletes what has expired this often, and looks for gaps. */
export const expireEveryMs = 3_600_000

/** Followers fill a gap within this time if they can, so a server checks a new gap again. */
export const gapCheckMs = 3 * followerEveryMs

/** The longest pauses after failed uploads. Each attempt at a base may take a snapshot. */
export const retryMsMax = 10_000
export const baseRetryMsMax = 600_000

/** The time that a stopping server spends on its last entries. */
export const stopMsMax = 2000

/** The memory for entries that the log has dropped and the archive may lack. */
export const keptBytesMax = 128 << 20

/** A server searches so many entries for the time of a batch, because a log may have none. */
export const timeSearchMax = 1 << 18

/** Beyond this number of marks, a server keeps only half of them. */
export const marksMax = 1 << 16

/** The entries that a server encodes without a pause, and those of one upload. */
export const batchLimits = { entriesMax: 4096, bytesMax: 1 << 20 }
export const logBytesMax = 8 << 20

/** Logs below this size are merged, `mergedCount` at a time, and at most `mergesMax` times. */
export const smallLogBytes = 256 << 10
export const mergedCount = 60
export const mergesMax = 2

/**
 * A base shortens a restore once this much log follows the latest one, or half of its size if that
 * is more. The pause limits the number of bases under heavy load.
 */
export const logBytesPerBase = 256 << 20
export const baseEveryMsMin = 600_000

/** Servers list the logs after the latest base, and these pile up if they can't be merged. */
export const logsPerBaseMax = 10_000

/** A server lists so many of the latest bases. Of the others it remembers samples. */
export const latestBases = 100
export const samplesPerKeep = 100

/** A search for gaps lists so many logs at a time. A busy cluster adds 4,500 in an hour. */
export const searchedLogsMax = 20_000

/** The pauses of merging after the archive has refused to delete. */
export const deletePauses = { firstMs: 60_000, longestMs: expireEveryMs }
