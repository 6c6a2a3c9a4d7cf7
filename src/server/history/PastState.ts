/**
 * Computes the state that a machine had at one moment: restores a snapshot, and applies the entries
 * up to that moment. Unlike a replay, it keeps no steps.
 *
 * The program must compute what the servers did. It is checked by the marks of the handlers, and by
 * the checksums of results, events and states that the leader has logged. The checksums for the
 * last commands come after the moment, so a second run goes on until it has met them. If the log
 * has no checksum of the state before the archive's next snapshot, a third run goes on to that. A
 * state that neither confirms is refused, because an edited helper function could have changed it.
 * The nearest record counts, because later commands may overwrite a difference.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import type { Archive } from "../../features/archive/Archive.ts"
import * as ArchiveReader from "../../features/archive/reading/ArchiveReader.ts"
import { describeMoment } from "../../features/archive/reading/RestorePlan.ts"
import * as DropEntries from "../../services/machine/encoding/DropEntries.ts"
import * as HandlerEntries from "../../services/machine/encoding/HandlerEntries.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import type { SchemaLayout } from "../../services/machine/encoding/SchemaLayout.ts"
import * as VersionEntries from "../../services/machine/encoding/VersionEntries.ts"
import type { HandlerRecord } from "../../services/machine/guards/HandlerRecord.ts"
import { commandIn } from "../../services/machine/interface/EntryCommand.ts"
import type { StateHashing } from "../../services/machine/interface/StateHashing.ts"
import { latestEncodings } from "../../services/machine/state/LevelRules.ts"
import { type Chain, chainOf } from "../../services/machine/typed/Definition.ts"
import { type PlainMachine, reducerOf } from "../../services/named-machines/PlainMachine.ts"
import * as Checksums from "../../services/node/checksums/Checksums.ts"
import type * as Replay from "../../services/node/recovery/Replay.ts"
import { StorageError } from "../../services/Storage.ts"
import { firstLevel } from "../../support/Features.ts"
import { messageOf } from "../../support/Properties.ts"
import { explained, isOtherProgram, isRefusal } from "./Failures.ts"
import { HistoryError, notKept, unreadable } from "./HistoryError.ts"
import type { LoggedState } from "./LoggedStates.ts"
import * as LoggedStates from "./LoggedStates.ts"
import * as Moments from "./Moments.ts"
import type { Recorder } from "./Recorder.ts"
import * as Replayer from "./Replayer.ts"
import * as Sources from "./Sources.ts"
import { Steps } from "./Steps.ts"
import { statesOf } from "./Verifier.ts"

export interface Target {
  readonly name: string
  readonly chain: Chain
  readonly isAlone: boolean
  /** Below this feature level, the servers ran the handlers in a way that a replay doesn't have. */
  readonly levelMin?: number
}

export const ofPlain = (name: string, machine: PlainMachine): Target => ({
  name,
  chain: chainOf(reducerOf(machine)),
  isAlone: false,
  levelMin: firstLevel.strictDrafts
})

type Source = Pick<Sources.Source, "base" | "content" | "entries">

type Extended = Pick<ArchiveReader.Opened, "extended" | "nextSnapshot">

const differs = (problem: string, causes = ""): HistoryError =>
  new HistoryError({
    reason: "Differs",
    message: `${problem}. ${causes}Use the handlers that ran then, with their version of each function that they call`
  })

const differsAt = (what: string, index: LogIndex, causes?: string): HistoryError =>
  differs(`up to entry ${index}, these handlers compute ${what} than the servers did`, causes)

/** Returns the error for a program that has edited one of the recorded handlers. */
const findEdit = (handlers: HandlerRecord): HistoryError | undefined => {
  const [bytes] = handlers.capture()
  const record = bytes && HandlerEntries.decode(bytes)
  const edits = record?._tag === "Marks" ? handlers.editsSince(record) : []
  if (edits.length === 0) return undefined
  const { message } = differs("the servers had another text for a handler")
  return new HistoryError({
    reason: "Differs",
    message: `${message}. If only a bundler or a rename has changed the text, add this to the options of that version: `
      + `sameHandlers: [${edits.join(", ")}]`
  })
}

