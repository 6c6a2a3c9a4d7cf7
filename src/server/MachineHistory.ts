/**
 * Replays the history of a `Machine` in your own program, without a cluster.
 *
 * @since 0.6.0
 */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../domain/Entry.ts"
import type { Archive } from "../features/archive/Archive.ts"
import type { Implementation, Procedure, Request } from "../services/Machine.ts"
import { type Chain, definitionsOf } from "../services/machine/typed/Definition.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import { explained, isRefusal } from "./history/Failures.ts"
import type { HistoryError } from "./history/HistoryError.ts"
import { type Moment, timeOf } from "./history/Moments.ts"
import * as PastState from "./history/PastState.ts"
import * as Replayer from "./history/Replayer.ts"
import * as Sources from "./history/Sources.ts"
import { Steps } from "./history/Steps.ts"

export { HistoryError } from "../services/errors/HistoryError.ts"
export type { Moment } from "./history/Moments.ts"

/**
 * The source and the range of a replay. Give either `archive` or `directory`.
 *
 * @category options
 * @since 0.6.0
 */
export interface Options {
  /** A directory, `s3://BUCKET/PREFIX`, or your own `Archive`. */
  readonly archive?: string | Archive["Service"] | undefined
  /**
   * The data directory of a stopped server. It has only the commands after its last snapshot. If
   * the server crashed, the commands of its last second may be missing.
   */
  readonly directory?: string | undefined
  /**
   * The first and the last log index or time to replay. Times need an `archive`. By default, the
   * replay covers all entries of the source.
   */
  readonly from?: Moment | undefined
  readonly to?: Moment | undefined
  /**
   * Set this to true if the servers ran this machine as their `stateMachine`, without the store.
   */
  readonly alone?: boolean | undefined
  /**
   * Switches to the machine's newest version before the first command, and compares its results and
   * events with those of the version that the cluster ran.
   */
  readonly upgrade?: boolean | undefined
}

/**
 * The result of a command, or its declared error.
 *
 * @category models
 * @since 0.6.0
 */
export type Outcome<P extends Procedure> = P extends unknown ?
    | { readonly _tag: P["_tag"]; readonly value: P["successSchema"]["Type"] }
    | { readonly _tag: `${P["_tag"]}.Failed`; readonly error: P["errorSchema"]["Type"] }
  : never

/**
 * One step of a replay: its place in the log, and the machine's state before and after it.
 *
 * **Gotchas**
 *
 * If an earlier version of the machine ran this step, reading `before` or `state` converts that
 * state to the newest version, which copies it each time. To avoid that cost, test `version` first,
 * or begin later with `from`.
 *
 * @category models
 * @since 0.6.0
 */
export interface Change<S> {
  /** The log index of the entry. All timers that one entry fires have the same index. */
  readonly index: LogIndex
  /**
   * The leader's time for this entry, in milliseconds since 1970. It is `undefined` if the log has
   * none, as for a switch of versions in a cluster without an archive.
   *
   * The archive finds a moment by this time. The handler's own `timeMs` can differ by a
   * millisecond, or by more after a clock was set back, because a machine's time never decreases.
   *
   * @since 0.8.0
   */
  readonly timeMs: number | undefined
  /** The version whose handlers ran. */
  readonly version: number
  readonly before: S
  readonly state: S
  /**
   * True if this state was checked against the servers: they have recorded a snapshot or a checksum
   * at a later index, and the replay reaches the same state there. With `upgrade`, this flag and
   * the other `…Verified` flags are about the versions that the cluster ran, not about the newest
   * one.
   *
   * @since 0.7.0
   */
  readonly isStateVerified: boolean
}

/**
 * A step in which the machine ran a command, which a client sent or a timer fired.
 *
 * @category models
 * @since 0.6.0
 */
