/** The typed interfaces and options from which `StateMachine.ts` builds a machine over bytes. */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { LogIndex, Term } from "../../../domain/Entry.ts"
import type { Codec } from "./ValueCodec.ts"

/**
 * A typed state machine that manages its own state.
 *
 * **When to use**
 *
 * Use this if `make` doesn't fit: because the state is so large that encoding it at once would
 * block the process, or because it is in an external store.
 *
 * **Details**
 *
 * `snapshot` quickly takes a consistent copy and returns a stream that writes it later. So it keeps
 * a reference to an immutable or copy-on-write value, or opens a view of an external store that
 * doesn't change with later writes.
 *
 * **Example** (A set of names with its own snapshot format)
 *
 * ```ts
 * import { Effect, Layer, Schema, Stream } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const Names = StateMachine.protocol({
 *   command: Schema.String,
 *   result: Schema.Boolean,
 *   query: Schema.Void,
 *   answer: Schema.Int
 * })
 *
 * const make = () => {
 *   let names: ReadonlySet<string> = new Set()
 *   return Names.serve({
 *     apply: (name) => {
 *       const isNew = !names.has(name)
 *       if (isNew) names = new Set([...names, name])
 *       return isNew
 *     },
 *     respond: () => names.size,
 *     snapshot: Effect.sync(() => {
 *       const copy = names
 *       return Stream.suspend(() => Stream.succeed(new TextEncoder().encode(JSON.stringify([...copy]))))
 *     }),
 *     restore: (content) =>
 *       Effect.map(Stream.mkUint8Array(content), (bytes) => {
 *         names = new Set(JSON.parse(new TextDecoder().decode(bytes)))
 *       })
 *   })
 * }
 *
 * // Fresh: two nodes must never share a machine.
 * const NamesLive = Layer.fresh(Layer.sync(StateMachine.StateMachine, make))
 * ```
 *
 * @see {@link protocol} whose `serve` turns it into the machine over bytes
 * @category models
 * @since 0.1.0
 */
export interface Typed<C, R, Q, A> {
  readonly apply: (command: C, at: { readonly index: LogIndex; readonly term: Term }) => R
  readonly respond: (query: Q) => A
  /**
   * Like `StateMachine.snapshot`: runs between two commands and must be quick. Its stream runs
   * later, at most once, while commands continue.
   */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Like `StateMachine.restore`: replaces the whole state. It dies with a defect if it can't read
   * the content, and should then leave the state unchanged.
   */
  readonly restore: <E>(content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
}

/**
 * The commands that later versions of a program have added to its state machine.
 *
 * **When to use**
 *
 * Use this if a new version accepts more commands although the types in its schema are the same,
 * for example because a check is looser. The new commands then take effect only once all servers
 * know them. Until then they fail with `Malformed`, whose `servers` names the servers to upgrade.
 *
 * **Details**
 *
 * Clients mark these commands, so that servers with an earlier program refuse them, even if only a
 * field is new. So clients and servers must both have the new `levels` before they use the
 * commands.
 *
 * **Example** (A counter whose second version can be reset)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const Counter = StateMachine.reducer({
 *   command: Schema.TaggedUnion({ Add: { by: Schema.Int }, Reset: {} }),
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (total, command) => command._tag === "Add" ? total + command.by : 0,
 *   levels: [({ _tag }) => _tag === "Reset"]
 * })
 * ```
 *
 * @see {@link Levels} for state machines over bytes
 * @category options
 * @since 0.2.0
 */
export interface AddedCommands<C> {
  /**
   * One function for each version that has added commands, the oldest first. It returns true for
   * the commands that this version has added. Later versions keep the functions and append theirs.
   */
  readonly levels?: ReadonlyArray<(command: C) => boolean>
}

/**
 * The codecs for the four types of a state machine's protocol.
 *
 * @category models
 * @since 0.1.0
 */
export interface Codecs<C, R, Q, A> {
  readonly command: Codec<C>
  readonly result: Codec<R>
  readonly query: Codec<Q>
  readonly answer: Codec<A>
}

/**
 * Changes of timers, by their names. A timer applies its command once, when the time of the machine
 * has reached `atMs`. Setting a timer replaces an existing one of the same name, and `null` cancels
 * it.
 *
 * @category models
 * @since 0.3.0
 */
export type TimerChanges<C> = Readonly<
  Record<string, { readonly atMs: number; readonly command: C } | null | undefined>
>

/**
 * The value that `apply` returns.
 *
 * @category models
 * @since 0.3.0
 */
export interface Applied<S, C, R, E = unknown> {
  readonly state: S
  readonly result: R
  /**
   * The timers to set or cancel. Use a `Map` if the order of the timers matters and their names are
   * numbers, because an object sorts such keys.
   */
  readonly timers?: TimerChanges<C> | ReadonlyMap<string, TimerChanges<C>[string]> | undefined
  /** The events that the command emits. The machine needs the option `event` for this. */
  readonly events?: ReadonlyArray<E> | undefined
}

/**
 * A state machine as a pure function of its state.
 *
 * @category models
 * @since 0.1.0
 */
export interface Reducer<S, C, R, Q, A> {
  readonly initial: S
  /** Must depend only on its arguments: no clock and no randomness. */
  readonly apply: (
    state: S,
    command: C,
    at: { readonly index: LogIndex; readonly term: Term; readonly timeMs?: number }
  ) => Applied<S, C, R>
  readonly respond: (state: S, query: Q) => A
}
