/**
 * `POST /v1/txn`: runs a transaction. One that only reads is a query, and adds nothing to the log.
 */
import * as Effect from "effect/Effect"
import type { Tokens } from "../../../layers/http/Tokens.ts"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import type { StoreAnswer } from "../../../layers/kv/full-path/Messages.ts"
import { mayWrite, type Operation } from "../../../layers/kv/full-path/Operations.ts"
import * as AccessControl from "../AccessControl.ts"
import * as JsonBody from "../JsonBody.ts"
import { type Node, parseSession, type SessionHeaders, write } from "../RequestOptions.ts"
import type { Request } from "../Responses.ts"
import * as SlicedJson from "../store/SlicedJson.ts"
import { parseTxn, TxnJson } from "../store/TxnJson.ts"

export interface Options {
  readonly valueBytesMax: number
  readonly tokens?: Tokens | undefined
}

/**
 * The longest body of a transaction. It is about twice the limit for one value, because base64
 * makes values a third longer, and keys may have JSON escapes.
 */
export const bodyBytesMax = ({ valueBytesMax }: Options): number => 2 * valueBytesMax + (64 << 10)

const respond = (operation: Operation) => ({ result, revision }: Extract<StoreAnswer, { readonly _tag: "Done" }>) =>
  result._tag === "Ran"
    ? SlicedJson.respond(SlicedJson.result(operation, result, revision))
    : Effect.die(new Error(`the store answered ${result._tag} to a transaction`))

export const run = Effect.fnUntraced(function*(
  node: Node,
  options: Options,
  request: Request,
  headers: SessionHeaders
) {
  const operation = parseTxn(yield* JsonBody.readLong(request, TxnJson, bodyBytesMax(options)))
  const onDone = Effect.flatMap(respond(operation))
  if (!mayWrite(operation)) {
    return yield* onDone(StoreAccess.direct(node).read({ _tag: "Run", operation }, ["Done"]))
  }
  const refused = options.tokens === undefined
    ? undefined
    : AccessControl.refuseRole(options.tokens, request, "write", "part")
  if (refused !== undefined) return yield* refused
  return yield* write(
    node,
    yield* parseSession(headers),
    (target) => onDone(StoreAccess.direct(target).write({ _tag: "Write", operation }, ["Done"]))
  )
})
