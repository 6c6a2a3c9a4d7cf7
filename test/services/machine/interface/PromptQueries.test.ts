import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import { adapt } from "../../../../src/services/adapters/NodeMachine.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { versionOf } from "../typed/versions.ts"

const query = codec(Schema.Void).encode(undefined)
const replyOf = (answer: number) => Reply.success(codec(Schema.Int).encode(answer))

it.effect("a machine of make answers its node without a fiber, and its own query stays lazy", () =>
  Effect.gen(function*() {
    let answer = 1
    const machine = yield* Effect.provide(StateMachine, versionOf(1, { respond: () => answer }).layer)
    const prompt = adapt(machine).ask(query, undefined)
    const lazy = machine.query(query)
    answer = 2
    assert.isTrue(Exit.isExit(prompt))
    assert.deepEqual([yield* prompt, yield* lazy], [replyOf(1), replyOf(2)])
  }))
