/**
 * Copies bytes and strings that will be kept for long, so that they don't keep more memory alive. A
 * view keeps its whole buffer alive, a small `Buffer` keeps a slab of Node's pool alive, and a
 * substring keeps the whole string alive. Size limits count only a value's own length, and would
 * miss that memory.
 */

/** Returns the bytes, or a copy of the same class if they are a small part of their buffer. */
export const bytes = <B extends Uint8Array>(given: B): B =>
  2 * given.length < given.buffer.byteLength ? Uint8Array.prototype.slice.call(given) as B : given

/**
 * Returns a copy that shares no memory with `given`. Adding a space and slicing it off forces that,
 * because V8 flattens a concatenated string into new memory before it slices it.
 */
export const text = (given: string): string => ` ${given}`.slice(1)
