import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type { AnySchema } from "../../../../src/services/machine/requests/Layouts.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { refusalOf, run, serving, take } from "./programs.ts"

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

const shop = (fields: Record<string, AnySchema>, answer: AnySchema = Schema.Int) =>
  StateMachine.make({
    command: Schema.Struct({ cents: Schema.Int, ...fields }),
    result: Schema.Int,
    query: Schema.Void,
    answer,
    state: Schema.Int,
    initial: 0,
    apply: (total, { cents }) => ({ state: total + cents, result: cents }),
    respond: (total) => total
  })

const Old = shop({})
const New = shop({ discount: Schema.optionalKey(Schema.Int) }, Schema.String)
const discounted = { cents: 1000, discount: 300 }

const wrapped = (change: (bytes: Uint8Array) => Uint8Array) => ({
  layer: Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (machine): StateMachine.Service => ({
      ...machine,
      apply: (commands) => machine.apply(commands.map((one) => ({ ...one, command: change(one.command) }))),
      query: (query) => Effect.withSpan(machine.query(query), "query")
    }))
  ).pipe(Layer.provide(Old.layer))
})

describe.each([undefined, "shop"])("a client with other schemas than the machine %s", (name) => {
  it.effect.each([["the client", Old], ["both sides", wrapped((bytes) => bytes)]] as const)(
    "is refused although the program has wrapped the functions of %s",
    ([, served]) =>
      Effect.gen(function*() {
        const { client } = yield* serving(served, name)
        const traced = {
          propose: (bytes: Uint8Array) => Effect.withSpan(client.propose(bytes), "propose"),
          read: (bytes: Uint8Array) => Effect.withSpan(client.read(bytes), "read"),
          readStale: (bytes: Uint8Array) => Effect.withSpan(client.readStale(bytes), "readStale"),
          subscribe: client.subscribe?.bind(client)
        }
        const { propose, read, readStale, watch } = New.on(traced, name)
        assert.match((yield* refusalOf(propose(discounted))).message, /^not applied: .*does not know.*discount/)
        for (const request of [read(), readStale(), take(watch())]) {
          assert.match(String(yield* refusalOf<unknown, unknown>(request)), /cannot read the answer/)
        }
        assert.strictEqual(yield* run(propose({ cents: 5 })), 5)
        assert.strictEqual(yield* run(Old.on(traced, name).read()), 5)
      })
  )
})

it.effect("a typed client that changes the bytes of its commands is told to leave them alone", () =>
  Effect.gen(function*() {
    const { client } = yield* serving(wrapped((bytes) => bytes.toReversed()), undefined)
    const reversing = { ...client, propose: (bytes: Uint8Array) => client.propose(bytes.toReversed()) }
    const { message } = yield* refusalOf(Old.on(reversing).propose({ cents: 5 }))
    assert.match(message, /^not applied: .*must pass the bytes unchanged/)
    assert.strictEqual(yield* run(Old.on(client).read()), 0)
  }))