/**
 * Makes the replay die when it runs a handler that may not do what the servers did. Returns a
 * function that gives the index of the latest entry that has run a handler or a conversion, or 0.
 */
const guard = (recorder: Recorder, state: Replay.State, levelMin = 0): () => LogIndex => {
  const { handlers } = recorder.running
  let isChecked = false
  let lastRun = 0
  recorder.observe = ({ command, index }, runs) => {
    if (HandlerEntries.isMarked(command)) isChecked = false
    const isConversion = VersionEntries.isMarked(command) && !VersionEntries.decode(command)?.beginning
    if (runs.length > 0 || isConversion) lastRun = index
    if (runs.length === 0 || isChecked) return
    if ((state.level?.level ?? 0) < levelMin) {
      throw unreadable(`entry ${index} ran below feature level ${levelMin}. Restore a server from the archive instead`)
    }
    const edit = findEdit(handlers)
    if (edit !== undefined) throw edit
    isChecked = true
  }
  return () => lastRun
}

/**
 * Returns true if the replay has the servers' state after the entry `told.index`, and fails if it
 * has another. Returns false if the checksums can't be compared.
 */
const agrees = Effect.fnUntraced(function*(hashing: StateHashing, told: LoggedState, budget?: LoggedStates.Budget) {
  const verdict = yield* LoggedStates.compare(hashing, told, budget)
  if (verdict !== "Other") return verdict === "Same"
  return yield* differsAt("another state", told.index, LoggedStates.otherCauses(hashing, told))
})

const restored = (target: Target, content: Sources.Content) =>
  Replayer.restored({ ...target, steps: new Steps(target.chain), from: Infinity, upgrade: false }, content)

const asFailure = (defect: unknown) => isRefusal(defect) ? Effect.fail(defect) : Effect.die(defect)

/**
 * Returns the machine after the last entry of the source. `when` names that moment in errors.
 * The replay is compared with the last of `checks`, and with the others as far as the budget goes.
 * `onAgreed` gets the index of each that agrees.
 */
const replayed = Effect.fnUntraced(
  function*(
    target: Target,
    { base, content, entries }: Source,
    when: string,
    checks: ReadonlyArray<LoggedState> = [],
    onAgreed?: (index: LogIndex) => void
  ) {
    const { name } = target
    const { hashing, level, machine, names, recorder, running, sessions } = yield* restored(target, content)
    const state: Replay.State = { sessions, level, index: base }
    const lastRun = guard(recorder, state, target.levelMin)
    const due = new Map(checks.map((told) => [told.index, told]))
    const budget = new LoggedStates.Budget()
    const check = Effect.fnUntraced(function*(told: LoggedState) {
      if ((budget.isLeft || told === checks.at(-1)) && (yield* agrees(hashing, told, budget))) onAgreed?.(told.index)
    })
    yield* Stream.runForEach(entries, (block) => {
      budget.earn(block)
      return LoggedStates.applyBlock(machine, state, block, due, check)
    })
    const { current, number, outcomes } = running
    if (outcomes.differsAt !== undefined) return yield* differsAt("other results or events", outcomes.differsAt)
    if (!names.has(name)) return yield* Replayer.noMachine(name, names, ` at ${when}`)
    if (number !== current.definition.version) {
      return yield* unreadable(`at ${when}, the machine had version ${number}. Use the program that ran then`)
    }
    return { current, hashing, last: state.index, lastRun: lastRun() }
  },
  Replayer.quietly,
  Effect.catchDefect(asFailure)
)

