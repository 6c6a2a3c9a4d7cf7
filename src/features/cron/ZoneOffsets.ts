/** Finds the moments at which the clocks of a time zone change, as when summer time begins. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"

const dayMs = 86_400_000

/** Time is divided into periods of this length. A zone's clock changes are cached per period. */
const periodMs = 32 * dayMs

/** A span of time with a constant offset from UTC. `toMs` is exclusive. */
export interface Stretch {
  readonly fromMs: number
  readonly toMs: number
  /** Local time minus UTC. */
  readonly offsetMs: number
}

export class ZoneOffsets {
  readonly #zone: DateTime.TimeZone
  readonly #periods = new Map<number, ReadonlyArray<Stretch>>()

  constructor(zone: DateTime.TimeZone) {
    this.#zone = zone
  }

  offsetMs(ms: number): number {
    // Avoid the time 0. Effect caches each zone's formatter, and a formatter created under Vitest's
    // fake timers takes 0 for "now".
    return DateTime.zonedOffset(DateTime.makeZonedUnsafe(ms === 0 ? 1 : ms, { timeZone: this.#zone }))
  }

  /**
   * Returns the stretches of constant offset from `ms` on. Neighbours may have the same offset. The
   * first one begins up to a period before `ms`.
   */
  *from(ms: number): Generator<Stretch, never> {
    for (let period = Math.floor(ms / periodMs);; period++) {
      let stretches = this.#periods.get(period)
      if (stretches === undefined) this.#periods.set(period, stretches = this.#search(period * periodMs))
      for (const stretch of stretches) if (stretch.toMs > ms) yield stretch
    }
  }

  #search(startMs: number): ReadonlyArray<Stretch> {
    const found: Array<Stretch> = []
    let fromMs = startMs
    let offsetMs = this.offsetMs(startMs)
    for (let ms = startMs; ms < startMs + periodMs; ms += dayMs) {
      if (this.offsetMs(ms + dayMs) === offsetMs) continue
      const toMs = this.#changeWithin(ms, ms + dayMs)
      found.push({ fromMs, toMs, offsetMs })
      fromMs = toMs
      offsetMs = this.offsetMs(ms + dayMs)
    }
    return [...found, { fromMs, toMs: startMs + periodMs, offsetMs }]
  }

  /** Returns the first millisecond whose offset differs from the offset at `fromMs`. */
  #changeWithin(fromMs: number, toMs: number): number {
    const offsetMs = this.offsetMs(fromMs)
    let before = fromMs
    let behind = toMs
    while (behind - before > 1) {
      const middle = Math.floor((before + behind) / 2)
      if (this.offsetMs(middle) === offsetMs) before = middle
      else behind = middle
    }
    return behind
  }
}

/**
 * The offsets by zone name. All schedules share them, because finding a zone's changes takes some
 * tenths of a millisecond.
 */
const known = new Map<string, ZoneOffsets>()

/** Returns the offsets of a time zone by its name, or `undefined` if there is no such zone. */
export const named = (name: string): ZoneOffsets | undefined => {
  const found = known.get(name)
  if (found !== undefined) return found
  const zone = Option.getOrUndefined(DateTime.zoneFromString(name))
  if (zone === undefined) return undefined
  const offsets = new ZoneOffsets(zone)
  known.set(name, offsets)
  return offsets
}

export const utc: ZoneOffsets = new ZoneOffsets(DateTime.zoneMakeOffset(0))
