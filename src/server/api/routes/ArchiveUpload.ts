/**
 * `POST /v1/archive/snapshot`: uploads a new snapshot to the archive, the external storage from
 * which an operator can restore the cluster. An operator uses it, for example, to replace a damaged
 * snapshot there.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { SnapshotFailed } from "../../../services/errors/RaftErrors.ts"
import { noQuery } from "../../../services/node/reads/NoQuery.ts"
import type { Service } from "../../../services/RaftNode.ts"
import { BadRequest, type UploadedSnapshot } from "../Api.ts"
import { atFollower } from "../RequestOptions.ts"

/**
 * Takes a snapshot and uploads it to the archive. It is `undefined` on a server without an archive.
 */
export type Upload = Effect.Effect<typeof UploadedSnapshot.Type, Error> | undefined

export const Upload: Context.Reference<Upload> = Context.Reference<Upload>("titan/layers/api/ArchiveUpload", {
  defaultValue: () => undefined
})

export const answer = Effect.fnUntraced(function*(node: Service, upload: Upload) {
  if (upload === undefined) {
    return yield* new BadRequest({ message: "this server has no archive; ask one that runs with --archive" })
  }
  // Catch up with the leader first. Otherwise the new snapshot could be older than the damaged one
  // that it should replace.
  yield* Effect.mapError(node.read(noQuery, { consistency: "follower" }), atFollower)
  return yield* Effect.mapError(
    upload,
    ({ message }) => new SnapshotFailed({ message: `could not upload a snapshot to the archive: ${message}` })
  )
})
