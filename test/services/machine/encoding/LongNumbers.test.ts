import { assert, it } from "@effect/vitest"
import * as BigDecimal from "effect/BigDecimal"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcTest from "effect/rpc/RpcTest"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Machine from "../../../../src/services/Machine.ts"
import * as LongNumbers from "../../../../src/services/machine/encoding/LongNumbers.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const longest = 10n ** 1000n - 1n
const huge = 10n ** 5000n

/** Returns the verdicts of a client and a server, and whether the server has decoded the bytes. */
const verdictsOn = (schema: Schema.Codec<unknown, unknown>, value: unknown) => {
  const { decode, encode } = codec(schema)
  let isDecoded = false
  const noting = (bytes: Uint8Array): unknown => {
    isDecoded = true
    return decode(bytes)
  }
  const limit = LongNumbers.limitOf(schema, noting, 1000)
  return { areRefused: [limit?.ofValue(value), limit?.ofBytes(encode(value))].map(Boolean), isDecoded }
}

it.each<readonly [string, Schema.Codec<unknown, unknown>, (number: bigint) => unknown]>([
  ["a bigint", Schema.BigInt, (number) => -number],
  ["a list", Schema.Array(Schema.BigInt), (number) => [longest, number, 1n]],
  ["a decimal", Schema.BigDecimal, (number) => BigDecimal.make(number | 1n, 2)],
  ["a duration", Schema.Duration, Duration.nanos],
  ["a secret", Schema.Redacted(Schema.Option(Schema.BigInt)), (number) => Redacted.make(Option.some(number))],
  ["a key", Schema.HashMap(Schema.BigInt, Schema.Int), (number) => HashMap.make([number, 1], [2n, 2])],
  ["a number after text", Schema.Tuple([Schema.String, Schema.BigInt]), (number) => ["語".repeat(999), number]]
])("%s has at most 1000 digits, and a server never decodes a far longer one", (_, schema, valueOf) => {
  assert.deepStrictEqual(verdictsOn(schema, valueOf(longest)).areRefused, [false, false])
  assert.deepStrictEqual(verdictsOn(schema, valueOf(longest + 1n)).areRefused, [true, true])
  assert.deepStrictEqual(verdictsOn(schema, valueOf(huge)), { areRefused: [true, true], isDecoded: false })
})

it("the zeros of an exponent count, and so does a number that travels as text", () => {
  const isRefused = (text: string) => verdictsOn(Schema.BigDecimal, BigDecimal.fromStringUnsafe(text)).areRefused
  for (const text of ["9e999", "-1e-1000"]) assert.deepStrictEqual(isRefused(text), [false, false])
  for (const text of ["1e1000", "-11e999", "1e-1001"]) {
    assert.deepStrictEqual(isRefused(text), [true, true])
  }
  assert.deepStrictEqual(verdictsOn(Schema.BigIntFromString, huge).areRefused, [true, true])
})

it("long texts and bytes that look like a bigint pass", () => {
  const schema = Schema.Struct({
    texts: Schema.Array(Schema.String.check(Schema.isMaxLength(3000))),
    bytes: Schema.Uint8Array,
    json: Schema.Json,
    number: Schema.BigInt
  })
  for (const piece of ["é", "語", "😀", "é語😀"]) {
    for (const count of [251, 334, 501, 750]) {
      const text = piece.repeat(count)
      const value = {
        texts: [text, text],
        bytes: new Uint8Array(4 * count).fill(count),
        json: { [text]: text },
        number: 1n
      }
      assert.deepStrictEqual(verdictsOn(schema, value).areRefused, [false, false])
    }
  }
})

const payload = { n: Schema.BigInt }
const Bank = Machine.make("bank", {
  commands: [Rpc.make("Add", { payload }), Rpc.make("Pay", { payload, primaryKey: () => "key" })],
  queries: [Rpc.make("Plus", { payload, success: Schema.BigInt })]
})
const BankLive = Bank.implement({ state: Schema.BigInt, initial: 0n })({
  Add: (total, { n }) => Result.succeed({ state: total + n }),
  Pay: (total, { n }) => Result.succeed({ state: total - n }),
  Plus: (total, { n }) => Result.succeed(total + n)
})

it.effect("every method of a client refuses a long number, also by RPC", () =>
  Effect.gen(function*() {
    const bank = yield* Bank.client
    const overRpc = yield* RpcTest.makeClient(Bank.protocol)
    const long = { n: longest + 1n }
    const calls: ReadonlyArray<Effect.Effect<unknown, Machine.MachineError>> = [
      bank.Add(long),
      bank.Pay(long),
      bank.Plus(long),
      bank.withPosition.Plus(long),
      Stream.runHead(bank.watch.Plus(long)),
      overRpc.Add(long)
    ]
    for (const call of calls) {
      const error = yield* Effect.flip(call)
      assert.deepStrictEqual([error.reason, error.outcome], ["Malformed", "not-applied"])
      assert.include(error.message, "the request has a number of more than 1000 digits")
    }
    yield* bank.Add({ n: longest })
    assert.strictEqual(yield* bank.Plus({ n: 0n }), longest)
  }).pipe(
    Effect.provide(
      Layer.provideMerge(Bank.layerRpc, Machine.serve([BankLive], (machines) => TestCluster.layer({ machines })))
    )
  ))

const Sum = StateMachine.make({
  command: Schema.BigInt,
  result: Schema.Void,
  query: Schema.BigInt,
  answer: Schema.BigInt,
  state: Schema.BigInt,
  initial: 0n,
  apply: (total, n) => ({ state: total + n, result: undefined }),
  respond: (total, n) => total + n
})

it.effect("a server refuses a long number from a client that has no limit", () =>
  Effect.gen(function*() {
    const client = yield* RaftClient.RaftClient
    const numbers = codec(Schema.BigInt)
    const refusal = yield* Effect.flip(Reply.read(yield* client.propose(numbers.encode(huge)), numbers))
    assert.include(refusal.message, "a number of more than 5000 digits")
    assert.isTrue(Reply.isUnreadable(yield* client.read(numbers.encode(huge))))
    yield* Sum.on(client).propose(huge - 1n)
    assert.strictEqual(yield* Sum.on(client).read(1n), huge)
  }).pipe(Effect.provide(TestCluster.layer({ stateMachine: Sum.layer }))))

it.effect("a long number that is in the log already is applied", () =>
  Effect.gen(function*() {
    const machine = yield* StateMachine.StateMachine
    const { decode, encode } = codec(Schema.BigInt)
    yield* machine.apply([{ command: encode(huge), index: 1, term: 1 }])
    assert.strictEqual(decode((yield* machine.query(encode(0n))).subarray(1)), huge)
  }).pipe(Effect.provide(Sum.layer)))
