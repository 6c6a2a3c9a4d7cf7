/** The defaults and limits of the log, snapshots and backups on disk. */

/** The default size of a segment file, in bytes. */
export const segmentBytesDefault = 16 << 20

/** The maximum of `segmentBytes`, in bytes. */
export const segmentBytesMax = 1 << 30

/**
 * On a small disk, segments are made smaller so that at least this many fit. Their size is rounded
 * down to a multiple of `smallSegmentBytes`, which is also its minimum.
 */
export const segmentsPerDiskMin = 64
export const smallSegmentBytes = 1 << 20

/** By default, a write to the log is reported as slow after this time. */
export const slowWriteMsDefault = 1000

/** The pause before an operation that failed on a full disk is tried again. */
export const fullPauseMs = 1000

/**
 * How long a starting server waits if another process has locked the data directory, in
 * milliseconds. That process may have been killed already: the operating system keeps a killed
 * process, with its locks and its port, until its last write has reached the disk.
 */
export const lockHolderMs = 10_000

/** A snapshot that is being written is synced each time it has grown by this many bytes. */
export const unsyncedBytesMax = 4 << 20

/**
 * The speed at which a snapshot is checked for damage in the background. It is limited so that the
 * server's own work still gets the disk.
 */
export const checkedBytesPerSecond = 32 << 20

/**
 * A backup on the same disk as the data directory must leave this much space free for the log to
 * grow. If a tenth of the disk is less than this, the backup must leave only that tenth.
 */
export const logRoomBytes = 1 << 30
