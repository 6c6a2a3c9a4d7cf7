import { assert, it } from "@effect/vitest"
import { defaultOf, oldBytesMax } from "../../../src/services/options/MemoryLimits.ts"

it.for(
  [
    [272, "--max-old-space-size=80", 80],
    [272, "--max-old-space-size=40 --max_old_space_size=80", 80],
    [2096, "--max-semi-space-size=16", 2048],
    [4288, "", 4096]
  ] as const
)("a limit of %i MiB with flags '%s' leaves %i MiB for lasting objects", ([limit, flags, old]) => {
  assert.strictEqual(oldBytesMax(limit * 2 ** 20, flags), old * 2 ** 20)
})

it("the smaller of heap and container sets the defaults", () => {
  assert.strictEqual(defaultOf("storeBytes", { heap: 2 ** 32, process: 512 << 20 }), 160 << 20)
  assert.strictEqual(defaultOf("subscriptions", { heap: 48e6, process: Infinity }), 1000)
  assert.strictEqual(defaultOf("subscriptions", { heap: Infinity, process: Infinity }), 50_000)
})
