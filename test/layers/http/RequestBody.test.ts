import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as RequestBody from "../../../src/layers/http/RequestBody.ts"

/** A request whose body arrives byte by byte, always in the same array. */
const slowRequest = (bytes: Uint8Array, headers: Record<string, string>) => {
  const piece = new Uint8Array(1)
  let at = 0
  const body = new ReadableStream<Uint8Array>(
    {
      pull: (controller) => {
        if (at === bytes.length) return controller.close()
        piece[0] = bytes[at++] ?? 0
        controller.enqueue(piece)
      }
    },
    { highWaterMark: 0 }
  )
  const init: RequestInit & { readonly duplex: "half" } = { method: "PUT", headers, body, duplex: "half" }
  return HttpServerRequest.fromWeb(new Request("http://127.0.0.1/", init))
}

it.effect("a body whose bytes arrive one by one keeps none of these pieces in memory", () =>
  Effect.gen(function*() {
    const bytes = Uint8Array.from({ length: 1000 }, (_, i) => i)
    for (const headers of [{ "content-length": "1000" }, { "transfer-encoding": "chunked" }]) {
      const read = yield* RequestBody.read(slowRequest(bytes, headers), 1000)
      assert(read._tag === "Read")
      assert.deepStrictEqual(Uint8Array.from(read.bytes), bytes)
    }
    const tooLong = yield* RequestBody.read(slowRequest(bytes, { "transfer-encoding": "chunked" }), 999)
    assert.strictEqual(tooLong._tag, "TooLong")
  }))
