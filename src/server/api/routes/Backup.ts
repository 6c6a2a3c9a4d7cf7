/**
 * `GET /v1/snapshot`: a backup of this server's state at one log index, while the server keeps
 * working. The response is a snapshot as it is on disk (`SnapshotFormat.ts`), sent in pieces. It is
 * the file that `titan snapshot save` writes and `restore` reads.
 */
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as Scope from "effect/Scope"
import * as Backup from "../../../services/node/Backup.ts"
import { noQuery } from "../../../services/node/reads/NoQuery.ts"
import type { ReadUnconfirmed, Service, SnapshotFailed, Stopped } from "../../../services/RaftNode.ts"
import { atFollower } from "../RequestOptions.ts"
import type { Answer } from "../Responses.ts"

const takeAndSend = Effect.fnUntraced(function*(
  node: Service
): Effect.fn.Return<Answer, SnapshotFailed | Stopped | ReadUnconfirmed, Scope.Scope> {
  const reader = yield* Backup.open(node)
  const { last, sizeBytes } = reader.snapshot
  // If the disk fails, the response ends early. The client can tell from `Content-Length`.
  return HttpServerResponse.stream(Backup.bytesOf(reader), {
    contentType: "application/octet-stream",
    contentLength: sizeBytes,
    headers: { "titan-snapshot-index": String(last.index) }
  })
})

/**
 * Answers with a snapshot that is at least as fresh as a read with the same `consistency`.
 * "follower" includes everything that was acknowledged before the request. "stale" asks no other
 * server. This works with every state machine.
 */
export const answer = (node: Service, consistency: "follower" | "stale") =>
  consistency === "stale"
    ? takeAndSend(node)
    : Effect.andThen(Effect.mapError(node.read(noQuery, { consistency }), atFollower), takeAndSend(node))
