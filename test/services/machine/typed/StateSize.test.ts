import { assert, it } from "@effect/vitest"
import * as HashMap from "effect/HashMap"
import { bytesOf } from "../../../../src/services/machine/typed/StateSize.ts"
import { finish } from "../../../../src/services/scheduling/SlicedWork.ts"

const text = "x".repeat(100_000)
const shared = { text }
const cycle: Array<unknown> = [text]
cycle.push(cycle, cycle)

it.for(
  [
    ["a Map", new Map([[text, new Set([text])]]), 2],
    ["a HashMap", HashMap.make([1, text]), 1],
    ["bytes", new Uint8Array(100_000), 1],
    ["wide characters", "€".repeat(100_000), 2],
    ["long keys", { [text]: 1 }, 1],
    ["a shared object at each place", [shared, shared, shared], 3],
    ["a cycle once", cycle, 1]
  ] as const
)("the size of a state counts %s", ([, state, texts]) => {
  assert.closeTo(finish(bytesOf(state)), texts * 100_000, 1000)
})
