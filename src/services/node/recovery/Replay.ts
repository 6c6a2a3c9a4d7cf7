/**
 * A restore from an archive writes a snapshot that holds an earlier state and the log entries after
 * it (`ReplayContent.ts`). This module applies those entries before the node runs. The entries keep
 * their indices, so that the store's keys keep their revisions.
 *
 * Only the last step is durable: the snapshot of the result replaces the one with the entries.
 * After a crash or an error, the next start replays all entries again. A SQL database, which keeps
 * its state in a file of its own, then rebuilds that file, because the last command applied to the
 * file is not in the node's log.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import type { Raised } from "../../../domain/Levels.ts"
import type { Sessions } from "../../../domain/Session.ts"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import { findFormat } from "../../adapters/NodeMachine.ts"
import * as CommandGuard from "../../machine/compatibility/CommandGuard.ts"
import * as CommandLevels from "../../machine/compatibility/CommandLevels.ts"
import { restoring } from "../../machine/compatibility/StateRestoring.ts"
import { owning } from "../../machine/decorators/OwnedResults.ts"
import type { NodeAccess } from "../../machine/interface/EarlyWork.ts"
import { commandIn } from "../../machine/interface/EntryCommand.ts"
import * as SessionContent from "../../snapshot-content/SessionContent.ts"
import type { StateMachine } from "../../StateMachine.ts"
import { type Storage, StorageError } from "../../Storage.ts"
import { monotonicMs } from "../../time/MonotonicClock.ts"
import { restoreContent, type Restored } from "../apply/Applier.ts"
import { Batch, entriesMaxAfter, untilLevel } from "../apply/EntryBatch.ts"
import * as FeatureLevels from "../cluster/FeatureLevels.ts"
import * as EditedHandlers from "./EditedHandlers.ts"
import * as ReplayContent from "./ReplayContent.ts"
import * as ReplayErrors from "./ReplayErrors.ts"

type Machine = StateMachine["Service"]

export interface Source {
  /**
   * The content of the snapshot (`ReplayContent.ts`). The stream is run twice, and once more for
   * each database.
   */
  readonly content: Stream.Stream<Uint8Array, StorageError>
  readonly decodeEntries: (block: Uint8Array) => ReadonlyArray<Entry>
}

export interface State {
  readonly sessions: Sessions
  level: Raised | undefined
  index: LogIndex
}

/** The interval at which the progress is logged. */
const progressMs = 10_000

/**
 * Wraps a restored machine in the same checks of commands as on a running node (`CommandGuard.ts`).
 * If its snapshot lacks the schema with which commands were written, that is unknown until the
 * replay reaches a log entry that declares it.
 */
export const guarded = (machine: Machine, last: LogIndex): Machine => {
  const format = findFormat(machine)
  if (format === undefined) return machine.machines === undefined ? owning(machine) : machine
  const reader = new CommandGuard.Reader(format, machine)
  const form = machine.nodeHooks?.versions?.declared()
  const writers = form === undefined ? [] : [{ from: 0, form, isAlone: true, version: reader.running }]
  const notes = { writers, isUnsure: false, assumedIndex: last }
  return new CommandGuard.CommandGuard({ machine, format, reader, notes, stored: undefined, save: undefined }).machine
}

const notRunning = Effect.die(new Error("the node does not run during a replay"))

/**
 * Gives a database the snapshot and the log from which it builds its file. A database normally gets
 * both from the node, but the node isn't running during a replay.
 */
const accessTo = ({ content }: Source, entryAt: (index: LogIndex) => Entry | undefined): NodeAccess => ({
  term: () => 0,
  hasDiverged: () => false,
  append: () => notRunning,
  confirm: notRunning,
  askStore: () => notRunning,
  handOver: Effect.void,
  requestSnapshot: Effect.void,
  readSnapshot: (read) =>
    Effect.scoped(
      Effect.flatMap(ReplayContent.open(content), ({ state }) => Effect.asVoid(SessionContent.read(state, read)))
    ),
  commandAt: (index) => {
    const entry = entryAt(index)
    const command = entry && commandIn(entry)
    return entry && command && { term: entry.term, command }
  }
})

/** Applies the entries that follow `state.index`, and advances `state`. */
export const applyBlock = Effect.fnUntraced(function*(machine: Machine, state: State, block: ReadonlyArray<Entry>) {
  yield* FeatureLevels.check(machine, block)
  for (let at = 0; at < block.length;) {
    const entries = untilLevel(block.slice(at, at + entriesMaxAfter(state.index)))
    const batch = new Batch(entries, state.sessions, CommandLevels.isTooNew(machine, state.level), state.level)
    batch.executed(batch.commands.length === 0 ? [] : yield* machine.apply(batch.commands))
    state.level = FeatureLevels.raisedBy(machine, state.level, entries.at(-1) as Entry)
    state.index += entries.length
    at += entries.length
  }
})

