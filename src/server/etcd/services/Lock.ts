/**
 * The service `Lock` of the etcd v3 protocol, for client libraries that don't implement locks
 * themselves.
 */
import * as Effect from "effect/Effect"
import * as Errors from "../Errors.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, unary } from "../Method.ts"
import { run } from "./Kv.ts"
import * as LockQueue from "./LockQueue.ts"

const lock = unary({
  path: "/v3lockpb.Lock/Lock",
  routes: ["/v3/lock/lock"],
  request: Messages.LockRequest,
  response: Messages.LockResponse,
  needs: somewhere("write", LockQueue.denied)
}, ({ lease, name }, call) =>
  LockQueue.acquire(call, { name, lease }).pipe(
    Effect.map(({ place, revision }) => ({ header: call.header(revision), key: place.key })),
    Effect.mapError(LockQueue.toError)
  ))

const unlock = unary(
  {
    path: "/v3lockpb.Lock/Unlock",
    routes: ["/v3/lock/unlock"],
    request: Messages.UnlockRequest,
    response: Messages.UnlockResponse,
    needs: somewhere("write", LockQueue.denied)
  },
  ({ key }, call) =>
    (key.length === 0 ? Effect.fail(Errors.emptyKey()) : run(call, { _tag: "Delete", keys: { from: key } }, "Deleted"))
      .pipe(
        Effect.map(({ revision }) => ({ header: call.header(revision) })),
        Effect.mapError(LockQueue.toError)
      )
)

export const methods: ReadonlyArray<Method> = [lock, unlock]
