import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

const Untagged = Schema.Union([Schema.Struct({ add: Schema.Int }), Schema.Struct({ set: Schema.Int })])

it.each(["command", "result", "query", "answer", "state", "event"])("names the structs without a tag in %s", (name) => {
  const make = () =>
    StateMachine.make({
      command: Schema.Int,
      result: Schema.Int,
      query: Schema.Int,
      answer: Schema.Int,
      state: Schema.Int,
      initial: 0,
      apply: (state) => ({ state, result: 0 }),
      respond: () => 0,
      [name]: Schema.Struct({ changes: Schema.Array(Untagged) })
    })
  assert.throws(make, /\{ add \} and \{ set \} have no tag.*Schema\.TaggedUnion/)
})

it("explains other members that look alike, also in a recursive schema", () => {
  const Tree: Schema.Codec<unknown> = Schema.Union([Schema.Array(Schema.Int), Schema.Array(Schema.suspend(() => Tree))])
  assert.throws(() => StateMachine.codec(Tree), /two arrays.*Schema\.TaggedUnion/)
})
