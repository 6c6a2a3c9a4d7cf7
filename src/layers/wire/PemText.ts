/** Reads TLS options, each of which may be either PEM text or the path of a PEM file. */
import * as TextFile from "./TextFile.ts"

/**
 * Returns false if an option is PEM text. Bytes count as PEM text, because JavaScript programs may
 * pass a file's content despite the types.
 */
export const isPath = (given: string | Uint8Array): boolean =>
  typeof given === "string" && !given.includes("-----BEGIN ")

/** The problem with a certificate or key that is not text. Often it has the binary format DER. */
export const notUtf8 = `${TextFile.notUtf8}, or convert it from DER to PEM`
