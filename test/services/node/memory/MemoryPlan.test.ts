import { assert, it } from "@effect/vitest"
import { begin, measure } from "../../../../src/services/node/memory/MemoryPlan.ts"

const quiet = { used: 900, collected: undefined, stored: 10, copied: 0 }

it.for(
  [
    ["ignores garbage", {}, 500],
    ["rises only with a collection", { stored: 15 }, 500],
    ["never exceeds the used memory", { used: 400 }, 400],
    ["follows a state that shrinks", { stored: 5 }, 300],
    ["believes a collection", { collected: 800, stored: 1 }, 800],
    ["does not count the copy for a snapshot twice", { collected: 800, copied: 400 }, 500]
  ] as const
)("the live memory %s", ([, sample, live]) => {
  const gauge = measure(begin(1000, 100), { ...quiet, collected: 500 })
  assert.strictEqual(measure(gauge, { ...quiet, ...sample }).live, live)
})
