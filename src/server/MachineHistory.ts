/**
 * Replays the history of a `Machine` in your own program, without a cluster.
 *
 * @since 0.6.0
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../domain/Entry.ts"
import { Archive, type ArchiveError } from "../features/archive/Archive.ts"
import * as ArchiveLocation from "../features/archive/places/ArchiveLocation.ts"
import type { Implementation, Procedure, Request } from "../services/Machine.ts"
import { CommandUnreadable } from "../services/machine/compatibility/CommandGuard.ts"
import { definitionsOf } from "../services/machine/typed/Definition.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import { StorageError } from "../services/Storage.ts"
import { HistoryError, notKept, unreadable } from "./history/HistoryError.ts"
import * as Replayer from "./history/Replayer.ts"
import * as Sources from "./history/Sources.ts"
import { Steps } from "./history/Steps.ts"

export { HistoryError } from "./history/HistoryError.ts"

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
   * The first and the last log index to replay. By default, the replay covers all entries of the
   * source.
   */
  readonly from?: LogIndex | undefined
  readonly to?: LogIndex | undefined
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

const check = (options: Options): void => {
  KnownOptions.check(options, optionNames, "a replay")
  const { alone = false, archive, directory, from = 1, to = from, upgrade = false } = options
  if ((archive === undefined) === (directory === undefined)) {
    throw new TypeError("a replay needs either archive or directory")
  }
  if (archive !== undefined && typeof archive !== "string" && !Predicate.hasProperty(archive, "list")) {
    throw new TypeError("archive must be a directory, s3://BUCKET/PREFIX or the service of an Archive")
  }
  if (directory !== undefined && (typeof directory !== "string" || directory === "")) {
    throw new TypeError("directory must be the path of a server's data directory")
  }
  if (![alone, upgrade].every(Predicate.isBoolean)) throw new TypeError("alone and upgrade must be true or false")
  if (![from, to].every(Number.isSafeInteger) || from < 1 || to < from) {
    throw new TypeError("from and to must be indices of the log, and to must not be below from")
  }
}

const sourceOf = ({ archive, directory = "", ...range }: Options) => {
  if (archive === undefined) return Sources.ofDirectory(directory, range)
  const layer = typeof archive === "string" ? ArchiveLocation.layer(archive) : Layer.succeed(Archive, archive)
  return Effect.flatMap(
    Layer.build(layer),
    (services) => Effect.provide(Effect.flatMap(Archive, (opened) => Sources.ofArchive(opened, range)), services)
  )
}

const startsMax = 10

/**
 * Turns an error into a `HistoryError`. Any advice on how to repair a server is replaced with
 * advice that fits a replay.
 */
const explained = (
  error: ArchiveError | CommandUnreadable | HistoryError | StorageError,
  isAlone: boolean,
  snapshots: ReadonlyArray<LogIndex>
): HistoryError => {
  if (error instanceof HistoryError) return error
  if ("problem" in error && error.problem !== undefined) {
    const advice = isAlone ? ", and pass alone: true only if it ran without the store" : ""
    const starts = snapshots.slice(-startsMax).map((index) => index + 1).join(", ")
    const later = starts && `. Or begin after a later snapshot, with one of these as from: ${starts}`
    return unreadable(`${error.problem}. Replay with the program that ran then${advice}${later}`)
  }
  return "reason" in error && error.reason === "NotRestorable" ? notKept(error.message) : unreadable(error.message)
}

/**
 * Returns true for the errors that a machine throws as defects when it can't continue, for example
 * at an unreadable command. Such a defect stops a server, but a replay turns it into an ordinary
 * failure.
 */
const isRefusal = (defect: unknown): defect is CommandUnreadable | HistoryError | StorageError =>
  [CommandUnreadable, HistoryError, StorageError].some((kind) => defect instanceof kind)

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
 * servers have kept. The `…Verified` flags of each step say which of its parts were verified.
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
} = (
  machine: Pick<Implementation<unknown, unknown, Procedure, Procedure, unknown>, "definition">,
  options: Options
): never => {
  const chain = definitionsOf(machine)
  if (chain === undefined || !("definition" in machine)) {
    throw new TypeError("a replay needs a Machine with its handlers, such as Stock.implement(options)(handlers)")
  }
  check(options)
  const { definition } = machine
  const { alone: isAlone = false, from = 0, upgrade = false } = options
  let snapshots: ReadonlyArray<LogIndex> = []
  return Stream.unwrap(Effect.gen(function*() {
    const source = yield* sourceOf(options)
    snapshots = source.checks.flatMap((one) => "snapshot" in one && one.index < source.last ? [one.index] : [])
    const steps = new Steps(chain, definition)
    return yield* Replayer.run(source, { name: definition.name, isAlone, chain, steps, from, upgrade })
  })).pipe(
    Stream.catchDefect((defect) => isRefusal(defect) ? Stream.fail(defect) : Stream.die(defect)),
    Stream.mapError((error) => explained(error, isAlone, snapshots))
  ) as never
}
