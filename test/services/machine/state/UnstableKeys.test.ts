import { assert, it } from "@effect/vitest"
import * as Aead from "effect/crypto/Aead"
import * as Hash from "effect/Hash"
import * as HashSet from "effect/HashSet"
import * as Schema from "effect/Schema"
import * as ClassTests from "../../../../src/features/queue/client/steps/records/ClassTests.ts"
import { ordered, unordered } from "../../../../src/services/machine/encoding/StateEncoding.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as UnstableKeys from "../../../../src/services/machine/state/UnstableKeys.ts"

class Seat extends Schema.Class<Seat>("Seat")({ n: Schema.Int }) {}
class Taken extends Schema.TaggedError<Taken>()("Taken", {}) {}
class Hashed extends Schema.Class<Hashed>("Hashed")({ n: Schema.Int }) {
  [Hash.symbol](): number {
    return this.n
  }
}

const isCertain = (key: Schema.Top): boolean | undefined =>
  UnstableKeys.find({ state: Schema.Array(Schema.HashMap(key, Seat)), command: Seat, result: Seat })?.isCertain

it("a key is unstable if any part is an instance without a hash of its own", () => {
  const nested = Schema.Struct({ seats: Schema.Array(Schema.Option(Schema.suspend(() => Seat))) })
  for (const key of [Seat, Taken, nested, Schema.URLFromString]) assert.isTrue(isCertain(key))
  for (const key of [Hashed, Schema.Struct(Seat.fields), Schema.DateTimeUtc, Schema.IpAddressFromString]) {
    assert.isUndefined(isCertain(key))
  }
  assert.isFalse(isCertain(Schema.instanceOf(AbortController)))
  assert.instanceOf(new Seat({ n: 1 }), Seat)
})

it("an error class is found as a key after a workflow has begun to watch instanceof", () => {
  ClassTests.watch(new Error("copy"), { value: { type: "object", classes: ["Unlisted"] } } as never, [], () => {})
  const watching = Error[Symbol.hasInstance]
  class Late extends Schema.TaggedError<Late>()("Late", {}) {}
  assert.isTrue(isCertain(Late))
  assert.strictEqual(Error[Symbol.hasInstance], watching)
})

it("headers, cookies, defects and cryptographic keys are unstable, but other JSON is not", () => {
  const defect = Schema.Defect({ includeStack: true }).annotate({ title: "cause" })
  const others = [Schema.Headers, Schema.Cookies, Schema.Cookie, Schema.AeadKey(Aead.aes256Gcm)]
  for (const key of [Schema.Defect(), Schema.Cause(Schema.Int, defect), ...others]) assert.isTrue(isCertain(key))
  for (const key of [Schema.Unknown, Schema.fromJsonString(Schema.Unknown), Schema.UrlParams]) {
    assert.isUndefined(isCertain(key))
  }
})

it("sorted bytes don't depend on the hashes of a process", () => {
  const inNewProcess = () => {
    class Key extends Schema.Class<Key>("Key")({ n: Schema.Int }) {}
    const { encode } = StateContent.make(Schema.HashSet(Key))
    const keys = HashSet.fromIterable(Array.from({ length: 30 }, (_, n) => new Key({ n })))
    return { exact: encode(keys, ordered), sorted: encode(keys, unordered) }
  }
  const first = inNewProcess()
  const second = inNewProcess()
  assert.notDeepEqual(first.exact, second.exact)
  assert.deepStrictEqual(first.sorted, second.sorted)
})
