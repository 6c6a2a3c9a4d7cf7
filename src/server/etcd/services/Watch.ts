/**
 * The service `Watch` of the etcd v3 protocol: several watches in one stream.
 *
 * Each watch subscribes to this server's own store, so it survives a change of the leader. If this
 * server loses contact with the leader for long, the stream ends, and the client continues at
 * another server.
 *
 * A client that reads slowly delays only its own watches. Each watch keeps at most one message in
 * memory. A watch that falls too far behind ends, because the changes it needs have been compacted.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { EtcdError } from "../Errors.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, streaming } from "../Method.ts"
import { endOnFailure, type WatchResponse, WatchSession } from "./WatchSession.ts"

const watch = streaming({
  kind: "bidi",
  path: "/etcdserverpb.Watch/Watch",
  routes: ["/v3/watch"],
  request: Messages.WatchRequest,
  response: Messages.WatchResponse,
  long: "events",
  needs: somewhere("read")
}, (requests, call) =>
  Stream.unwrap(Effect.gen(function*() {
    const responses = yield* Queue.bounded<WatchResponse, EtcdError>(1)
    const session = new WatchSession(call, responses, yield* Effect.scope)
    const served = Stream.runForEach(requests, ({ requestUnion }) => session.accept(requestUnion))
    // The watches go on if the client sends no further requests.
    for (const work of [served, session.tellProgress]) {
      yield* Effect.forkScoped(endOnFailure(responses)(work))
    }
    return Stream.fromQueue(responses)
  })))

export const methods: ReadonlyArray<Method> = [watch]
