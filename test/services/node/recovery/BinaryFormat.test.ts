import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Hash from "effect/Hash"
import * as HashSet from "effect/HashSet"
import * as Schema from "effect/Schema"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { effectCodec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as BinaryFormat from "../../../../src/services/node/recovery/BinaryFormat.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { warnings } from "../../../layers/warnings.ts"
import { Counter } from "../../named-machines/deployments.ts"

it.effect("an Effect that writes other bytes is refused by its version, even if it reads them back", () =>
  Effect.gen(function*() {
    yield* BinaryFormat.check()
    const { message } = yield* Effect.flip(BinaryFormat.check((schema) => {
      const { decode, encode } = effectCodec(schema)
      return { encode: (value) => encode(value).toReversed(), decode: (bytes) => decode(bytes.toReversed()) }
    }))
    assert.match(message, /^Effect 4\.\d+\.\d+ has another binary format/)
  }))

it.effect("an Effect with other hashes is refused for a machine with a HashSet, and only warned of for another", () =>
  Effect.gen(function*() {
    const tags = StateMachine.make({
      command: Schema.String,
      result: Schema.Void,
      query: Schema.Void,
      answer: Schema.Int,
      state: Schema.HashSet(Schema.String),
      initial: HashSet.empty(),
      apply: (all, tag) => ({ state: HashSet.add(all, tag), result: undefined }),
      respond: (all) => HashSet.size(all)
    })
    const other = (key: unknown): number => Hash.hash(key) + (typeof key === "string" ? 1 : 0)
    const { lines, logged } = warnings()
    const check = (layer: typeof tags.layer, hash?: typeof other) =>
      logged(Effect.provide(StateMachine.StateMachine.use((machine) => BinaryFormat.checkHashes(machine, hash)), layer))
    for (const layer of [tags.layer, KeyValueStore.layerWithMachines({ tags })]) {
      yield* check(layer)
      assert.match((yield* Effect.flip(check(layer, other))).message, /^Effect 4\.\d+\.\d+ orders a HashMap or HashSet/)
    }
    yield* check(KeyValueStore.layerWithMachines({}), other)
    assert.isEmpty(lines)
    yield* check(Counter.layer, other)
    assert.lengthOf(lines, 1)
  }))
