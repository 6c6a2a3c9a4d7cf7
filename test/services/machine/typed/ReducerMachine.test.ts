import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashSet from "effect/HashSet"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

const Members = StateMachine.reducer({
  command: Schema.Void,
  state: Schema.HashSet(Schema.Struct({ id: Schema.String })),
  initial: HashSet.fromIterable(Array.from("abcdefgh", (id) => ({ _tag: "Add", id }))),
  apply: (members) => members
})

it.effect("the hash that can raise an alarm survives a restore that drops fields outside the schema", () =>
  Effect.gen(function*() {
    const { restore, snapshot, stateHashing } = yield* StateMachine.StateMachine
    const hashed = Effect.flatMap(stateHashing?.captureSorted ?? assert.fail("no hash"), Stream.mkUint8Array)
    const before = yield* hashed
    yield* restore(yield* snapshot)
    assert.deepStrictEqual(yield* hashed, before)
  }).pipe(Effect.provide(Members.layer)))
