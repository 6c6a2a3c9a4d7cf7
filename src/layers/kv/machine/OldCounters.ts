/**
 * Refuses the counters of a client of Titan 0.7.0 in a restored or recovered cluster. Such a client
 * adds no base (`CounterBase.ts`), so it would repeat the numbers that the lost cluster gave out.
 * The leader refuses it before the log, because what a stored transaction computes must not change.
 */
import { Buffer } from "node:buffer"
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import * as RestoredId from "../../wire/RestoredId.ts"
import { codecs, decoded, extensionKind, isNew, type Timeline } from "../full-path/Messages.ts"
import type { Operation } from "../full-path/Operations.ts"
import { prefixOf } from "../ReservedPrefixes.ts"
import { unwrap } from "../rights/Scope.ts"
import { invalid } from "../store/Results.ts"

const prefix = Buffer.from(prefixOf("counters"))

const message = "this client would repeat numbers of a counter, because the cluster was restored or recovered: "
  + "upgrade the client to Titan 0.8.0 or later"

const changesCounter = (operation: Operation): boolean =>
  operation._tag === "Put" && prefix.equals(operation.key.subarray(0, prefix.length))

/** Returns the reply to a command that takes numbers without a base, or else `undefined`. */
export const refusalOf = (given: Uint8Array, timeline: Timeline | undefined): Uint8Array | undefined => {
  if (timeline === undefined || !isNew(given) || !RestoredId.hasPresentFormat(timeline.clusterId)) return undefined
  const { bytes } = unwrap(given)
  // Search the bytes first, so that the leader decodes no other transaction.
  if (bytes[0] === extensionKind || !Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(prefix)) {
    return undefined
  }
  // A client that adds the base wraps its `Write` in `InTimeline`.
  const command = decoded(codecs.command, bytes)
  return command?._tag === "Write" && command.operation._tag === "Txn" && command.operation.then.some(changesCounter)
    ? Reply.success(codecs.result.encode(invalid(message)))
    : undefined
}
