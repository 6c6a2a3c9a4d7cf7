/** State machines for programs without Effect: plain objects whose values are JSON. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Stream from "effect/Stream"
import { firstLevel } from "../../support/Features.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { wrapping } from "../machine/audit/KnownOutcomes.ts"
import { withoutLimit } from "../machine/encoding/DeepValues.ts"
import { textOf } from "../machine/guards/HandlerMarks.ts"
import * as HandlerRecord from "../machine/guards/HandlerRecord.ts"
import * as DeepJson from "../machine/json/DeepJson.ts"
import { guard } from "../machine/json/InheritedFunctions.ts"
import * as JsonDraft from "../machine/json/JsonDraft.ts"
import { asJsonText } from "../machine/state/StateContent.ts"
import * as Contract from "../machine/typed/Contract.ts"
import * as Definition from "../machine/typed/Definition.ts"
import { accessTo } from "../machine/typed/TypedAccess.ts"
import * as TypedGrowth from "../machine/typed/TypedGrowth.ts"
import { calling } from "../machine/versions/VersionConversion.ts"
import * as StateMachine from "../StateMachine.ts"
import * as PlainContext from "./PlainContext.ts"

/**
 * A state machine as a plain object.
 *
 * **Details**
 *
 * `apply` changes `state` and returns the result for the caller. It runs on every server and must
 * do the same everywhere. So it uses only its arguments, and no `await`. `Date` tells the
 * leader's time there, and random functions and `fetch` fail the command. Its third argument, a
 * {@link CommandContext}, has the time, timers and events. If `apply` throws, the command fails and
 * changes nothing.
 *
 * `query` answers a question, and changes nothing.
 *
 * A command makes a shallow copy of each object and array that it changes. That takes milliseconds
 * if one of them has tens of thousands of properties, so split large collections into groups.
 *
 * State, commands, results, questions and answers are JSON: text, numbers, `true`, `false`, `null`,
 * arrays and plain objects. Properties that are `undefined` are left out. Other values, such as
 * dates, are refused. Values may have any depth.
 *
 * Every object inherits `constructor`, `toString` and other names. So check a key that comes from a
 * user with `Object.hasOwn` before you read it. `Object.create(null)` doesn't help, because JSON
 * keeps no prototypes.
 *
 * `state` is a proxy, which `structuredClone` and `Object.freeze` refuse. Titan copies results, so
 * `apply` and `query` may return parts of `state`.
 *
 * **Example** (Orders with numbers)
 *
 * ```ts
 * import type { PlainMachine } from "titan-raft/promise"
 *
 * interface State {
 *   next: number
 *   open: Record<string, string>
 * }
 *
 * export const orders: PlainMachine<State, { item: string }, number, number, string | null> = {
 *   initial: { next: 1, open: {} },
 *   apply(state, { item }) {
 *     const id = state.next++
 *     state.open[id] = item
 *     return id
 *   },
 *   query: (state, id) => Object.hasOwn(state.open, id) ? state.open[id]! : null
 * }
 * ```
 *
 * @category models
 * @since 0.2.0
 */
export interface PlainMachine<
  S extends object = object,
  C = unknown,
  R = unknown,
  Q = unknown,
  A = unknown,
  At extends { readonly index: number } = { readonly index: number }
> {
  /** The state before the first command: an object or an array. */
  readonly initial: S
  /** The number of this version of the machine. Set it in version 2 and later. */
  readonly version?: number
  /** The edits of `apply` that change no possible command. A refused start prints this list. */
  readonly sameHandlers?: ReadonlyArray<string>
  /** Gives `apply` the time and timers even while servers of the previous release run. */
  readonly usesTime?: boolean
  /** Lets `apply` emit events. */
  readonly usesEvents?: boolean
  /** Changes the state and returns the result. `at.index` is the command's place in the log. */
  apply(state: S, command: C, at: At): R
  query?(state: Readonly<S>, question: Q): A
  /** Marks commands that make the state no larger. They work even when the memory is full. */
  shrinks?(command: C): boolean
  /**
   * Lets the leader refuse a command with `DiskFull`. `state` doesn't yet reflect the commands that
   * are accepted but not applied.
   */
  isFullFor?(command: C, state: Readonly<S>): boolean
}

