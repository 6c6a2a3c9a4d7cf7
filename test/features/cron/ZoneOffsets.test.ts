import { assert, it, vi } from "@effect/vitest"
import * as ZoneOffsets from "../../../src/features/cron/ZoneOffsets.ts"

it("a time zone that was first used under fake timers has its offset at the start of 1970", () => {
  vi.useFakeTimers({ now: new Date("2030-01-01T09:00Z") })
  const zone = ZoneOffsets.named("Africa/Nairobi")
  vi.useRealTimers()
  assert.strictEqual(zone?.offsetMs(0), 3 * 3_600_000)
})
