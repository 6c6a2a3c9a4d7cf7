/// <reference lib="esnext.temporal" />
/**
 * Makes the clocks, the random functions and `fetch` behave alike on all servers while a command's
 * handler runs. `Date` and `Temporal.Now` tell the leader's time, stopwatches stand still, and the
 * others fail the command. Outside of handlers, each function works as before.
 *
 * Clocks fail nothing, because servers would then differ if only one of them had a logger that
 * reads the clock. Random values are not drawn from a seed, because people use them as secrets.
 *
 * `fetch`, `Math.random` and `randomUUID` fail the command only when the handler has returned. In
 * an async helper, an exception would become an unhandled rejection, which stops every server. The
 * other functions throw at once, because a library such as `nanoid` would fill a pool with them,
 * and then serve later commands unnoticed.
 */

type Method = (this: unknown, ...given: Array<unknown>) => unknown

type Callee = (...given: Array<never>) => unknown

/** `Watching` only notes forbidden calls. */
type Mode = "Off" | "Watching" | "Guarding"

let mode: Mode = "Off"
let timeMs = 0
/** The forbidden function that the running handler has called without being refused. */
let called: string | undefined
/** Its refusal, whose stack has the place of the call. Only a second run makes one. */
let refusal: TypeError | undefined
let isRepeated = false

/** The error of a handler that has done what a guard forbids. */
export class GuardError extends TypeError {}

export const refusalOf = (name: string): string =>
  `a command's handler must not call ${name}, because every server runs it: ${
    name === "fetch"
      ? "return an event, and let a consumer call the service"
      : "let the caller put random values into the command"
  }`

const refusedLater: ReadonlySet<string> = new Set(["fetch", "Math.random", "crypto.randomUUID"])

/** The stack of the error begins with the code that has called `callee`, which the log shows. */
const errorOf = (name: string, callee: Callee): TypeError => {
  const error = new GuardError(refusalOf(name))
  Error.captureStackTrace(error, callee)
  return error
}

const check = (name: string, callee: Callee): void => {
  if (mode === "Off") return
  if (mode === "Guarding" && !refusedLater.has(name)) throw errorOf(name, callee)
  called = name
  if (isRepeated) refusal ??= errorOf(name, callee)
}

const hasLeaderTime = (): boolean => mode === "Guarding"

const current = () => ({
  Date,
  random: Math.random,
  fetch: globalThis.fetch,
  now: performance.now,
  hrtime: process.hrtime
})

/** The program's own functions. They are read for each batch, because tests replace them. */
let outer: ReturnType<typeof current>

const RealDate = Date

const now = (): number => hasLeaderTime() ? timeMs : outer.Date.now()

const HandlerDate: DateConstructor = new Proxy(RealDate, {
  apply: () => String(new RealDate(now())),
  construct: (_, given, target) =>
    Reflect.construct(RealDate, given.length === 0 ? [now()] : given, target === HandlerDate ? RealDate : target),
  get: (_, name) => name !== "now" ? Reflect.get(RealDate, name) : hasLeaderTime() ? now : outer.Date.now
})

const random = (): number => {
  check("Math.random", random)
  return outer.random()
}

const request: typeof fetch = (...given) => {
  check("fetch", request)
  return mode === "Guarding" ? new Promise(() => {}) : outer.fetch(...given)
}

const stopwatch = (): number => hasLeaderTime() ? 0 : outer.now.call(performance)

const hrtime: typeof process.hrtime = Object.assign(
  (since?: [number, number]): [number, number] => hasLeaderTime() ? [0, 0] : outer.hrtime(since),
  { bigint: (): bigint => hasLeaderTime() ? 0n : outer.hrtime.bigint() }
)

const replacements: typeof outer = { Date: HandlerDate, random, fetch: request, now: stopwatch, hrtime }

const use = (functions: typeof outer, constructor: DateConstructor): void => {
  globalThis.Date = functions.Date
  globalThis.fetch = functions.fetch
  performance.now = functions.now
  process.hrtime = functions.hrtime
  // `Reflect.set` doesn't throw if Node has frozen `Math` and `Date` (--frozen-intrinsics).
  Reflect.set(Math, "random", functions.random)
  // Libraries test for `value.constructor === Date`.
  Reflect.set(RealDate.prototype, "constructor", constructor)
}

const wrappers = new WeakSet<object>()

