/** Reads a value whose type Titan doesn't know, such as a thrown error or a user's option. */

/**
 * Returns the value as an object whose properties are all `unknown`. `null` and `undefined` have
 * none. Use this instead of `Object(value)`, whose type `any` turns the compiler's checks off.
 */
export const propertiesOf = (value: unknown): Readonly<Record<PropertyKey, unknown>> => Object(value)

/** Returns the message of a caught error, which the compiler types as `unknown`. */
export const messageOf = (error: unknown): string => String(propertiesOf(error).message)
