/**
 * V8 keeps byte arrays of up to this length in its own heap. Making a view on such an array, or
 * reading its `buffer`, moves the bytes out of the heap, which takes many times as long as a copy.
 */
export const lengthMax = 64

/** Returns true if the array may be in V8's heap. An array with an offset is a view already. */
export const isShort = (bytes: Uint8Array): boolean => bytes.length <= lengthMax && bytes.byteOffset === 0

/** Returns the bytes from `start` on: as a copy if the array is short, and otherwise as a view. */
export const from = (bytes: Uint8Array, start: number): Uint8Array =>
  isShort(bytes) ? bytes.slice(start) : bytes.subarray(start)
