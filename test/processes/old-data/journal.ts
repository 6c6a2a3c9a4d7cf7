/** A machine of `StateMachine.make` that runs alone, without the store. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import assert from "node:assert/strict"
import type * as Index from "../../../src/index.ts"
import type { Version } from "../releases.ts"
import { type Application, deadlineMs, indexOf, tailText } from "./Application.ts"

const journalOf = ({ StateMachine }: typeof Index) =>
  StateMachine.make({
    command: Schema.String,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Array(Schema.String),
    state: Schema.Array(Schema.String),
    initial: [],
    apply: (lines, line) => ({ state: [...lines, line], result: lines.length }),
    respond: (lines) => lines
  })

const connect = Effect.fnUntraced(function*(version: Version, endpoints: ReadonlyArray<string>) {
  const titan = yield* Effect.promise(() => indexOf(version))
  const services = yield* Layer.build(titan.RaftClientHttp.layer({ endpoints, deadlineMs }))
  return journalOf(titan).on(Context.get(services, titan.RaftClient.RaftClient))
})

export const application: Application<string> = {
  name: "journal",
  levelOf: ({ level }) => level >= 5 ? level : 0,
  serve: async (version, options) => {
    const titan = await indexOf(version)
    return Effect.runPromise(Layer.launch(titan.Server.layer({ ...options, stateMachine: journalOf(titan).layer })))
  },
  connect: async (release, endpoints) => {
    const { propose } = await Effect.runPromise(Scope.provide(connect(release, endpoints), Scope.makeUnsafe()))
    return {
      store: (batch) => Effect.runPromise(Effect.as(propose(batch), batch)),
      sendTail: () => Effect.runPromise(propose(tailText))
    }
  },
  check: (version, { endpoints, hasTail, receipts }) =>
    Effect.runPromise(Effect.scoped(Effect.gen(function*() {
      const journal = yield* connect(version, endpoints)
      const lines = hasTail ? [...receipts, tailText] : receipts
      assert.deepEqual(yield* journal.read(), lines)
      assert.equal(yield* journal.propose("new"), lines.length)
    })))
}
