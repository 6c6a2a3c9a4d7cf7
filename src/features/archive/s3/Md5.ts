/** Computes the header `Content-MD5`, without which a bucket with Object Lock refuses a PUT. */
import Crypto from "node:crypto"
import { setImmediate } from "node:timers/promises"

/** MD5 runs on the event loop, so other work gets a turn after this many bytes. */
const stepBytes = 256 << 10

const begin = (): Crypto.Hash | undefined => {
  try {
    return Crypto.createHash("md5")
  } catch {
    return undefined
  }
}

/**
 * Returns the header for `body`, or no header if Node has no MD5, as in FIPS mode. Uploads to
 * buckets without Object Lock still work then.
 */
export const headerOf = async (body: Uint8Array): Promise<Readonly<Record<string, string>>> => {
  const hash = begin()
  if (hash === undefined) return {}
  for (let at = 0; at < body.length; at += stepBytes) {
    if (at > 0) await setImmediate()
    hash.update(body.subarray(at, at + stepBytes))
  }
  return { "content-md5": hash.digest("base64") }
}
