import { assert, it } from "@effect/vitest"
import { joined } from "../../../src/layers/wire/Buffers.ts"
import * as Fragments from "../../../src/layers/wire/Fragments.ts"

const fragments = Fragments.split([Uint8Array.of(1), Uint8Array.of(2, 3, 4, 5)], 2).map(joined)

it.each([
  ["in order make their frame", "a0 a1 a2", 1],
  ["with a gap make no frame", "a0 a2 a1 a2", 0],
  ["with a repeat make no frame", "a0 a1 a1", 0],
  ["of two senders are not mixed", "a0 b1 a2", 0],
  ["of a later frame replace an unfinished one", "a0 b0 a1 b1 a2 b2", 1]
])("fragments %s", (_, order, count) => {
  const joiner = new Fragments.Joiner()
  const frames = order.split(" ").flatMap(([sender = "", at]) =>
    joiner.add(sender, fragments[Number(at)] ?? assert.fail())?.join() ?? []
  )
  assert.deepStrictEqual(frames, Array(count).fill("1,2,3,4,5"))
})
