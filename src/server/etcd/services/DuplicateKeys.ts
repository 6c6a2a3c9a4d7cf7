/**
 * Refuses transactions that may change a key twice, exactly where etcd does. Programs rely on the
 * error, and also on the two cases that etcd overlooks. One is a delete whose range extends to the
 * end of all keys. The other involves two nested transactions: the first puts a key, and the second
 * deletes it.
 */
import type { Operation } from "../../../layers/kv/full-path/Operations.ts"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import { contains, type Range, toRange } from "../../../layers/kv/store/Reads.ts"
import * as Errors from "../Errors.ts"

/** The keys that operations put, and the ranges that they delete. */
interface Changes {
  readonly puts: ReadonlySet<string>
  readonly deletes: ReadonlyArray<Range>
}

/** Throws if one of `operations` puts a key that another one also puts or deletes. */
export const check = (operations: ReadonlyArray<Operation>): Changes => {
  const puts = new Set<string>()
  const deletes = operations.flatMap((one) =>
    one._tag === "Delete" && one.keys.to?.length !== 0 ? [toRange(one.keys)] : []
  )
  const add = (key: string, isAllowedTwice = false): void => {
    if ((puts.has(key) && !isAllowedTwice) || deletes.some((keys) => contains(keys, key))) throw Errors.duplicateKey()
    puts.add(key)
  }
  for (const one of operations) {
    if (one._tag !== "Txn") continue
    const chosen = check(one.then)
    const other = check(one.else)
    for (const key of chosen.puts) add(key)
    // Both branches may put the same key, because only one of them runs.
    for (const key of other.puts) add(key, chosen.puts.has(key))
    for (const range of [...chosen.deletes, ...other.deletes]) deletes.push(range)
  }
  for (const one of operations) if (one._tag === "Put") add(ByteKeys.ofBytes(one.key))
  return { puts, deletes }
}