export interface Command<S, C extends Procedure, E = unknown> extends Change<S> {
  readonly _tag: "Command" | "Timer"
  /**
   * The command, converted to the machine's newest version. It stays unconverted if the machine's
   * `convert` function throws.
   */
  readonly command: Request<C>
  /**
   * The result, in the form of the machine version that ran this step (`version`). It is
   * `undefined` if the handler threw; see `exception`.
   */
  readonly result: Outcome<C> | undefined
  /** The events, in the form of `version`. They are not converted to the newest version. */
  readonly events: ReadonlyArray<E>
  readonly exception?: string
  /**
   * True if the servers have kept this result, or a checksum of it. Otherwise it is only what your
   * handlers compute today, which may differ from the original result if a handler was edited
   * since.
   *
   * @since 0.7.0
   */
  readonly isResultVerified: boolean
  /**
   * True if a later snapshot has the same events for this entry.
   *
   * @since 0.7.0
   */
  readonly areEventsVerified: boolean
}

/**
 * A step in which the machine switched to its next version.
 *
 * @category models
 * @since 0.6.0
 */
export interface Switch<S> extends Change<S> {
  readonly _tag: "Switch"
  readonly command: undefined
  readonly result: undefined
}

/**
 * A command that was replayed with `upgrade`. `result` comes from the newest version, and
 * `recorded` from the version that the cluster ran. If the cluster fired a timer that the newest
 * version does not fire, there is no `result`.
 *
 * @category models
 * @since 0.6.0
 */
export interface Compared<S, C extends Procedure, E = unknown> extends Command<S, C, E> {
  /**
   * The result under the version that the cluster ran. The log has no results, so the replay
   * computes it again; see `isResultVerified`. It is `undefined` if the handler threw, or the
   * cluster fired no such timer.
   */
  readonly recorded: Outcome<C> | undefined
  /** The events under the version that the cluster ran. They are not converted. */
  readonly recordedEvents: ReadonlyArray<unknown>
  /** True if the results or the events differ. The states are not compared. */
  readonly isChanged: boolean
}

const optionNames: KnownOptions.Names<Options> = {
  archive: true,
  directory: true,
  from: true,
  to: true,
  alone: true,
  upgrade: true
}

const isDescending = ([first = 0, second = first]: ReadonlyArray<number>): boolean => second < first

const check = (options: Options): void => {
  KnownOptions.check(options, optionNames, "a replay")
  const { alone = false, archive, directory, from, to, upgrade = false } = options
  if ((archive === undefined) === (directory === undefined)) {
    throw new TypeError("a replay needs either archive or directory")
  }
  if (archive !== undefined) Sources.checkArchive(archive)
  if (directory !== undefined && (typeof directory !== "string" || directory === "")) {
    throw new TypeError("directory must be the path of a server's data directory")
  }
  if (![alone, upgrade].every(Predicate.isBoolean)) throw new TypeError("alone and upgrade must be true or false")
  if (directory !== undefined && Sources.hasTime(options)) {
    throw new TypeError("with a directory, from and to must be indices of the log. A time needs an archive")
  }
  const indices = [from, to].filter(Predicate.isNumber)
  if (!indices.every((index) => Number.isSafeInteger(index) && index >= 1) || isDescending(indices)) {
    throw new TypeError("from and to must be indices of the log, and to must not be below from")
  }
  const nowMs = Date.now()
  const times = Object.entries({ from, to }).flatMap(([option, end]) =>
    end === undefined || typeof end === "number" ? [] : timeOf(option, end, nowMs)
  )
  if (isDescending(times)) throw new TypeError("to must not be earlier than from")
}

const sourceOf = ({ archive, directory = "", from, to }: Options) =>
  archive === undefined
    ? Sources.ofDirectory(directory, { from, to } as Sources.Range)
    : Effect.flatMap(Sources.openArchive(archive), (opened) => Sources.ofArchive(opened, { from, to }))

type AnyMachine = Pick<Implementation<unknown, unknown, Procedure, Procedure, unknown>, "definition">

const chainOf = (machine: object): Chain => {
  const chain = definitionsOf(machine)
  if (chain !== undefined && "definition" in machine) return chain
  throw new TypeError("a replay needs a Machine with its handlers, such as Stock.implement(options)(handlers)")
}

