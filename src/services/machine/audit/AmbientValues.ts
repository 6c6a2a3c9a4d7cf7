/**
 * Detects that a function reads a clock or random numbers, and can feed the function other values,
 * such as another server would see. This module replaces the globals during one synchronous call,
 * which is too invasive for ordinary commands. So the module is used in only three cases: in tests,
 * when a starting server finds a command that it can't read, and when a `primaryKey` function is
 * tried once.
 */

/** Simulates another server, whose clock and random numbers differ from the real ones. */
export interface Elsewhere {
  readonly aheadMs: number
  /**
   * The first result of `Math.random`. Later results are real, so that a loop which draws numbers
   * until one suits it still ends.
   */
  readonly firstRandom: number
}

/**
 * How far a simulated clock is off: fifty years, plus about a third of a year, of a week, of a day,
 * of an hour, of a minute and of a second, so that every field of a date changes.
 */
const farMs = Date.UTC(2020, 4, 2, 8, 20, 20, 333)

export const elsewheres: ReadonlyArray<Elsewhere> = [
  { aheadMs: farMs, firstRandom: 0 },
  { aheadMs: -farMs, firstRandom: 1 - 2 ** -40 }
]

export interface Reading {
  readonly source: string
  readonly kind: "clock" | "random"
  /** The file and line of the caller. */
  readonly place: string | undefined
}

type Method = (...given: Array<unknown>) => unknown

interface Source extends Omit<Reading, "place"> {
  readonly holder: () => object
  readonly key: string
  readonly moved?: (value: number, elsewhere: Elsewhere, isFirst: boolean) => number
}

const later: NonNullable<Source["moved"]> = (ms, { aheadMs }) => ms + aheadMs

/**
 * Moves a monotonic clock forward even if `aheadMs` is negative. Such a clock never goes back, and
 * metrics may refuse a negative duration.
 */
const onward: NonNullable<Source["moved"]> = (ms, { aheadMs }) => ms + Math.abs(aheadMs)

/**
 * The console methods that are muted while a function runs again with a simulated clock. Their
 * lines would be duplicates with false times.
 */
const printers = ["debug", "error", "info", "log", "warn"] as const

/**
 * The global clocks and random functions to watch. `moved` simulates another server's value.
 * Sources without it need no simulation, because they give another value with each call anyway.
 */
const sources: ReadonlyArray<Source> = [
  { source: "Date.now", kind: "clock", holder: () => Date, key: "now", moved: later },
  { source: "performance.now", kind: "clock", holder: () => performance, key: "now", moved: onward },
  { source: "process.hrtime.bigint", kind: "clock", holder: () => process.hrtime, key: "bigint" },
  {
    source: "Math.random",
    kind: "random",
    holder: () => Math,
    key: "random",
    moved: (value, { firstRandom }, isFirst) => isFirst ? firstRandom : value
  },
  { source: "crypto.randomUUID", kind: "random", holder: () => crypto, key: "randomUUID" },
  { source: "crypto.getRandomValues", kind: "random", holder: () => crypto, key: "getRandomValues" }
]

/**
 * Returns the place from which `called` was called. It sets `stackTraceLimit` itself, because
 * simulations turn stack traces off. `util.getCallSites` would give wrong lines under Vitest, which
 * applies its source maps only to the text of a stack trace.
 */
const callerOf = (called: Function): string | undefined => {
  const { stackTraceLimit } = Error
  const holder: { stack?: string } = {}
  Error.stackTraceLimit = 1
  Error.captureStackTrace(holder, called)
  Error.stackTraceLimit = stackTraceLimit
  return /^ +at (.+)$/m.exec(holder.stack ?? "")?.[1]
}

export class AmbientValues {
  /** The first call of each clock or random function, by the function's name. */
  readonly readings = new Map<string, Reading>()
  readonly #undo: Array<() => void> = []
  #elsewhere: Elsewhere | undefined

  constructor(elsewhere?: Elsewhere) {
    this.#elsewhere = elsewhere
  }

  during<A>(work: () => A): A {
    this.#watchDates()
    for (const source of sources) this.#watch(source)
    if (this.#elsewhere !== undefined) printers.forEach((key) => this.#mute(key))
    try {
      return work()
    } finally {
      // `work` may have kept a reference to a replaced function. Make that return real values now.
      this.#elsewhere = undefined
      for (const undo of this.#undo.splice(0)) undo()
    }
  }

  #note({ kind, source }: Omit<Reading, "place">, called: Function): void {
    if (!this.readings.has(source)) this.readings.set(source, { source, kind, place: callerOf(called) })
  }

  #replace(holder: object, key: string, descriptor: PropertyDescriptor): void {
    const before = Reflect.getOwnPropertyDescriptor(holder, key)
    if (!Reflect.defineProperty(holder, key, { ...descriptor, configurable: true })) return
    this.#undo.push(() => before ? Reflect.defineProperty(holder, key, before) : Reflect.deleteProperty(holder, key))
  }

  #mute(key: string): void {
    const real: Method = Reflect.get(console, key)
    const value: Method = (...given) => this.#elsewhere ? undefined : real.apply(console, given)
    this.#replace(console, key, { value })
  }

  #watch(source: Source): void {
    const { key, moved } = source
    const holder = source.holder()
    const real: Method = Reflect.get(holder, key)
    const value: Method = (...given) => {
      const isFirst = !this.readings.has(source.source)
      this.#note(source, value)
      const result = real.apply(holder, given)
      return this.#elsewhere && moved ? moved(Number(result), this.#elsewhere, isFirst) : result
    }
    this.#replace(holder, key, { value })
  }

  #watchDates(): void {
    const real = Date
    const { constructor } = real.prototype
    const construct = (_: object, given: Array<unknown>, target: Function): object => {
      const date: Date = Reflect.construct(real, given, target)
      if (given.length > 0) return date
      this.#note({ source: "new Date", kind: "clock" }, construct)
      date.setTime(date.getTime() + (this.#elsewhere?.aheadMs ?? 0))
      return date
    }
    this.#replace(globalThis, "Date", { value: new Proxy(real, { construct }) })
    // Libraries test for `value.constructor === Date`, which the proxy would make false. So put the
    // real `Date` back as soon as code reads `constructor`.
    const get = (): Function => {
      globalThis.Date = real
      return constructor
    }
    this.#replace(real.prototype, "constructor", { get })
  }
}
