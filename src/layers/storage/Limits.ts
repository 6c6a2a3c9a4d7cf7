/** The defaults and limits of the log, snapshots and backups on disk. */

/**
 * The default size of a segment file, in bytes.
 *
 * @category constants
 * @since 0.1.0
 */
export const segmentBytesDefault = 16 << 20

/**
 * The maximum of `segmentBytes`, in bytes.
 *
 * @category constants
 * @since 0.1.0
 */
export const segmentBytesMax = 1 << 30

/**
 * A segment takes at most 1/64 of its disk, rounded down to a multiple of `smallSegmentBytes`, but
 * is not made smaller than that.
 */
export const segmentsPerDiskMin = 64
export const smallSegmentBytes = 1 << 20

/** By default, a write to the log is reported as slow after this time. */
export const slowWriteMsDefault = 1000

/** The pause before another attempt on a full disk. */
export const fullPauseMs = 1000

/**
 * The time that the holder of a directory has to answer or to end, in milliseconds. The system
 * keeps a killed process, with its locks and its port, until its last write has reached the disk.
 */
export const lockHolderMs = 10_000

/** A snapshot that is being written is synced each time it has grown by this many bytes. */
export const unsyncedBytesMax = 4 << 20

/**
 * The speed at which a snapshot is checked for damage in the background. It is limited so that the
 * server's own work still gets the disk.
 */
export const checkedBytesPerSecond = 32 << 20

/** A backup leaves this room for the log to grow, unless that is more than a tenth of the disk. */
export const logRoomBytes = 1 << 30
