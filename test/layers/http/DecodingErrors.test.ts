import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { once } from "node:events"
import { WebSocket } from "ws"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as FakeNode from "../fakeNode.ts"
import { withLog } from "../peerNode.ts"

// This fails if Effect changes the text that the filter matches.
it.live("a malformed RPC message gets an answer, and the server logs no error", () =>
  withLog((lines) =>
    Effect.gen(function*() {
      const url = yield* FakeNode.serve(FakeNode.make(), ClientHttp.layer({ urlOf: () => undefined }))
      const socket = new WebSocket(`${url.replace("http", "ws")}/rpc`)
      yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))
      yield* Effect.promise(() => once(socket, "open"))
      socket.send(Uint8Array.of(3, 255, 255, 255))
      yield* Effect.promise(() => once(socket, "message"))
      assert.isEmpty((yield* Queue.clear(lines)).filter(({ level }) => level === "Error"))
    })
  ))
