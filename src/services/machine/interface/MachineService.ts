/** The state machine service of a node. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Extensions } from "./Extensions.ts"
import type { NodeHooks } from "./NodeHooks.ts"
import type { ApplyToStore, Committed } from "./Requests.ts"

/**
 * The four members that every state machine has. All others are optional: see {@link Extensions}.
 *
 * @category models
 * @since 0.3.0
 */
export interface Service extends Extensions {
  /**
   * Applies committed commands in order, each exactly once, and returns one result for each. A
   * machine beside the key-value store also gets `store`: see `storeCommandOf`.
   */
  readonly apply: (commands: ReadonlyArray<Committed>, store?: ApplyToStore) => Effect.Effect<ReadonlyArray<Uint8Array>>
  /** Answers a query from the current state without changing it. */
  readonly query: (query: Uint8Array) => Effect.Effect<Uint8Array>
  /**
   * Takes a consistent copy of the current state. No command is applied until this effect ends, so
   * it must be quick. The stream that it returns runs later, at most once, while `apply` continues.
   * The effect can therefore return a reference to an immutable or copy-on-write state, which the
   * stream serializes, or open a view of an external store, which the stream reads. Chunks of about
   * 64 KiB work best, because the process does other work between chunks.
   */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Replaces the whole state with the content of a snapshot from this server or another one. Chunks
   * have any size, and their checksum has been verified.
   */
  readonly restore: <E>(content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
  /** @internal */
  readonly nodeHooks?: NodeHooks
}

/**
 * A state machine over bytes, to which a node applies committed commands.
 *
 * **When to use**
 *
 * Use this directly only if commands are already bytes. For typed values, use `make` or `protocol`.
 *
 * **Details**
 *
 * `apply` and `query` are deterministic and never fail: errors are part of their results. A defect
 * in `apply` stops the node. Bytes that aren't a valid command must change nothing, and must have
 * the same result on every server.
 *
 * **Gotchas**
 *
 * Don't use a clock or randomness in `apply`: servers whose states differ never become equal again.
 * Put times and random values into the command instead.
 *
 * The commands that `apply` gets are views into a larger block. Copy bytes that you keep, or the
 * whole block stays in memory. Never change them: the log still needs them. The node copies your
 * results and answers, so you may use their memory again.
 *
 * **Example** (A machine that keeps the latest command)
 *
 * ```ts
 * import { Effect, Layer, Stream } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const make = () => {
 *   let latest = new Uint8Array()
 *   return StateMachine.StateMachine.of({
 *     apply: (commands) =>
 *       Effect.sync(() =>
 *         commands.map(({ command }) => {
 *           latest = new Uint8Array(command)
 *           return latest
 *         })
 *       ),
 *     query: () => Effect.sync(() => latest),
 *     snapshot: Effect.sync(() => Stream.succeed(latest)),
 *     restore: (content) => Effect.map(Stream.mkUint8Array(content), (bytes) => void (latest = new Uint8Array(bytes)))
 *   })
 * }
 *
 * // Fresh: two nodes must never share a machine.
 * const LatestLive = Layer.fresh(Layer.sync(StateMachine.StateMachine, make))
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export class StateMachine extends Context.Service<StateMachine, Service>()("titan/StateMachine") {}
