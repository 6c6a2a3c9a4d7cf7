/**
 * Parses quotas. A quota limits the bytes of a part of the store, such as a key prefix or a queue,
 * and is written as `PART=SIZE`.
 */
import { formatPart, parsePart, type Part, type Problem } from "../../../services/machine/interface/Rights.ts"
import * as ByteSize from "../../../support/ByteSize.ts"

export interface Quota {
  readonly part: Part
  readonly bytesMax: number
}

const withoutQuota: { readonly [K in Part["kind"]]?: string } = {
  everything: "the whole store has its own limit; set --store-bytes-max (storeBytesMax)",
  database: "a database has its own limit; set --database-bytes-max, or its option bytesMax",
  machine: "a state machine has no keys in the store; limit its state with its own isFullFor"
}

const parse = (text: string): Quota | Problem => {
  const at = text.lastIndexOf("=")
  if (at === -1) return { problem: "expected PART=SIZE, such as shop/=100MiB or queue:emails=1GiB" }
  const part = parsePart(text.slice(0, at))
  if ("problem" in part) return part
  const problem = withoutQuota[part.kind]
  if (problem !== undefined) return { problem }
  const bytesMax = ByteSize.parse(text.slice(at + 1))
  return bytesMax === undefined || bytesMax === 0
    ? { problem: "expected a size above 0 in bytes, or with KiB, MiB, GiB, kB, MB or GB, such as 100MiB" }
    : { part, bytesMax }
}

/** Parses the quotas of a server. If one is invalid, the message begins by quoting it. */
export const parseAll = (texts: ReadonlyArray<string>): ReadonlyArray<Quota> | Problem => {
  const quotas = new Map<string, Quota>()
  for (const text of texts) {
    const quota = parse(text)
    if ("problem" in quota) return { problem: `${JSON.stringify(text)}: ${quota.problem}` }
    const name = formatPart(quota.part)
    if (quotas.has(name)) return { problem: `${JSON.stringify(text)}: this part has a quota already; give only one` }
    quotas.set(name, quota)
  }
  return [...quotas.values()]
}
