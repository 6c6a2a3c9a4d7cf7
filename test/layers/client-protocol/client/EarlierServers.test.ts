import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import { adapted } from "../../../../src/layers/client-protocol/client/EarlierServers.ts"
import { type Connection, ofNode } from "../../../../src/services/client/Connection.ts"
import { passingAll } from "../../../../src/services/composition/Marks.ts"
import { stripAddressed } from "../../../../src/services/machine/encoding/Envelope.ts"
import { unreadable } from "../../../../src/services/machine/encoding/Reply.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { refusalOf, run, serving, take } from "../../../services/machine/requests/programs.ts"

const counter = (version: number) => StateMachine.reducer({
  version,
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (sum, add) => sum + add
})
const First = counter(1)
const Second = StateMachine.upgrade(First, counter(2), { command: Math.abs })

const isBare = (request: Uint8Array): boolean => stripAddressed(request) === request

const bare = (request: Uint8Array): Uint8Array => {
  assert.isTrue(isBare(request))
  return request
}

describe("a server of version 0.3.0", () => {
  it.effect.each([{ name: undefined }, { name: "sum" }])(
    "serves old and new clients of the machine $name",
    ({ name }) =>
      Effect.gen(function*() {
        const node = (yield* serving(First, name)).node()
        const present = ofNode(node, () => undefined)
        const connection: Connection = adapted({
          ...present,
          status: Effect.map(present.status, (status) => ({ ...status, version: "0.3.0" })),
          propose: (asked) =>
            asked.every(({ command }) => isBare(command))
              ? present.propose(asked)
              : Effect.succeed([Exit.succeed(unreadable)]),
          read: (queries, consistency) => present.read(queries.map(bare), consistency),
          readStale: (query) => present.readStale(bare(query)),
          subscribe: (request) => node.subscribe(bare(request))
        })
        const client = passingAll(yield* RaftClient.make({ endpoints: ["n1"] }, () => Effect.succeed(connection)))
        for (const [i, machine] of [First, Second].entries()) {
          const { propose, read, readStale, watch } = machine.on(client, name)
          assert.strictEqual(yield* run(propose(1)), i + 1)
          assert.strictEqual(yield* run(read()), i + 1)
          assert.strictEqual((yield* run(readStale())).answer, i + 1)
          assert.deepStrictEqual(yield* run(take(watch())), [i + 1])
        }
        assert.deepInclude(yield* refusalOf(Second.on(client, name).propose(-1)), { reason: "TooNew" })
      })
  )
})
