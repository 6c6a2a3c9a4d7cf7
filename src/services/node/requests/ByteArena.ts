/**
 * Copies short byte arrays side by side into larger ones. An array of its own costs some 200 bytes
 * of bookkeeping outside of the heap, and a log full of them stalls the garbage collector. A slab
 * lives as long as any copy in it, so use it for data that is kept and dropped together, such as
 * log entries.
 */
const slabBytes = 1 << 16

/** Longer arrays are copied separately, so that little of a slab is wasted. */
const sharedBytesMax = 4096

/** Returns a function that copies bytes into slabs of its own. */
export const make = (): (bytes: Uint8Array) => Uint8Array => {
  let slab = new Uint8Array(0)
  let used = 0
  return (bytes) => {
    const { length } = bytes
    if (length > sharedBytesMax) return new Uint8Array(bytes)
    if (used + length > slab.length) {
      slab = new Uint8Array(slabBytes)
      used = 0
    }
    const copy = slab.subarray(used, used + length)
    copy.set(bytes)
    used += length
    return copy
  }
}
