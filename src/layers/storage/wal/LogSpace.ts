/** Measures the free space of the disk, and the space that the log takes. */
import * as Effect from "effect/Effect"
import { stat, statfs } from "node:fs/promises"
import type { Space } from "../../../services/Storage.ts"
import { segmentsPerDiskMin, smallSegmentBytes } from "../Limits.ts"
import type { Older } from "./Recovery.ts"

const orUndefined = <A>(ask: () => Promise<A>): Effect.Effect<A | undefined> =>
  Effect.orElseSucceed(Effect.tryPromise(ask), () => undefined)

/** Returns `undefined` for a file system that reports no size, as some FUSE file systems do. */
const sizesOf = async (directory: string): Promise<{ totalBytes: number; freeBytes: number } | undefined> => {
  const { bavail, blocks, bsize } = await statfs(directory)
  return blocks > 0 ? { totalBytes: blocks * bsize, freeBytes: bavail * bsize } : undefined
}

/**
 * Returns the size of a segment on this disk. It is less than `wantedBytes` on a small disk,
 * because the log frees space only by deleting whole segments, so many segments must fit.
 */
export const segmentBytesOn = (directory: string, wantedBytes: number): Effect.Effect<number> =>
  Effect.map(orUndefined(() => sizesOf(directory)), (sizes) => {
    const units = Math.floor((sizes?.totalBytes ?? Infinity) / segmentsPerDiskMin / smallSegmentBytes)
    return Math.min(wantedBytes, Math.max(1, units) * smallSegmentBytes)
  })

/** Returns `Storage.space`. `older` lists the segments before the current one. */
export const measuring = (
  { directory, segmentBytes }: { readonly directory: string; readonly segmentBytes: number },
  older: () => ReadonlyArray<Older>,
  hasNextSegment: () => boolean
): Effect.Effect<Space | undefined> => {
  const known = new WeakMap<Older, number>()
  const learn = async (one: Older): Promise<unknown> => known.set(one, (await stat(one.path)).size)
  return orUndefined(async () => {
    await Promise.all(older().filter((one) => !known.has(one)).map(learn))
    const sizes = await sizesOf(directory)
    const oldLogBytes = older().reduce((sum, one) => sum + (known.get(one) ?? 0), 0)
    return sizes && { freeBytes: sizes.freeBytes, oldLogBytes, segmentBytes, hasNextSegment: hasNextSegment() }
  })
}
