import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import { adapt } from "../../../../src/services/adapters/NodeMachine.ts"
import * as Envelope from "../../../../src/services/machine/encoding/Envelope.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import { queriedDirectly } from "../../../../src/services/machine/requests/Reception.ts"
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

it.effect("a direct query with an envelope reads the state when it runs", () =>
  Effect.gen(function*() {
    let answer = 1
    const machine = yield* Effect.provide(StateMachine, versionOf(2, { respond: () => answer }).layer)
    const lazy = queriedDirectly(machine).query(Envelope.join(Envelope.head(2, 2, new Uint8Array(8)), query))
    answer = 2
    const bytes = yield* lazy
    assert.deepEqual(Envelope.splitReply(bytes)?.reply, replyOf(2))
  }))
