/** Writes of one key under the conditions of a request (`Conditions.ts`). */
import * as Effect from "effect/Effect"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import * as Conditions from "../Conditions.ts"
import * as Errors from "../Errors.ts"
import { bad, type Node, parseSession, type SessionHeaders, write as writeInSession } from "../RequestOptions.ts"
import type { Request } from "../Responses.ts"

/** A write request without its key and its value. */
export interface Asked {
  readonly request: Request
  readonly query: { readonly "if-revision"?: string }
  readonly headers: SessionHeaders
}

const manyInSession =
  "titan-session: a write in a session can test only one revision; give one entity tag in If-Match, If-None-Match: *, or if-revision"

/**
 * Writes a key if its revision meets the conditions of the request. A command of the store can test
 * only one revision. So if the conditions allow several, this reads the key and tests the revision
 * that it finds. If another write comes in between, it retries with the new revision. An attempt
 * thus fails only when another write has succeeded.
 */
export const write = Effect.fnUntraced(
  function*(node: Node, { headers, query, request }: Asked, command: StoreAccess.KeyCommand) {
    const sequenced = yield* parseSession(headers)
    const send = (sent: StoreAccess.KeyCommand) =>
      writeInSession(node, sequenced, (target) => StoreAccess.textKeys(target).change(sent))
    const asked = query["if-revision"]
    const condition = yield* Conditions.ofWrite(request, asked === undefined ? undefined : Number(asked))
    if (condition === undefined) return yield* send(command)
    const candidates = Conditions.candidates(condition)
    const isSingle = candidates?.length === 1
    if (sequenced !== undefined && !isSingle && candidates?.length !== 0) return yield* bad(manyInSession)
    let revision = isSingle ? candidates[0] : undefined
    for (;;) {
      revision ??= yield* presentRevision(node, command.key)
      const refusal = Conditions.refusal(condition, revision)
      if (refusal !== undefined) return yield* refusal
      const result = yield* send({ ...command, ifRevision: revision })
      if (result._tag !== "RevisionMismatch") return result
      // Don't retry in a session. The retry would have the same sequence number, so the store would
      // only repeat its first answer.
      if (sequenced !== undefined) {
        return yield* Conditions.refusal(condition, result.revision) ?? new Errors.RevisionMismatch(result)
      }
      revision = result.revision
    }
  }
)

const presentRevision = (node: Node, key: string) =>
  Effect.map(
    StoreAccess.textKeys(node).read({ _tag: "Get", key }),
    (found) => found._tag === "Found" ? found.revision : 0
  )
