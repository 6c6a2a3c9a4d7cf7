import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

const texts = { command: Schema.String, result: Schema.String, query: Schema.String, answer: Schema.String }

it.effect.each([1, 2])(
  "a program's own target gets each request of version %i in a buffer of its own",
  (version) =>
    Effect.gen(function*() {
      const sent: Array<Uint8Array> = []
      const send = (request: Uint8Array) => Effect.fail(sent.push(request))
      const target = { propose: send, read: send, readStale: send }
      const { propose, read, readStale } = StateMachine.protocol({ ...texts, version }).on(target)
      // The first hundred values don't take the fast way.
      for (let n = 0; n < 50; n++) yield* Effect.all([propose("a"), read("b"), readStale("c")], { mode: "result" })
      assert.lengthOf(sent, 150)
      assert.deepStrictEqual(sent.map(({ buffer }) => buffer.byteLength), sent.map(({ length }) => length))
    })
)
