import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Envelope from "../../../../src/services/machine/encoding/Envelope.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

const schemas = {
  command: Schema.TaggedUnion({ Add: { by: Schema.Int }, Reset: {}, Break: {} }),
  result: Schema.Int,
  query: Schema.Literals(["total", "secret"]),
  answer: Schema.Int
}

const roles: StateMachine.NeededRoles<typeof schemas.command.Type, typeof schemas.query.Type>["roles"] = {
  command: ({ _tag }) => {
    if (_tag === "Break") throw new Error("broken")
    return _tag === "Reset" ? "admin" : undefined
  },
  query: (query) => query === "secret" ? "write" : undefined
}

const Counter = StateMachine.make({
  ...schemas,
  state: Schema.Int,
  initial: 0,
  apply: (total) => ({ state: total, result: total }),
  respond: (total) => total,
  roles
})

const Total = StateMachine.protocol({ ...schemas, roles })

/** Returns the bytes of a request, as they reach the machine. */
const sent = (ask: (target: StateMachine.Target<Uint8Array, Uint8Array>) => Effect.Effect<unknown, unknown>) =>
  Effect.map(
    Effect.flip(ask({ propose: Effect.fail, read: Effect.fail })),
    (bytes) => Envelope.strip(bytes as Uint8Array)
  )

describe("the roles of a typed state machine", () => {
  it.effect("are found out from its commands and queries", () =>
    Effect.gen(function*() {
      const made = yield* Effect.provide(StateMachine.StateMachine, Counter.layer)
      const served = Total.serve({
        apply: () => 0,
        respond: () => 0,
        snapshot: made.snapshot,
        restore: made.restore
      })
      const command = (value: typeof schemas.command.Type) => sent((target) => Counter.on(target).propose(value))
      const query = (value: typeof schemas.query.Type) => sent((target) => Counter.on(target).read(value))
      for (const { roleFor } of [made, served]) {
        assert.isUndefined(roleFor?.("command", yield* command({ _tag: "Add", by: 1 })))
        assert.strictEqual(roleFor?.("command", yield* command({ _tag: "Reset" })), "admin")
        assert.strictEqual(roleFor?.("query", yield* query("secret")), "write")
        assert.isUndefined(roleFor?.("query", yield* query("total")))
      }
    }))

  it.effect("are the highest if the function throws, and the usual ones for a request that nobody can read", () =>
    Effect.gen(function*() {
      const { roleFor } = yield* Effect.provide(StateMachine.StateMachine, Counter.layer)
      const broken = yield* sent((target) => Counter.on(target).propose({ _tag: "Break" }))
      assert.strictEqual(roleFor?.("command", broken), "admin")
      assert.isUndefined(roleFor?.("command", Uint8Array.of(0, 0, 0)))
    }))
})
