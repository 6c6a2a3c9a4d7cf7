/** Formats the results of a transaction for people. */
import type { Item } from "../../server/api/store/Items.ts"
import * as KeyRanges from "../../server/api/store/KeyRanges.ts"
import type { ResultJson } from "../../server/api/store/TxnJson.ts"
import { counted } from "../../services/text/Wording.ts"
import * as KeyFormatting from "./KeyFormatting.ts"

const decodeValue = (base64 = ""): Uint8Array => KeyRanges.decodeBase64(base64)

/** Example: `config/port = 8080 (revision 7)`. */
const entry = ({ key = "", keyBase64, revision, value }: Item): string => {
  const name = KeyFormatting.key({ key, keyBytes: decodeValue(keyBase64) })
  return `${name}${value === undefined ? "" : ` = ${KeyFormatting.value(decodeValue(value))}`} (revision ${revision})`
}

const before = (entries: ReadonlyArray<Item>): string =>
  entries.length === 0 ? "" : `; before: ${entries.map(entry).join(", ")}`

/** Formats the result of one operation. All lines but the first are indented. */
const lines = (result: ResultJson): ReadonlyArray<string> => {
  if ("items" in result) {
    const { count, items, more } = result
    if (count === 0) return ["found no key"]
    const left = more ? `; here are the first ${items.length}` : ""
    return [`found ${counted(count, "key")}${left}`, ...items.map((item) => `  ${entry(item)}`)]
  }
  if ("results" in result) {
    const ran = result.succeeded ? "then" : "else"
    return [`ran the operations in ${ran}`, ...numbered(result.results).map((line) => `  ${line}`)]
  }
  if ("deleted" in result) return [`deleted ${counted(result.deleted, "key")}${before(result.previous ?? [])}`]
  return [`written${before(result.previous === undefined ? [] : [result.previous])}`]
}

const numbered = (results: ReadonlyArray<ResultJson>): ReadonlyArray<string> =>
  results.flatMap((result, i) => {
    const [first, ...others] = lines(result)
    return [`${i + 1}. ${first}`, ...others.map((line) => `   ${line}`)]
  })

/** Returns a numbered line for each operation that ran, and lines for the keys that it found. */
export const text = (revision: number, results: ReadonlyArray<ResultJson>): string =>
  [`revision ${revision}`, ...numbered(results)].join("\n")
