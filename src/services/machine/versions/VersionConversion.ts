/**
 * Converts a state and its timers to the next version, pausing regularly so that the server can do
 * other work. The old state and timers stay intact.
 */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import * as Reply from "../encoding/Reply.ts"
import { describe, forSwitch } from "../encoding/SchemaLayout.ts"
import { type ConversionEncodings, type Encoding, sorted } from "../encoding/StateEncoding.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import { IsHeapShort, needsMemory } from "../interface/UpgradeHooks.ts"
import { timerBytesMax } from "../Limits.ts"
import * as GrowthWatch from "../sorted/GrowthWatch.ts"
import * as RangeChecks from "../sorted/RangeChecks.ts"
import type { Rules } from "../state/LevelRules.ts"
import * as StateContent from "../state/StateContent.ts"
import type { TreeSize } from "../state/Tree.ts"
import type { EventHistory } from "../subscriptions/EventHistory.ts"
import { commandConverter } from "../typed/Contract.ts"
import type { Definition } from "../typed/Definition.ts"
import { bytesOf, type Timer, withCommand } from "../typed/Timers.ts"

/** Turns an exception in `work` into a failure whose message begins with `what`. */
const explained = <A>(what: string, work: Effect.Effect<A>): Effect.Effect<A, string> =>
  Effect.catchDefect(work, (cause) => Effect.fail(`${what}: ${Reply.describe(cause)}`))

const isGenerator = (value: unknown): value is Generator<unknown, unknown> =>
  Object.prototype.toString.call(value) === "[object Generator]"

/** Calls a program's conversion, which may be a generator. */
export function* calling<A>(convert: (old: A) => unknown, old: A): Generator<void, unknown> {
  const result = convert(old)
  if (Predicate.isPromise(result)) {
    // An unhandled rejection would end the process.
    result.catch(() => {})
    throw new Error("it must not be async")
  }
  if (!isGenerator(result)) return result
  for (let step = result.next();; step = result.next()) {
    if (step.done === true) return step.value
    yield
  }
}

const copyOf = (
  { content }: Definition,
  value: unknown,
  encoding: Encoding,
  kind: "Private" | "Shared",
  rules: Rules
) => rules.sharesInConversions ? content.copy(value, encoding, kind) : content.read(content.write(value, encoding))

/**
 * Calls the program's function with a copy, because it may modify its argument, and the old state
 * must stay intact if the switch is called off.
 */
const convertedCopy = Effect.fnUntraced(
  function*(previous: Definition, convert: (old: unknown) => unknown, old: unknown, rules: Rules) {
    const copying = copyOf(previous, old, rules.encodings.conversion.old, "Private", rules)
    const copy = yield* explained("the old state cannot be copied", copying)
    const steps = RangeChecks.duringSteps(rules.checksRanges, calling(convert, copy))
    const watched = GrowthWatch.duringSteps(yield* IsHeapShort, needsMemory, steps)
    return yield* explained("the function state failed", SlicedWork.run(watched))
  }
)

/**
 * Returns true if the next version stores its state as the previous one does, and has no conversion
 * for it. The next version then takes over the state without a copy, whatever its size.
 */
const keepsState = ({ schemas: old }: Definition, { conversions, schemas }: Definition): boolean =>
  conversions?.state === undefined
  && (old.state === schemas.state || [old.state, schemas.state].every(StateContent.isJsonText))

/**
 * Estimates the heap that a function `state` needs: its argument, which shares the state's texts,
 * and a result of the state's size. That memory must be free beforehand, because a function that
 * doesn't yield can't be stopped halfway.
 *
 * The objects of a copy take between half and three quarters of `objectBytes`.
 */
export const functionBytes = ({ objectBytes, textBytes }: TreeSize): number => 2 * 0.75 * objectBytes + textBytes

/** Returns the heap that must be free before a conversion begins. */
export const neededBytes = (
  previous: Definition,
  next: Definition,
  { rules, size }: { readonly rules: Rules; readonly size: TreeSize }
): number => {
  if (!rules.sharesInConversions) return keepsState(previous, next) ? 0 : 2 * (size.objectBytes + size.textBytes)
  // Without a function, all of the work pauses regularly, and the node stops it if memory is short.
  return next.conversions?.state === undefined ? 0 : functionBytes(size)
}