/**
 * Finds the checksums that cover the entry `lastRun`: the next one of the state, and the next two
 * of results, because the first of those may be unfinished (`OutcomeSums.ts`). `end` is the entry
 * of the last one. It stops at a switch or a drop, after which other handlers run, or none.
 */
const findNextChecks = Effect.fnUntraced(
  function*({ isAlone, name }: Target, { extended }: Extended, lastRun: LogIndex) {
    let end = 0
    let sums = 0
    let state: LoggedState | undefined
    const goesOn = (entry: Entry): boolean => {
      const bytes = entry.index > lastRun ? commandIn(entry) : undefined
      if (bytes === undefined) return true
      const own = isAlone ? bytes : NamedRequests.requestFor(name, bytes)
      if (own === undefined) return DropEntries.machineIn(bytes) !== name
      if (VersionEntries.isMarked(own)) return false
      const check = HandlerEntries.decode(own)
      const isState = state === undefined && check?._tag === "State" && check.index >= lastRun
      if (isState) state = check
      if (isState || (check?._tag === "Sums" && ++sums <= 2)) end = entry.index
      return state === undefined || sums < 2
    }
    yield* Stream.runForEachWhile(extended, (some) => Effect.sync(() => some.every(goesOn)))
    return { end, state }
  }
)

const upTo = (source: Source & Extended, end: LogIndex): Source => ({
  ...source,
  entries: source.extended.pipe(
    Stream.takeUntil((some) => some.some(({ index }) => index >= end)),
    Stream.map((some) => some.filter(({ index }) => index <= end))
  )
})

/** Returns true for an error of a run past the moment that says nothing against this program. */
const isLaterRelease = (error: object): boolean =>
  isOtherProgram(error) || (error instanceof HistoryError && error.reason !== "Differs")

/** Returns true if the replay leads to the state in the archive's next snapshot. */
const reachesSnapshot = Effect.fnUntraced(
  function*(target: Target, source: Source & Extended) {
    if (source.nextSnapshot === undefined) return false
    const { content, index } = source.nextSnapshot
    // Keep only the checksum of the snapshot's state, so that it needs no memory during the run.
    const [told] = yield* Effect.flatMap(restored(target, content), ({ hashing }) => statesOf(hashing))
    if (told === undefined) return false
    const { hashing, last } = yield* replayed(target, upTo(source, index), `revision ${index}`)
    return last === index && (yield* agrees(hashing, { ...told, engine: Checksums.engine(), index }))
  },
  Effect.catchDefect(asFailure),
  Effect.catchIf(isLaterRelease, () => Effect.succeed(false))
)

const unconfirmed = ({ nextSnapshot }: Extended, when: string, confirmed: LogIndex): HistoryError => {
  const cure = nextSnapshot === undefined
    ? "The archive has no checksum or snapshot after the last commands yet. Run titan snapshot upload while the "
      + "cluster runs, and try again"
    : `The next snapshot, of revision ${nextSnapshot.index}, can't be compared with this program's state. `
      + "If the machine got a new version or new commands until then, use the program that has those too"
  return notKept(
    `nothing confirms that these handlers compute the servers' state at ${when}. ${cure}. `
      + `Or ask for revision ${confirmed}, which is confirmed`
  )
}

/** Returns the machine after the entry `last`, if a state of the servers confirms its handlers. */
const verified = Effect.fnUntraced(function*(target: Target, source: Source & Extended, last: LogIndex, when: string) {
  let confirmed = source.base
  const onAgreed = (index: LogIndex): void => void (confirmed = Math.max(confirmed, index))
  const earlier = yield* Stream.runCollect(
    Stream.flatMap(source.entries, (some) => Stream.fromIterable(LoggedStates.within(target, some)))
  )
  const { current, lastRun } = yield* replayed(target, source, when, earlier, onAgreed)
  if (lastRun === 0) return current
  const { end, state } = yield* findNextChecks(target, source, lastRun)
  if (end > last) {
    // The first run can't simply go on. It may have ended inside a pack, and a handler may modify
    // the state that it has returned.
    const again = replayed(target, upTo(source, end), `revision ${end}`, state && [state], onAgreed)
    // The program of that moment need not be able to read the commands of a later release.
    yield* Effect.catchIf(again, isOtherProgram, () => Effect.void)
  }
  const isSnapshotNearest = confirmed < lastRun || (source.nextSnapshot?.index ?? Infinity) < confirmed
  if ((isSnapshotNearest && (yield* reachesSnapshot(target, source))) || confirmed >= lastRun) return current
  return yield* unconfirmed(source, when, confirmed)
})

