/**
 * Divides the free space of a disk. The first part is held for snapshots and the log, the second
 * is the reserve for deletes, and only the rest is room for growth.
 */
import type { Footprint } from "../../machine/interface/DiskUse.ts"
import type { Space } from "../../Storage.ts"

export interface Plan {
  readonly heldBytes: number
  readonly reserveBytes: number
  /** The free space beyond the held space and the reserve. It may be negative. */
  readonly roomBytes: number
  /** The allowance for errors of the estimates. A disk with less room counts as full. */
  readonly marginBytes: number
  /**
   * The space that taking a snapshot would free, or 0 if that is too little to be worth the work.
   */
  readonly gainBytes: number
}

const marginBytesMin = 2 << 20
const marginBytesMax = 8 << 20

/**
 * When room is short, the log's tail and the history of changes that is kept for watches may each
 * take this share of the capacity.
 */
const keptShare = 1 / 64
const keptBytesMin = 512 << 10

/** Returns the space that this server has or could get by deleting its own files. */
export const capacityOf = ({ freeBytes, oldLogBytes }: Space, snapshotBytes: number): number =>
  freeBytes + oldLogBytes + 2 * snapshotBytes

/**
 * Returns the most bytes to keep when room is short. The limit applies once to the log's tail, and
 * once to all history for watches.
 */
export const keptBytesOf = (space: Space, snapshotBytes: number): number =>
  Math.max(keptBytesMin, Math.floor(keptShare * capacityOf(space, snapshotBytes)))

export const add = (a: Footprint, b: Footprint): Footprint => ({
  snapshotBytes: a.snapshotBytes + b.snapshotBytes,
  sharedBytes: (a.sharedBytes ?? 0) + (b.sharedBytes ?? 0),
  reserveBytes: a.reserveBytes + b.reserveBytes,
  looseBytes: a.looseBytes + b.looseBytes,
  isChanging: a.isChanging || b.isChanging
})

/** Returns the additional disk space that the next snapshot takes. */
export const writtenBytesOf = ({ sharedBytes = 0, snapshotBytes }: Footprint): number => snapshotBytes - sharedBytes

/**
 * Divides the free space. `latestBytes` is the space that the latest snapshot takes on the disk.
 */
export const make = (space: Space, footprint: Footprint, latestBytes: number): Plan => {
  const { freeBytes, hasNextSegment, oldLogBytes, segmentBytes } = space
  const { snapshotBytes } = footprint
  const writtenBytes = writtenBytesOf(footprint)
  const marginBytes = Math.min(Math.max(segmentBytes, marginBytesMin), marginBytesMax)
  // The log is deleted in whole segments, so the segment in which the kept tail begins stays too.
  const trimmedBytes = Math.max(0, oldLogBytes - keptBytesOf(space, latestBytes) - segmentBytes)
  const freedBytes = latestBytes + trimmedBytes - snapshotBytes
  // Hold space for the next snapshot. If that takes more than it frees, hold the difference too, so
  // that the snapshot after it still fits.
  const heldBytes = writtenBytes + Math.max(0, -freedBytes) + (hasNextSegment ? 0 : segmentBytes) + marginBytes
  const reserveBytes = footprint.reserveBytes + segmentBytes + marginBytes
  const isWorthIt = freedBytes >= Math.max(marginBytes / 4, Math.min(writtenBytes / 16, reserveBytes / 4))
  const roomBytes = freeBytes - heldBytes - reserveBytes
  return { heldBytes, reserveBytes, roomBytes, marginBytes, gainBytes: isWorthIt ? freedBytes : 0 }
}

/**
 * A snapshot's database pages are stored in a shared file, and the snapshot's own file only lists
 * them. That list takes less than this share of the size of the pages.
 */
const listShare = 1 / 128

interface Transfer {
  readonly sizeBytes: number
  /** The unused space inside the file of database pages, which new pages can fill. */
  readonly spareBytes: number
  /** The size of a snapshot of the follower's present state. */
  readonly stateBytes: number
}

const fileBytesOf = (machines: ReadonlyArray<Footprint>): number =>
  machines.reduce((sum, { replaceableBytes = 0 }) => sum + replaceableBytes, 0)

/**
 * Returns true if a leader's snapshot fits on this follower's disk only if these machines delete
 * their database files.
 */
export const needsRoomOf = (machines: ReadonlyArray<Footprint>, space: Space, transfer: Transfer): boolean => {
  const { sizeBytes, spareBytes, stateBytes } = transfer
  const fileBytes = fileBytesOf(machines)
  // Only database pages can use the gaps in the file of pages (`spareBytes`). The rest of the
  // snapshot goes into a file of its own, and so needs free disk space.
  const restBytes = Math.min(sizeBytes, stateBytes - fileBytes + listShare * fileBytes)
  const missingBytes = Math.max(sizeBytes - spareBytes, restBytes) - space.freeBytes
  const growthBytes = 2 * space.segmentBytes + fileBytesOf(machines.filter(({ isRebuilding }) => isRebuilding))
  const gainBytes = machines.reduce((sum, { snapshotBytes }) => sum + snapshotBytes, 0)
  return fileBytes > 0 && missingBytes + growthBytes > 0 && missingBytes <= gainBytes
}
