import { assert, it } from "@effect/vitest"
import { defaultOf, hardLimit, oldBytesMax } from "../../../src/services/options/MemoryLimits.ts"

it.for(
  [
    [272, "--max-old-space-size=80", 80],
    [272, "--max-old-space-size=40 --max_old_space_size=80", 80],
    [2096, "--max-semi-space-size=16", 2048],
    [512, "--max-heap-size=512 --max-semi-space-size=80", 128],
    [1120, "--max-old-space-size-percentage=4 --max-old-space-size=1100", 1024],
    [296, "--max-old-space-size=\"200\"", 200],
    [4192, "", 4096]
  ] as const
)("a limit of %i MiB with flags '%s' leaves %i MiB for lasting objects", ([limit, flags, old]) => {
  assert.strictEqual(oldBytesMax(limit * 2 ** 20, flags), old * 2 ** 20)
})

it.for(
  [
    ["0::/a/b", { "a/b/memory.high": "100", "a/b/memory.max": "max" }, Infinity],
    ["0::/a/b", { "a/b/memory.high": "100", "a/memory.max": "300" }, 300],
    ["4:memory:/a", { "memory/memory.soft_limit_in_bytes": "100", "memory/memory.limit_in_bytes": "200" }, 200],
    ["", {}, 100]
  ] as const
)("the group '%s' with %o has a hard limit of %d", ([groups, files, limit]) => {
  const read = (path: string): string =>
    path === "/proc/self/cgroup" ? groups : Reflect.get(files, path.replace("/sys/fs/cgroup/", "")) ?? ""
  assert.strictEqual(hardLimit(100, read), limit)
})

it("the smaller of heap and container sets the defaults", () => {
  assert.strictEqual(defaultOf("storeBytes", { heap: 2 ** 32, process: 512 << 20 }), 160 << 20)
  assert.strictEqual(defaultOf("subscriptions", { heap: 48e6, process: Infinity }), 1000)
  assert.strictEqual(defaultOf("subscriptions", { heap: Infinity, process: Infinity }), 50_000)
})