/** Wraps a function for good. `inHandler` may throw, or return a result in its place. */
const wrap = (holder: object, name: string, inHandler: (given: Array<unknown>, callee: Callee) => unknown): void => {
  const real: unknown = Reflect.get(holder, name)
  if (typeof real !== "function" || wrappers.has(real)) return
  const apply = (target: Method, self: unknown, given: Array<unknown>): unknown =>
    inHandler(given, apply) ?? Reflect.apply(target, self, given)
  const wrapper = new Proxy(real as Method, { apply })
  wrappers.add(wrapper)
  Reflect.set(holder, name, wrapper)
}

const zoned = ([zone]: Array<unknown>): Temporal.ZonedDateTime => {
  if (zone !== undefined) return Temporal.Instant.fromEpochMilliseconds(timeMs).toZonedDateTimeISO(zone as string)
  throw new GuardError("a command's handler must name a time zone, such as \"UTC\", because servers may have others")
}

const temporalNow: Readonly<Record<string, (given: Array<unknown>) => unknown>> = {
  instant: () => Temporal.Instant.fromEpochMilliseconds(timeMs),
  zonedDateTimeISO: zoned,
  plainDateTimeISO: (given) => zoned(given).toPlainDateTime(),
  plainDateISO: (given) => zoned(given).toPlainDate(),
  plainTimeISO: (given) => zoned(given).toPlainTime(),
  timeZoneId: () => zoned([])
}

/** Shows whether the wrappers are still in place, because tests often replace this function. */
let wrappedUuid: unknown

/** Wraps the functions that are too many to replace for each batch, or that modules import. */
const wrapOthers = (): void => {
  for (const holder of [crypto, process.getBuiltinModule("node:crypto")]) {
    for (const name in holder) {
      if (/^(?:random|getRandom|generate)/.test(name)) {
        wrap(holder, name, (_, callee) => check(`crypto.${name}`, callee))
      }
    }
  }
  wrappedUuid = crypto.randomUUID
  if (typeof Temporal === "undefined") return
  for (const [name, tell] of Object.entries(temporalNow)) {
    wrap(Temporal.Now, name, (given) => hasLeaderTime() ? tell(given) : undefined)
  }
}

// Update `import { randomUUID } from "node:crypto"` now. This copies the exports of all of Node's
// modules, so a later call would make a test's fake timers and mocks permanent.
if (typeof process !== "undefined") {
  wrapOthers()
  process.getBuiltinModule("node:module").syncBuiltinESMExports()
}

let isReplaced = false

/**
 * Runs `work` with the globals replaced. They act as the real ones until a handler runs. Replacing
 * them takes longer than a simple command, so do it once around a whole batch.
 */
export const withGlobals = <A>(work: () => A): A => {
  if (isReplaced) return work()
  if (crypto.randomUUID !== wrappedUuid) wrapOthers()
  outer = current()
  isReplaced = true
  use(replacements, HandlerDate)
  try {
    return work()
  } finally {
    use(outer, RealDate)
    isReplaced = false
  }
}

/**
 * Runs a handler with the guards. After a call of one of `refusedLater`, a second run decides,
 * because a pure handler can cause such a call on only one server. Effect draws a random hash when
 * it first compares instances of a class, and a logger may send its lines when its buffer is full.
 */
export const guarding = <A>(leaderMs: number, run: (isRepeated: boolean) => A): A => {
  // A handler may call the reducer of another machine.
  if (mode !== "Off") return run(false)
  if (!isReplaced) return withGlobals(() => guarding(leaderMs, run))
  mode = "Guarding"
  timeMs = leaderMs
  try {
    for (;; isRepeated = true) {
      called = undefined
      try {
        const outcome = run(isRepeated)
        if (called === undefined) return outcome
      } catch (cause) {
        if (called === undefined) throw cause
      }
      if (refusal !== undefined) throw refusal
    }
  } finally {
    isRepeated = false
    refusal = undefined
    mode = "Off"
  }
}

/** Runs a handler unchanged, and calls `onCall` if it uses a function that `guarding` refuses. */
export const watching = <A>(run: () => A, onCall: (name: string) => void): A => {
  if (!isReplaced) return withGlobals(() => watching(run, onCall))
  mode = "Watching"
  called = undefined
  try {
    return run()
  } finally {
    mode = "Off"
    if (called !== undefined) onCall(called)
  }
}