/**
 * Returns the state at a moment of an archive, converted to the machine's newest version. Throws a
 * `TypeError` for an invalid archive or moment.
 */
export const at = (
  target: Target,
  location: string | Archive["Service"],
  given: Moments.Moment
): Effect.Effect<unknown, HistoryError> => {
  Sources.checkArchive(location)
  if (!Number.isSafeInteger(given)) Moments.timeOf("at", given, Date.now())
  return Effect.gen(function*() {
    const archive = yield* Sources.openArchive(location)
    const moment = yield* Moments.resolve("at", given)
    yield* Moments.requireCovered(archive, moment)
    const when = describeMoment(moment)
    const { definition: { version }, held: { state } } = yield* ArchiveReader.read(
      archive,
      moment,
      ({ content, extended, log: { entries, last }, nextSnapshot, snapshot }) =>
        verified(target, { base: snapshot.last.index, content, entries, extended, nextSnapshot }, last.index, when)
    )
    return yield* Effect.try({
      try: () => new Steps(target.chain).stateOf({ state, version }),
      catch: (cause) =>
        unreadable(
          `the state of version ${version} at ${when} can't be converted (${Reply.describe(cause)}). `
            + "To read it, pass that version alone"
        )
    })
  }).pipe(Effect.scoped, Effect.mapError((error) => explained(error, target.isAlone)))
}

/**
 * A snapshot and the entries after it. This and `Stored` hold no Effect values, because `titan`
 * passes them to a program's own copy of this module (`ProgramModule.ts`).
 */
export interface PlainSource extends Pick<Sources.Source, "base" | "last"> {
  readonly isAlone: boolean
  readonly content: AsyncIterable<Uint8Array>
  readonly entries: AsyncIterable<ReadonlyArray<Entry>>
  readonly extended: AsyncIterable<ReadonlyArray<Entry>>
  readonly nextSnapshot: { readonly index: LogIndex; readonly content: AsyncIterable<Uint8Array> } | undefined
}

/** A state of the version that ran, in the form that a snapshot of this release would store. */
export interface Stored {
  readonly version: number
  readonly layout: SchemaLayout | undefined
  readonly content: AsyncIterable<Uint8Array>
}

const streamOf = <A>(items: AsyncIterable<A>): Stream.Stream<A, StorageError> =>
  Stream.fromAsyncIterable(
    items,
    (cause) => new StorageError({ reason: "Failed", path: "", message: messageOf(cause) })
  )

/** Resolves with the state after the last entry of the source, or rejects with a `HistoryError`. */
export const stored = (target: Target, plain: PlainSource): Promise<Stored> => {
  const { base, last, nextSnapshot: next } = plain
  const source = {
    base,
    content: streamOf(plain.content),
    entries: streamOf(plain.entries),
    extended: streamOf(plain.extended),
    nextSnapshot: next && { index: next.index, content: streamOf(next.content) }
  }
  return verified(target, source, last, `revision ${last}`).pipe(
    Effect.map(({ definition, format, held }) => ({
      version: definition.version,
      layout: format.state,
      content: Stream.toAsyncIterable(definition.content.write(held.state, latestEncodings.snapshot))
    })),
    Effect.mapError((error) => explained(error, false)),
    Effect.runPromise
  )
}