/** Applies a block, and stops for each check whose entry it has. */
const applyChecked = Effect.fnUntraced(function*(
  machine: Machine,
  state: State,
  block: ReadonlyArray<Entry>,
  checks: ReadonlyArray<EditedHandlers.StateCheck>
) {
  const before = state.index
  for (const { index, run } of checks) {
    if (index <= before || index > before + block.length) continue
    yield* applyBlock(machine, state, block.slice(state.index - before, index - before))
    yield* run
  }
  yield* applyBlock(machine, state, block.slice(state.index - before))
})

/** Returns a function that logs the progress from time to time. */
const makeProgress = (clock: Clock.Clock, { base, last }: ReplayContent.Head) => {
  let dueMs = monotonicMs(clock) + progressMs
  return (index: LogIndex): Effect.Effect<void> => {
    if (monotonicMs(clock) < dueMs) return Effect.void
    dueMs = monotonicMs(clock) + progressMs
    return Effect.annotateLogs(Effect.logInfo("still replaying"), { replayed: index - base, entries: last - base })
  }
}

const lostFile = new StorageError({
  reason: "Failed",
  path: "state machine",
  message: "the file of a database was damaged during the replay of the restored entries. Check the disk, and try again"
})

/** Brings the machine to the state after the last entry of `source`. */
export const apply = Effect.fnUntraced(
  function*(given: Machine, source: Source, checks: ReadonlyArray<EditedHandlers.StateCheck> = []) {
    const { blocks, head, state: base } = yield* ReplayContent.open(source.content)
    yield* Effect.annotateLogs(Effect.logInfo("replaying the restored entries"), { entries: head.last - head.base })
    const format = findFormat(given)
    const restore = (machine: Machine) => restoreContent(machine, base)
    const { level, sessions } = yield* format === undefined
      ? restore(given)
      : restoring(given, format, restore, undefined)
    const state: State = { sessions, level, index: head.base }
    const machine = guarded(given, head.last)
    const progress = makeProgress(yield* Clock.Clock, head)
    const lost = Deferred.makeUnsafe<never, StorageError>()
    let block: ReadonlyArray<Entry> = []
    machine.nodeHooks?.attach?.(accessTo(source, (index) => {
      const entry = block[index - (block[0]?.index ?? 0)]
      // Fail if a database asks for an entry of an earlier block, which is no longer in memory. The
      // database would otherwise rebuild its file forever.
      if (entry === undefined && index > head.base) Deferred.doneUnsafe(lost, Effect.fail(lostFile))
      return entry
    }))
    // Only one block of entries is in memory, so each database's file must have caught up before
    // the next block is read.
    const caughtUp = machine.nodeHooks?.canSnapshot ?? Effect.void
    const replayed = Stream.runForEach(
      blocks,
      (bytes) =>
        applyChecked(machine, state, block = source.decodeEntries(bytes), checks).pipe(
          Effect.andThen(caughtUp),
          Effect.andThen(() => progress(state.index))
        )
    )
    yield* Effect.raceAllFirst([
      Effect.andThen(caughtUp, replayed),
      Deferred.await(lost),
      machine.halted ?? Effect.never
    ])
    return { ...state, levelMin: head.levelMin }
  },
  Effect.scoped,
  ReplayErrors.explained
)

const entriesIn = ({ content, decodeEntries }: Source): Stream.Stream<ReadonlyArray<Entry>, StorageError> =>
  Stream.unwrap(Effect.map(ReplayContent.open(content), ({ blocks }) => Stream.map(blocks, decodeEntries)))

const otherStorage = (path: string): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path,
    message: "this storage can't read the entries of a restore. Start this server once with StorageFile"
  })

/**
 * Applies the entries inside the latest snapshot (`placeholder`), and replaces that snapshot with
 * one of the resulting state.
 */
export const run = Effect.fnUntraced(
  function*(machine: Machine, storage: Storage["Service"], placeholder: Snapshot, acceptsDifferences = false) {
    const { decodeEntries } = storage
    const reader = yield* storage.openSnapshot
    if (decodeEntries === undefined || reader === undefined) return yield* otherStorage(storage.identity.nodeId)
    const source = { content: reader.content, decodeEntries }
    const checks = acceptsDifferences ? [] : yield* EditedHandlers.findStateChecks(machine, entriesIn(source))
    const { levelMin, sessions, ...replayed } = yield* apply(machine, source, checks)
    if (!acceptsDifferences) yield* EditedHandlers.checkOutcomes(machine)
    const { configuration, last } = placeholder
    const level = ReplayContent.levelAtLeast(replayed.level, levelMin, last.index)
    if (level !== undefined && level !== replayed.level) FeatureLevels.tell(machine, level)
    yield* machine.nodeHooks?.canSnapshot ?? Effect.void
    const atLevel = level === undefined ? {} : { level }
    const content = SessionContent.write(sessions.capture(), yield* machine.snapshot, level)
    const snapshot = yield* Effect.onError(
      storage.saveSnapshot({ last, configuration, ...atLevel }, content),
      () => machine.onSnapshotFailed ?? Effect.void
    )
    yield* Effect.logInfo("replayed the restored entries")
    return { last, sessions, isInitial: false, ...atLevel, snapshot } satisfies Restored
  },
  Effect.scoped,
  ReplayErrors.explained
)
