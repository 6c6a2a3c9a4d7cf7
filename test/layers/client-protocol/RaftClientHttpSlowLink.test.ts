/**
 * A client whose round trip is longer than an attempt, and than the shortest ping timeout.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import { calm, Link } from "../../chaos/Link.ts"
import * as FakeNode from "../fakeNode.ts"

it.live("a client with a long deadline gets the status over a round trip of 2.4 s", () =>
  Effect.gen(function*() {
    const url = yield* FakeNode.serve(FakeNode.make(), ClientHttp.layer({ urlOf: () => undefined }))
    const link = new Link(Number(new URL(url).port))
    const port = yield* Effect.acquireRelease(
      Effect.promise(() => link.open()),
      () => Effect.promise(() => link.close())
    )
    const delay = { ms: 1200, jitterMs: 0 }
    link.weather = { ...calm, forwardDelay: delay, backwardDelay: delay }
    const layer = RaftClientHttp.layer({ endpoints: [`http://127.0.0.1:${port}`], deadlineMs: 40_000 })
    const [answer] = yield* Context.get(yield* Layer.build(layer), RaftClient).status
    assert.strictEqual(answer?._tag, "Up", JSON.stringify(answer))
  }), 60_000)
