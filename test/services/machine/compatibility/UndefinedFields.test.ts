import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../../../src/services/Machine.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { refusalOf, run, serving } from "../requests/programs.ts"

const note = Schema.optional(Schema.String)

/** Stores each payload as text that tells an `undefined` from an absent field. */
const shop = (added: Schema.Struct.Fields) => {
  const Item = Schema.Struct({ gift: note, ...added })
  const payload = { id: Schema.String, first: Item, all: Schema.Array(Item), ...added }
  const Place = Rpc.make("Place", { payload, success: Schema.String, primaryKey: ({ id }) => id })
  const Orders = Rpc.make("Orders", { success: Schema.Array(Schema.String) })
  const state = Schema.Array(Schema.String)
  return Machine.make("shop", { commands: [Place as never], queries: [Orders] }).implement({ state, initial: [] })({
    Place: (orders: ReadonlyArray<string>, order: object) => {
      const text = JSON.stringify(order, (key, value) => key === "_tag" ? undefined : value ?? null)
      return Result.succeed({ state: [...orders, text], result: text })
    },
    Orders: (orders: ReadonlyArray<string>) => Result.succeed(orders)
  } as never) as unknown as StateMachine.Machine<unknown, object, { readonly value: string }, object, object>
}

const before = shop({})
const after = shop({ note })

const order = (id: string, given?: string) => ({
  _tag: "Place",
  id,
  first: { gift: undefined, note: undefined },
  all: [{ note: undefined }, { gift: "a", note: given }],
  note: undefined
})

/** The field `gift` is old, so a handler still sees its `undefined`. */
const stored = (id: string) => `{"all":[{},{"gift":"a"}],"id":"${id}","first":{"gift":null}}`

describe.each([undefined, "shop"])("an undefined in a new field of the machine %s", (name) => {
  const programOf = ({ layer }: typeof before) =>
    name === undefined ? { stateMachine: layer } : { machines: { [name]: layer } }

  const deploying = Effect.fnUntraced(function*(ids: ReadonlyArray<string>, leader: string, holdUpgrades = false) {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...programOf(before) })
    const { propose } = after.on(cluster.client, name)
    yield* run(propose({ _tag: "Place", id: "0", first: {}, all: [] }))
    for (const id of ids) yield* run(cluster.restartWith(id, { ...programOf(after), holdUpgrades }))
    yield* TestClock.adjust("2 seconds")
    yield* run(cluster.client.transferLeadership(leader))
    yield* TestClock.adjust("4 seconds")
    return { cluster, propose }
  })

  it.effect.each(["n1", "n3"])(
    "counts as absent on all servers, and applies once, with %s as leader",
    (leader) =>
      Effect.gen(function*() {
        const { cluster, propose } = yield* deploying(["n1", "n2"], leader)
        assert.strictEqual((yield* run(propose(order("a")))).value, stored("a"))
        assert.strictEqual((yield* run(propose(order("a")))).value, stored("a"))
        assert.include(
          (yield* refusalOf(propose(order("b", "ring twice")))).message,
          "command { _tag: Place (string) }.all[…].note"
        )
        yield* run(cluster.restartWith("n3", programOf(before)))
        yield* TestClock.adjust("2 seconds")
        for (const id of ["n1", "n2", "n3"]) {
          const { read } = before.on({ ...cluster.client, read: cluster.machine(id).query }, name)
          const orders = [`{"all":[],"id":"0","first":{}}`, stored("a")]
          assert.deepStrictEqual(yield* read({ _tag: "Orders" }), { _tag: "Orders", value: orders })
        }
      })
  )

  it.effect("counts as absent while servers hold upgrades", () =>
    Effect.gen(function*() {
      const { propose } = yield* deploying(["n1", "n2", "n3"], "n1", true)
      assert.strictEqual((yield* run(propose(order("a")))).value, stored("a"))
    }))

  it.effect("reaches the handler once all members know the field, and an earlier key still counts", () =>
    Effect.gen(function*() {
      const { cluster, propose } = yield* deploying(["n1", "n2"], "n3")
      yield* run(propose(order("a")))
      yield* run(cluster.restartWith("n3", programOf(after)))
      yield* TestClock.adjust("4 seconds")
      assert.include((yield* run(propose(order("b")))).value, `"note":null`)
      assert.strictEqual((yield* run(propose(order("a")))).value, stored("a"))
    }))
})

it.effect("a client of the next version may send such a field in a command and in a query", () =>
  Effect.gen(function*() {
    const version = (request: Schema.Codec<object, unknown>) =>
      StateMachine.make({
        command: request,
        result: Schema.Int,
        query: request,
        answer: Schema.Int,
        state: Schema.Int,
        initial: 0,
        apply: (count) => ({ state: count + 1, result: count + 1 }),
        respond: (count) => count
      })
    const first = version(Schema.Struct({ id: Schema.String }))
    const { client } = yield* serving(first, undefined)
    const { propose, read } = StateMachine.upgrade(first, version(Schema.Struct({ id: Schema.String, note }))).on(
      client
    )
    assert.strictEqual(yield* run(propose({ id: "a", note: undefined })), 1)
    assert.strictEqual(yield* run(read({ id: "a", note: undefined })), 1)
    assert.deepInclude(yield* refusalOf(propose({ id: "a", note: "b" })), { reason: "TooNew" })
    assert.deepInclude(yield* refusalOf(read({ id: "a", note: "b" })), { reason: "TooNew" })
  }))