/**
 * Streams each command of a machine with its result, and the states before and after it. A command
 * that a client sent again as a retry appears only once. The replay only reads its source, and
 * needs none of the cluster's other state machines.
 *
 * **Details**
 *
 * Pass the implementation that the servers ran, including every version that was in use between
 * `from` and `to`. Before it emits a step, the replay runs ahead to the next snapshot or checksum,
 * and compares itself with that record. It fails if the state differs, or a reply or event that the
 * servers have kept, or a checksum that the leader has logged. The `…Verified` flags of each step
 * say which of its parts were verified.
 *
 * **Example** (The first command that overdrew an account)
 *
 * ```ts
 * import { Stream } from "effect"
 * import { type Machine, MachineHistory } from "titan-raft"
 *
 * const firstOverdraft = <Id, C extends Machine.Procedure, Q extends Machine.Procedure>(
 *   account: Machine.Implementation<Id, number, C, Q>
 * ) =>
 *   MachineHistory.replay(account, { archive: "archive" }).pipe(
 *     Stream.filter(({ state }) => state < 0),
 *     Stream.runHead
 *   )
 * ```
 *
 * @category running
 * @since 0.6.0
 */
export const replay: {
  <Id, S, C extends Procedure, Q extends Procedure, E>(
    machine: Implementation<Id, S, C, Q, E>,
    options: Options & { readonly upgrade: true }
  ): Stream.Stream<Compared<S, C, E>, HistoryError>
  <Id, S, C extends Procedure, Q extends Procedure, E>(
    machine: Implementation<Id, S, C, Q, E>,
    options: Options
  ): Stream.Stream<Command<S, C, E> | Switch<S>, HistoryError>
} = (machine: AnyMachine, options: Options): never => {
  const chain = chainOf(machine)
  check(options)
  const { definition } = machine
  const { alone: isAlone = false, upgrade = false } = options
  let snapshots: ReadonlyArray<LogIndex> = []
  return Stream.unwrap(Effect.gen(function*() {
    const source = yield* sourceOf(options)
    snapshots = source.checks.flatMap((one) => "snapshot" in one && one.index < source.last ? [one.index] : [])
    const steps = new Steps(chain, definition)
    const range = { from: source.from, mayBeEmpty: Sources.hasTime(options) }
    return yield* Replayer.run(source, { name: definition.name, isAlone, chain, steps, upgrade, ...range })
  })).pipe(
    Stream.catchDefect((defect) => isRefusal(defect) ? Stream.fail(defect) : Stream.die(defect)),
    Stream.mapError((error) => explained(error, isAlone, snapshots))
  ) as never
}

/**
 * The archive and the moment for `stateAt`.
 *
 * @category options
 * @since 0.8.0
 */
export interface StateOptions extends Pick<Options, "alone"> {
  /** A directory, `s3://BUCKET/PREFIX`, or your own `Archive`. */
  readonly archive: string | Archive["Service"]
  /** A time or a log index. The state includes the commands of that millisecond or index. */
  readonly at: Moment
}

/**
 * Returns the state that a machine had at a moment, converted to the machine's newest version. It
 * reads the archive's last snapshot before that moment, and runs your handlers on the commands in
 * between.
 *
 * **Details**
 *
 * Fails with `Differs` if the archive shows that the servers had other handlers. Fails with
 * `NotKept` if it doesn't cover the moment, or has no checksum or snapshot that confirms the state.
 *
 * **Example** (A balance at the end of 3 March)
 *
 * ```ts
 * import { type Machine, MachineHistory } from "titan-raft"
 *
 * const balanceThen = <Id, C extends Machine.Procedure, Q extends Machine.Procedure>(
 *   account: Machine.Implementation<Id, number, C, Q>
 * ) => MachineHistory.stateAt(account, { archive: "archive", at: "2027-03-03T23:59:59.999+01:00" })
 * ```
 *
 * @category running
 * @since 0.8.0
 */
export const stateAt = <Id, S, C extends Procedure, Q extends Procedure, E>(
  machine: Implementation<Id, S, C, Q, E>,
  options: StateOptions
): Effect.Effect<S, HistoryError> => {
  const chain = chainOf(machine)
  KnownOptions.check<StateOptions>(options, { archive: true, at: true, alone: true }, "stateAt")
  const { alone: isAlone = false, archive, at } = options
  if (!Predicate.isBoolean(isAlone)) throw new TypeError("alone must be true or false")
  return PastState.at({ name: machine.definition.name, chain, isAlone }, archive, at) as Effect.Effect<S, HistoryError>
}