/**
 * Converts the state for the next version. Unless the state is taken over unchanged, the result is
 * encoded and decoded once. It then equals what a snapshot would restore, and keeps no field that
 * only the old schema has.
 */
export const state = (
  previous: Definition,
  next: Definition,
  old: unknown,
  rules: Rules
): Effect.Effect<unknown, string> => {
  if (keepsState(previous, next)) return Effect.succeed(old)
  const { conversions, version } = next
  const convert = conversions?.state
  // A conversion removes a field by leaving it out of the schema. Without one, nothing may vanish.
  const keepsExtras = convert === undefined ? rules.encodings.snapshot.keepsExtras : undefined
  const unfit = convert === undefined
    ? `the upgrade has no function state, and the state does not fit version ${version}`
    : `the result of the function state does not fit version ${version}`
  return Effect.flatMap(
    convert === undefined ? Effect.succeed(old) : convertedCopy(previous, convert, old, rules),
    (value) =>
      explained(unfit, copyOf(next, value, { ...rules.encodings.conversion.next, keepsExtras }, "Shared", rules))
  )
}

type Purpose = "Trial" | "Switch"

function* convertingTimers(previous: Definition, next: Definition, old: ReadonlyArray<Timer>, purpose: Purpose) {
  const convert = commandConverter(previous, next, purpose === "Trial" ? describe : (one) => forSwitch(describe(one)))
  const pace = new SlicedWork.Pace()
  const all: Array<Timer> = []
  for (const timer of old) {
    const { command, name } = timer
    try {
      all.push(withCommand(timer, convert(command)))
    } catch (cause) {
      throw new Error(`${JSON.stringify(name.slice(0, 100))}: ${Reply.describe(cause)}`, { cause })
    }
    if (pace.isDue(10 + command.length / 100)) yield
  }
  if (bytesOf(all) > Math.max(timerBytesMax, bytesOf(old))) throw new Error(`they would exceed ${timerBytesMax} bytes`)
  return all
}

export const timers = (
  previous: Definition,
  next: Definition,
  old: ReadonlyArray<Timer>,
  purpose: Purpose
): Effect.Effect<ReadonlyArray<Timer>, string> =>
  explained("the waiting timers cannot be converted", SlicedWork.run(convertingTimers(previous, next, old, purpose)))

/**
 * The error for a switch that would lose events. This text precedes the description of the cause,
 * so that the advice is still visible when the server's status truncates a long message.
 */
const unconvertedEvents = "the switch would drop events (give upgrade a function event that converts them, "
  + "or drop them with event: dropEvents, from Machine, StateMachine or titan-raft/promise)"

/**
 * Fails if the switch would lose events. Only the trial conversion before a switch checks that,
 * because every server must be able to apply a switch that is in the log.
 */
export const tryEvents = (
  { conversions, schemas }: Definition,
  history: EventHistory,
  events: Codec<unknown> | undefined
): Effect.Effect<void, string> =>
  explained(
    conversions?.event === undefined ? unconvertedEvents : "the function event failed",
    SlicedWork.run(history.tryConvert(schemas.event, conversions?.event, events))
  )

/**
 * Hashes the converted state, so that servers can check that they agree. It sorts the state first,
 * because healthy servers may differ in the order of keys and in `undefined` fields.
 */
export const hashOf = (
  previous: Definition,
  next: Definition,
  converted: unknown,
  all: ReadonlyArray<Timer>,
  encodings: ConversionEncodings
): Effect.Effect<string, string> =>
  explained(
    "the results cannot be compared",
    Effect.gen(function*() {
      const hash = process.getBuiltinModule("node:crypto").createHash("sha256")
      const content = keepsState(previous, next) ? Stream.empty : next.content.write(converted, encodings.hash)
      yield* Stream.runForEach(content, (bytes) => Effect.sync(() => hash.update(bytes)))
      const { encode } = StateContent.make(next.schemas.command)
      const pace = new SlicedWork.Pace()
      for (const { command } of all) {
        hash.update(encode(next.codecs.command.decode(command), sorted))
        if (pace.isDue(10 + command.length / 100)) yield* Effect.yieldNow
      }
      return hash.digest("base64url")
    })
  )
