import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ZoneOffsets from "../../../src/features/cron/ZoneOffsets.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as Startup from "../../../src/server/start/Startup.ts"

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

it("on a Node without Temporal, a server, a store and a time zone are refused with the cause", () => {
  const cause = /this build of Node has no Temporal/
  vi.stubGlobal("Temporal", undefined)
  try {
    assert.throws(() => Effect.runSync(Startup.check({ values: {} })), cause)
    assert.throws(() => Effect.runSync(Effect.scoped(Layer.build(KeyValueStore.layer))), cause)
    assert.throws(() => ZoneOffsets.named("America/Lima"), cause)
  } finally {
    vi.unstubAllGlobals()
  }
})
