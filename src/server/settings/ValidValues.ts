/** Describes the valid values of settings, for error messages such as "Expected: true or false". */

export const wholeNumber = "a whole number"
export const trueOrFalse = "true or false"
export const oneOf = (words: ReadonlyArray<string>): string => `one of ${words.join(", ")}`

/**
 * Describes the valid values of a text setting, for the error about a value that ends with a
 * carriage return. An environment file that was saved on Windows leaves one at the end of each
 * value.
 */
export const unixLines = "text without a carriage return at its end; save the environment file with Unix line endings"

/**
 * Returns the unit of a numeric setting, which is the last word of its name apart from "max". For
 * example, `waiting-bytes-max` counts bytes, and `sessions` counts sessions.
 */
export const unitOf = (name: string): string => {
  const [, unit = "", perSecond = ""] = /([a-z]+)(-per-second)?(?:-max)?$/.exec(name) ?? []
  if (name === "backup-keep") return "backups"
  if (name === "leader-priority") return ""
  return unit === "ms" ? "milliseconds" : `${unit}${perSecond.replaceAll("-", " ")}`
}

/** Describes the valid values of a setting that is a number. */
export const wholeNumberOf = (name: string): string =>
  unitOf(name) === "" ? wholeNumber : `${wholeNumber} of ${unitOf(name)}`