/** The types of the values of a machine `M`. */
export type Command<M extends PlainMachine> = Parameters<M["apply"]>[1]
export type Result<M extends PlainMachine> = ReturnType<M["apply"]>
export type Event<M extends PlainMachine> = Parameters<M["apply"]>[2] extends { emit(event: infer E): void } ? E
  : unknown
export type Question<M extends PlainMachine> = Parameters<NonNullable<M["query"]>>[1]
export type Answer<M extends PlainMachine> = ReturnType<NonNullable<M["query"]>>

/** Returns a schema that encodes any value as JSON text. Empty text stands for `undefined`. */
const jsonBy = (stringify: (value: unknown) => string): Schema.Codec<unknown, string> =>
  Schema.String.pipe(Schema.decodeTo(
    Schema.Unknown,
    SchemaTransformation.transform({
      decode: (text) => text === "" ? undefined : JSON.parse(text),
      encode: (value) => value === undefined ? "" : stringify(value)
    })
  ))

const Json = jsonBy(DeepJson.stringify).annotate(withoutLimit)

const schemas = { command: Json, result: Json, query: Json, answer: Json, event: Json }

const contract = Contract.make(schemas)

/** The protocols of clients without a definition. Only the first knows its machine's version. */
const ofFirstVersion = { on: accessTo([contract], { allowsPacks: true }) }
const ofUnknownVersion = { on: accessTo([contract], { allowsPacks: true, lacksVersion: true }) }

const optional = ["version", "sameHandlers", "usesTime", "usesEvents", "shrinks", "isFullFor"]

/** Returns an error message if `given` is not a valid plain machine. */
export const problem = (given: object): string | undefined => {
  const all: { readonly [name: string]: unknown } = { ...given }
  const { apply, initial, isFullFor, query, sameHandlers, shrinks, usesEvents = false, usesTime = false, version } = all
  const other = Object.keys(all).find((name) => !["initial", "apply", "query", ...optional].includes(name))
  if (other !== undefined) {
    return `has no option ${JSON.stringify(other)}; a machine has initial, apply and query, and may have ${
      optional.join(", ")
    }`
  }
  if (typeof usesTime !== "boolean") return "usesTime must be true or false"
  if (typeof usesEvents !== "boolean") return "usesEvents must be true or false"
  if (typeof apply !== "function") return "apply must be a function that changes the state and returns the result"
  if (query !== undefined && typeof query !== "function") return "query must be a function that returns the answer"
  if (typeof initial !== "object" || initial === null) return "initial must be an object or an array, such as {}"
  try {
    JsonDraft.finish(initial, "initial")
    textOf({}, sameHandlers)
    return TypedGrowth.problem({ isFullFor, shrinks }) ?? Contract.versionProblem(version)
  } catch (error) {
    return String(error instanceof JsonDraft.NoJson || error instanceof TypeError ? error.message : error)
  }
}

const finished = (state: object, name: string): object => propertiesOf(JsonDraft.finish(state, name))

interface Mode {
  isLegacy: boolean
  hasApplied: boolean
}

type JsonMachine = StateMachine.Machine<object, unknown, unknown, unknown, unknown>

