/** Reads the CAs that a client trusts, which its options give as text or as the path of a file. */
import { X509Certificate } from "node:crypto"
import { readFileSync } from "node:fs"
import * as PemText from "../wire/PemText.ts"
import * as TextFile from "../wire/TextFile.ts"

const certificates = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----[^-]+-----END/g

const describe = (error: unknown): string => error instanceof Error ? error.message : String(error)

/** Returns the problem with PEM text, if it holds no certificate or a damaged one. */
const caProblem = (pem: string): string | undefined => {
  const blocks = pem.match(certificates) ?? []
  try {
    return blocks.map((block) => new X509Certificate(`${block} CERTIFICATE-----\n`)).length === 0
      ? "it holds no PEM certificate, which begins with -----BEGIN CERTIFICATE-----"
      : undefined
  } catch (error) {
    return `one of its certificates is damaged: ${describe(error)}`
  }
}

/**
 * Returns the CAs as PEM text. `given` is PEM text or the path of a PEM file. It may also be the
 * bytes of such a file, which JavaScript programs pass although the option's type is `string`.
 */
export const read = (given: string | Uint8Array): { readonly pem: string } | { readonly problem: string } => {
  if (typeof given !== "string" && !(given instanceof Uint8Array)) {
    return { problem: "tls.ca must be PEM text or the path of a PEM file" }
  }
  const isPath = given !== "" && PemText.isPath(given)
  const name = isPath ? `tls.ca: the file ${JSON.stringify(given)}` : "tls.ca"
  try {
    const content = isPath ? readFileSync(String(given)) : given
    const pem = typeof content === "string" ? content : TextFile.decode(content)
    if (pem === undefined) return { problem: `${name}: ${PemText.notUtf8}` }
    const problem = caProblem(pem)
    return problem === undefined ? { pem } : { problem: `${name}: ${problem}` }
  } catch (error) {
    return { problem: `tls.ca must be PEM text or the path of a PEM file, which cannot be read: ${describe(error)}` }
  }
}
