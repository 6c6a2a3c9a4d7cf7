/**
 * Copies short byte arrays side by side into larger ones, called *slabs*. Each separately allocated
 * array costs some 200 bytes of bookkeeping outside of the heap, and a log full of such arrays
 * stalls the garbage collector. A slab lives as long as any copy in it, so use this module for data
 * that is kept and dropped together, such as log entries.
 */
const slabBytes = 1 << 16

/** Longer arrays are copied separately, so that little of a slab is wasted. */
const sharedBytesMax = 4096

/**
 * Returns a function that copies `prefix` and then the given bytes into a slab. Each such function
 * has its own slabs.
 */
export const make = (prefix: Uint8Array = new Uint8Array(0)): (bytes: Uint8Array) => Uint8Array => {
  let slab = new ArrayBuffer(0)
  let used = 0
  return (bytes) => {
    const length = prefix.length + bytes.length
    const isShared = length <= sharedBytesMax
    if (isShared && used + length > slab.byteLength) {
      slab = new ArrayBuffer(slabBytes)
      used = 0
    }
    const copy = isShared ? new Uint8Array(slab, used, length) : new Uint8Array(length)
    if (prefix.length > 0) copy.set(prefix)
    copy.set(bytes, prefix.length)
    if (isShared) used += length
    return copy
  }
}