const oneVersionOf = (given: PlainMachine, version: number | undefined, mode: Mode): JsonMachine =>
  StateMachine.make({
    ...schemas,
    ...HandlerRecord.asOption(textOf({ apply: given.apply }, given.sameHandlers)),
    version,
    // Below the feature level `strictDrafts`, writing a state that still contains a draft (a proxy
    // from `JsonDraft.ts`) must fail, as in earlier releases. If it succeeded, a server that
    // started from that snapshot would hold a plain value where the others hold the draft, and
    // would answer later commands differently.
    state: jsonBy((state) => DeepJson.stringify(state, !mode.isLegacy)).annotate(asJsonText) as Schema.Codec<
      object,
      string
    >,
    initial: finished(given.initial, "initial"),
    event: given.usesEvents === true ? Json : undefined,
    usesTime: given.usesTime === true,
    shrinks: given.shrinks?.bind(given),
    // Pass a draft, so that the real state stays unchanged if the function writes to it.
    isFullFor: given.isFullFor &&
      ((command, state) => given.isFullFor?.(command, JsonDraft.make(state, mode.isLegacy)) as boolean),
    apply: wrapping(
      given,
      (before: object, command: unknown, { index, timeMs }: { readonly index: number; readonly timeMs?: number }) => {
        const { at, collected } = PlainContext.make(index, timeMs, given.usesEvents === true)
        mode.hasApplied = true
        const draft = JsonDraft.make(before, mode.isLegacy)
        const result = JsonDraft.finish(guard(() => given.apply(draft, command, at)), "result")
        return { state: finished(draft, "state"), result, ...collected() }
      }
    ),
    respond: (state, question) => {
      if (given.query === undefined) throw new TypeError("this state machine has no query")
      // Pass a draft, so that the real state stays unchanged if the query writes to it.
      const draft = JsonDraft.make(state, mode.isLegacy)
      return JsonDraft.finish(guard(() => given.query?.(draft, question)), "answer")
    }
  })

/**
 * The property in which a machine that `upgrade` has returned keeps its previous version and its
 * conversions. The symbol is in the global registry, because a program may load two copies of this
 * module.
 */
const origin = Symbol.for("titan/PlainUpgrade")

interface Origin {
  readonly previous: PlainMachine
  /** The number that the program has stated for the next version. */
  readonly version: number | undefined
  readonly conversions: Contract.Conversions
}

/** Makes each conversion throw if its result would not survive a round trip through JSON. */
const inJson = (
  { command, event, isKnown, state }: Contract.Conversions
): Contract.Conversions<object, object> => ({
  isKnown,
  command: command && ((old) => JsonDraft.finish(command(old), "command")),
  event: event && ((old) => JsonDraft.finish(event(old), "event")),
  state: state && Object.assign(function*(old: object) {
    const result = yield* calling(state, old)
    if (typeof result !== "object" || result === null) throw new TypeError("it must return an object or an array")
    yield* JsonDraft.checking(result, "state")
    return result
  }, {
    // A server recognizes a corrected conversion by its text (`TrialRecord.ts`).
    toString: () => String(state)
  })
})

/**
 * Turns a plain machine into a `StateMachine.make` machine. `mode` is shared with the caller. The
 * caller keeps `mode.isLegacy` true below the feature level `strictDrafts`, so that `apply` gets
 * the state proxy of earlier releases, with its bugs (`JsonDraft.ts`). The machine sets
 * `mode.hasApplied` at its first command.
 */
export const reducerOf = (given: PlainMachine, mode: Mode = { isLegacy: false, hasApplied: false }): JsonMachine => {
  const from: Origin | undefined = Reflect.get(given, origin)
  const newest = oneVersionOf(given, (from ?? given).version, mode)
  if (from === undefined) return newest
  return StateMachine.upgrade(reducerOf(from.previous, mode), newest, inJson(from.conversions))
}

const protocols = new WeakMap<PlainMachine, typeof ofFirstVersion>()

const protocolOf = (machine: PlainMachine): typeof ofFirstVersion => {
  const known = protocols.get(machine) ??
    { on: accessTo(Definition.chainOf(reducerOf(machine)), { allowsPacks: true }) }
  protocols.set(machine, known)
  return known
}

export type State<M extends PlainMachine> = Parameters<M["apply"]> extends [infer S, ...Array<unknown>] ? S
  : M["initial"]

/**
 * Makes the next version of a plain state machine, for a cluster that runs the previous one.
 *
 * **Details**
 *
 * Servers run `previous` until all members have `next`, and then convert their states at the same
 * entry of the log. Leave `previous` unchanged until `titan status` says that you can remove it
 * from the program. Give `next` its number, such as `version: 2`.
 *
 * Until the switch, the commands of new clients fail as not applied, because `previous` might
 * ignore them. Pass `isKnown` to select the commands that `previous` may apply. Without `isKnown`,
 * a server refuses to start while another server lacks `next`.
 *
 * **Example** (A field with a new name)
 *
 * ```ts
 * import { upgrade } from "titan-raft/promise"
 *
 * const first = { initial: { n: 0 }, apply: (state: { n: number }) => ++state.n }
 * const second = { version: 2, initial: { visits: 0 }, apply: (state: { visits: number }) => ++state.visits }
 *
 * export const counter = upgrade(first, second, { state: ({ n }) => ({ visits: n }), isKnown: () => true })
 * ```
 *
 * @category constructors
 * @since 0.4.0
 */
