/** Tells the operator when this server can't store the disk ids that it knows for its peers. */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { Storage, StorageError } from "../../../services/Storage.ts"

/** Logs the first failed write of the peers' disk ids, and the first success after it. */
export const withFailureLog = (id: NodeId, { rememberDisks }: Pick<Storage["Service"], "rememberDisks">) => {
  let isFailing = false
  const failed = ({ message }: StorageError) =>
    Effect.suspend(() => {
      if (isFailing) return Effect.void
      isFailing = true
      const text =
        "this server cannot write down the disks of the other servers: until it can, it refuses servers that it does not know, and takes no part if it is new; "
        + "it tries again by itself"
      return Effect.annotateLogs(Effect.logError(text), { node: id, problem: message })
    })
  const succeeded = Effect.suspend(() => {
    if (!isFailing) return Effect.void
    isFailing = false
    return Effect.annotateLogs(Effect.logInfo("this server can write down the disks of the other servers again"), {
      node: id
    })
  })
  const said: Storage["Service"]["rememberDisks"] = (known) =>
    rememberDisks(known).pipe(Effect.tapError(failed), Effect.tap(succeeded))
  return { rememberDisks: said }
}
