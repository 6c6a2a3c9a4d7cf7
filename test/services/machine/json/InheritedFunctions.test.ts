/** Tests state machines that take a name of `Object.prototype` for a key of their own. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

type Users = Record<string, Record<string, unknown>>

const setField = (state: Users, [name, field]: readonly [string, string]): boolean => {
  const user = state[name] ??= {}
  user[field] = []
  return state.constructor === Object && state.hasOwnProperty(name)
}

const users = { initial: {}, apply: setField, query: setField }

describe("a write to a function that the state inherits", () => {
  it.effect("fails, and leaves the function as it was", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithMachines({ users })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      const client = PlainMachine.on<typeof users, unknown, unknown>(cluster.client, "users")
      assert.isTrue(yield* whileTimePasses(client.propose(["ada", "orders"])))
      const writes = [["constructor", "orders"], ["toString", "orders"], ["constructor", "entries"]] as const
      for (const [name, field] of writes) {
        const inherited: object = Reflect.get({}, name)
        const before = Object.getOwnPropertyDescriptors(inherited)
        for (const ask of [client.propose, client.read]) {
          const failed = yield* whileTimePasses(Effect.flip(ask([name, field])))
          assert.include(String(failed), `the state has no property "${name}"`)
          assert.deepStrictEqual(Object.getOwnPropertyDescriptors(inherited), before)
        }
      }
      assert.isTrue(yield* whileTimePasses(client.propose(["ben", "entries"])))
    }))
})