export const upgrade = <P extends PlainMachine, N extends PlainMachine>(
  previous: P,
  next: N,
  ...[given]: Definition.ConversionsArgument<State<P>, State<N>, Command<P>, Command<N>, Event<P>, Event<N>>
): N => {
  for (const [name, machine] of Object.entries({ previous, next })) {
    const found = problem(machine)
    if (found !== undefined) throw new TypeError(`the ${name} version: ${found}`)
  }
  const conversions = (given ?? {}) as Contract.Conversions
  const chain = Definition.joined(reducerOf(previous), reducerOf(next), conversions)
  return {
    ...next,
    version: chain.at(-1)?.version,
    [origin]: { previous, version: next.version, conversions } satisfies Origin
  }
}

const makeLayer = (given: PlainMachine): Layer.Layer<StateMachine.StateMachine> => {
  const mode = { isLegacy: true, hasApplied: false }
  const { layer } = reducerOf(given, mode)
  const onStoreLevel = ({ format }: StateMachine.StateMachine["Service"], level: number): void => {
    if (!mode.isLegacy || level < firstLevel.strictDrafts) return
    mode.isLegacy = false
    // Below the level `strictDrafts`, handlers may have left values in the state that don't survive
    // a snapshot, such as NaN. Encode and decode the state once, so that all servers go on with the
    // same state, whether or not they have started from a snapshot.
    const encoded = mode.hasApplied ? format?.initial?.encoded() : undefined
    if (encoded !== undefined) format?.initial?.replace(encoded)
  }
  return Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (machine) => ({
      ...machine,
      onStoreLevel: (level) => onStoreLevel(machine, level)
    }))
  ).pipe(Layer.provide(layer))
}

/** Returns the state machine that a plain object describes. */
export const make = (given: PlainMachine): { readonly layer: Layer.Layer<StateMachine.StateMachine> } => ({
  layer: Layer.fresh(Layer.suspend(() => makeLayer(given)))
})

/** Fails if JSON would change the value, and otherwise runs `ask`. */
const checked = <A, E>(value: unknown, name: string, ask: Effect.Effect<A, E>) =>
  Effect.suspend((): Effect.Effect<A, E | StateMachine.Malformed> => {
    try {
      JsonDraft.finish(value, name)
      return ask
    } catch (error) {
      if (!(error instanceof JsonDraft.NoJson)) throw error
      return Effect.fail(
        new StateMachine.Malformed({ message: `not applied: ${error.message}`, reason: "Unencodable" })
      )
    }
  })

/**
 * Returns a client for the machine `name` that the servers run. The client refuses commands and
 * questions that would not survive a round trip through JSON. Without `machine`, it is a client of
 * version 1.
 */
export const on = <M extends PlainMachine, E1, E2>(
  target: StateMachine.Target<E1, E2>,
  name: string,
  machine?: M | "UnknownVersion"
) => {
  const protocol = machine === undefined
    ? ofFirstVersion
    : machine === "UnknownVersion"
    ? ofUnknownVersion
    : protocolOf(machine)
  // The protocol carries untyped JSON. The cast assumes that the servers run `M`, so that results,
  // answers and events have its types.
  const typed = protocol as StateMachine.LiveProtocol<
    unknown,
    Result<M>,
    unknown,
    Answer<M>,
    Event<M>
  >
  const { events, position, propose, read, readWithPosition, watch } = typed.on(target, name)
  return {
    events,
    position,
    readWithPosition: (question: Question<M>) => checked(question, "question", readWithPosition(question)),
    watch: (question: Question<M>) => Stream.unwrap(checked(question, "question", Effect.succeed(watch(question)))),
    propose: (command: Command<M>) => checked(command, "command", propose(command)),
    read: (question: Question<M>, options?: StateMachine.ReadOptions) =>
      checked(question, "question", read(question, options))
  }
}
