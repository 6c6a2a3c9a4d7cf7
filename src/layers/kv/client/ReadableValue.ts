/** Methods that read a value as text or JSON. */

/**
 * Reads a value, which is stored as bytes.
 *
 * @category models
 * @since 0.2.0
 */
export interface ReadableValue {
  /** Returns the value as text. Bytes that are not UTF-8 become U+FFFD. */
  text(): string
  /** Parses the value as JSON. Throws a `SyntaxError` if it is not JSON. */
  json(): unknown
}

const decoder = new TextDecoder()

class Readable implements ReadableValue {
  declare readonly value: Uint8Array

  text(): string {
    return decoder.decode(this.value)
  }

  json(): unknown {
    return JSON.parse(this.text())
  }
}

// Strict comparisons, such as `deepStrictEqual`, compare constructors. Without a constructor of its
// own, a `Readable` equals a plain object with the same fields.
Reflect.deleteProperty(Readable.prototype, "constructor")

/**
 * Returns a copy of `fields` that has the methods `text` and `json`. They are on its prototype, so
 * spreading the result loses them.
 */
export const readable = <const F extends { readonly value: Uint8Array }>(fields: F): F & ReadableValue =>
  Object.assign(new Readable(), fields)
