/**
 * The message of an error begins with a prefix that states its outcome, such as "not applied: ".
 * Only this module separates the prefix from the rest.
 */

export const prefixes = { "not-applied": "not applied: ", unknown: "unknown: " } as const

/**
 * Removes the outcome prefix from a message, so that the message can be quoted in another one that
 * already states the outcome.
 */
export const withoutOutcome = (message: string, outcome: keyof typeof prefixes = "not-applied"): string =>
  message.startsWith(prefixes[outcome]) ? message.slice(prefixes[outcome].length) : message

/** Replaces "not applied: " with `prefix`. Returns other messages unchanged. */
export const replaceOutcome = (message: string, prefix: string): string =>
  message.startsWith(prefixes["not-applied"]) ? prefix + withoutOutcome(message) : message

/**
 * The advice after an unknown outcome. It doesn't suggest checking with a read, because the write
 * may still be applied after that read.
 */
export const safeRepeat = "repeat it only if it has an idempotency key, a condition or a unique id"

/** The advice that ends the message of `OutcomeUnknown` over HTTP. */
export const unconfirmedAdvice: string = ". It may still take effect, even after a read that doesn't show it, "
  + `so ${safeRepeat}, or with the same number in its session`
