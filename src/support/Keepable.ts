/**
 * Prepares bytes and texts for being kept. A view holds its whole buffer, a small `Buffer` a slab
 * of Node's pool, and a part of a string the whole string. Limits of size count only the part.
 */

/** Returns the bytes, or a copy of the same class if they are a small part of their buffer. */
export const bytes = <B extends Uint8Array>(given: B): B =>
  2 * given.length < given.buffer.byteLength ? Uint8Array.prototype.slice.call(given) as B : given

/** Returns a copy. V8 writes a joined string into new memory before it takes a part of it. */
export const text = (given: string): string => ` ${given}`.slice(1)
