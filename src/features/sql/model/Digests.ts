/**
 * Hashes the rows that a statement has returned. If its transaction runs again, the hash shows
 * whether the statement still returns the same rows.
 */
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"
import { Output } from "../../../layers/wire/MessageBytes.ts"
import { codeOf } from "./SqlText.ts"
import { type Value, value } from "./Values.ts"

const rowBytes = (row: ReadonlyArray<Value>): Uint8Array => {
  const out = new Output()
  for (const one of row) value.write(out, one)
  return out.done()
}

/**
 * Returns a hash of a statement's rows. Without `order by`, the hash ignores their order, because
 * versions of SQLite may return them in different orders.
 */
export const digestOf = (sql: string, rows: ReadonlyArray<ReadonlyArray<Value>>): Uint8Array => {
  const encoded = rows.map(rowBytes)
  if (rows.length > 1 && !/\border\s+by\b/i.test(codeOf(sql))) encoded.sort(Buffer.compare)
  return encoded.reduce((hash, row) => hash.update(row), createHash("sha256")).digest().subarray(0, 16)
}
