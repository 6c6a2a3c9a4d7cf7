/**
 * Refuses a worker of Titan 0.1.0 or 0.2.0 when it joins a queue. Such a worker moves jobs with its
 * own transactions, or misreads their steps. It waits for signals that no program sends any more,
 * so jobs would wait beside it without an error. The leader refuses it before the log, because what
 * a stored transaction computes must not change.
 */
import { Buffer } from "node:buffer"
import { codecs, decoded, extensionKind, isNew } from "../../../layers/kv/full-path/Messages.ts"
import type { Operation } from "../../../layers/kv/full-path/Operations.ts"
import { allQueues } from "../../../layers/kv/ReservedPrefixes.ts"
import { unwrap } from "../../../layers/kv/rights/Scope.ts"
import { invalid } from "../../../layers/kv/store/Results.ts"
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import { readsHistories } from "../model/QueueKeys.ts"
import { textOf } from "../model/QueueRecords.ts"

const folder = Buffer.from("/workers/")

const workerKey = new RegExp(`^${allQueues}[^/]*${folder}[^/]*$`)

const message = "this worker is too old for the servers: upgrade the client to Titan 0.7.0 or later"

/** Every later worker has a name that ends with `readsHistories`. */
const isOldJoin = (operation: Operation): boolean => {
  if (operation._tag === "Txn") return operation.then.some(isOldJoin) || operation.else.some(isOldJoin)
  if (operation._tag !== "Put" || operation.lease === undefined) return false
  const key = textOf(operation.key)
  return workerKey.test(key) && !key.endsWith(readsHistories)
}

/** Returns the reply to a command with which an old worker joins, and `undefined` for any other. */
export const refusalOf = (given: Uint8Array): Uint8Array | undefined => {
  if (!isNew(given)) return undefined
  const { bytes } = unwrap(given)
  // Search the bytes first, so that the leader decodes no other transaction.
  if (bytes[0] === extensionKind || !Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(folder)) {
    return undefined
  }
  const outer = decoded(codecs.command, bytes)
  const command = outer?._tag === "InTimeline" ? outer.command : outer
  return command?._tag === "Write" && isOldJoin(command.operation)
    ? Reply.success(codecs.result.encode(invalid(message)))
    : undefined
}
