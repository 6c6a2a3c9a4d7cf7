import { assert, it } from "@effect/vitest"
import { oldBytesMax } from "../../../../src/services/node/memory/Heap.ts"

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
