/**
 * A hash of all keys at a revision. Servers with the same state compute the same number. The store
 * is read page by page, so that the server answers other requests in between.
 */
import * as Effect from "effect/Effect"
import { crc32 } from "node:zlib"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import { keyValue } from "../../../layers/kv/full-path/Operations.ts"
import { Output } from "../../../layers/wire/MessageBytes.ts"
import type { RaftNode } from "../../../services/RaftNode.ts"
import type { EtcdError } from "../Errors.ts"
import * as LocalState from "../LocalState.ts"
import { after, emptyRevision } from "./Operations.ts"

const itemsPerPage = 1000
const noBytes = new Uint8Array(0)

/** The hash of an empty store. It is not 0, because clients take 0 for a missing hash. */
const emptyHash = 1

/** Hashes this server's keys as they were at `revision`, or as they are now if `revision` is 0. */
export const compute = Effect.fnUntraced(function*(
  node: RaftNode["Service"],
  revision: number
): Effect.fn.Return<{ readonly hash: number; readonly revision: number }, EtcdError> {
  if (BigInt(revision) === emptyRevision) return { hash: emptyHash, revision }
  const store = StoreAccess.direct(node)
  let from: Uint8Array = noBytes
  let hash = emptyHash
  let at = revision
  while (true) {
    const operation = {
      _tag: "Get",
      keys: { from, to: noBytes },
      limit: itemsPerPage,
      revision: at
    } as const
    const { result, revision: last } = yield* LocalState.read(store.readStale({ _tag: "Run", operation }, ["Done"]))
    if (result._tag !== "Got") return yield* Effect.die(new Error(`the store answered ${result._tag}`))
    const out = new Output()
    for (const item of result.items) keyValue.write(out, item)
    hash = crc32(out.done(), hash)
    at ||= last
    const end = result.items.at(-1)
    if (!result.more || end === undefined) return { hash, revision: at }
    from = after(end.key)
  }
})
