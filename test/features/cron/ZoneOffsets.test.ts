import { assert, it, vi } from "@effect/vitest"
import * as ZoneOffsets from "../../../src/features/cron/ZoneOffsets.ts"

it("a time zone that was first used under fake timers has its offset at the start of 1970", () => {
  vi.useFakeTimers({ now: new Date("2030-01-01T09:00Z") })
  const zone = ZoneOffsets.named("Africa/Nairobi")
  vi.useRealTimers()
  assert.strictEqual(zone?.(0).offsetMs, 3 * 3_600_000)
})

it("an alias that Temporal lacks has the offsets of its zone, and a zone that it lacks is refused", () => {
  const winterMs = Date.parse("2030-01-01T00:00Z")
  const expected = { fromMs: winterMs, toMs: Date.parse("2030-03-10T10:00Z"), offsetMs: -8 * 3_600_000 }
  assert.deepStrictEqual(ZoneOffsets.named("PST")?.(winterMs), expected)
  assert.isUndefined(ZoneOffsets.named("SystemV/PST8PDT"))
})
