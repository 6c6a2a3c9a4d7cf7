/** Reads TLS options, each of which may be either PEM text or the path of a PEM file. */
import * as TextFile from "./TextFile.ts"

/**
 * Returns the text if an option is PEM text, and `undefined` if it is the path of a file. Bytes
 * count as PEM text, because JavaScript programs may pass a file's content despite the types.
 */
export const textIn = (given: string | Uint8Array): string | undefined => {
  if (typeof given !== "string") return TextFile.decode(given)
  return given.includes("-----BEGIN ") ? given : undefined
}
