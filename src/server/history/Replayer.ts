/**
 * Replays an archive or a data directory for one state machine. Yields a step for each run of a
 * command handler, with the command, its result and the states before and after it.
 *
 * A check is a snapshot or a checksum that the servers have stored. A second copy of the machine
 * runs ahead to the next check, and its outcome is compared with that check. The steps up to a
 * check are handed out only after this comparison. So even a caller that stops early never gets a
 * step that the servers' data contradicts.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Pull from "effect/Pull"
import * as References from "effect/References"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import { type BatchTime, timeOf } from "../../features/archive/uploading/Marks.ts"
import type { Service } from "../../services/machine/interface/MachineService.ts"
import type { StateHashing } from "../../services/machine/interface/StateHashing.ts"
import { restoreContent } from "../../services/node/apply/Applier.ts"
import * as Checksums from "../../services/node/checksums/Checksums.ts"
import * as Replay from "../../services/node/recovery/Replay.ts"
import { databaseOf } from "../../services/status/MachineStatus.ts"
import type { StorageError } from "../../services/Storage.ts"
import { listed } from "../../services/text/Wording.ts"
import { HistoryError, notKept } from "./HistoryError.ts"
import * as LoggedStates from "./LoggedStates.ts"
import { besideStore } from "./OneMachine.ts"
import { type Options as RecorderOptions, Recorder } from "./Recorder.ts"
import type { Check, Content, Source } from "./Sources.ts"
import type { AnyStep } from "./Steps.ts"
import { droppedSessions, statesOf, Verified, Verifier } from "./Verifier.ts"

export interface Options extends RecorderOptions {
  readonly name: string
  readonly isAlone: boolean
  /** True if a range without commands is a valid answer, as for a day on which nothing happened. */
  readonly mayBeEmpty?: boolean
}

/**
 * Entries are applied in blocks of at most this many. Only the steps of one block are in memory at
 * a time.
 */
const blockEntries = 32

/** Creates a copy of the machine, and restores it from a snapshot's content. */
export const restored = Effect.fnUntraced(function*(options: Options, content: Content) {
  const { isAlone, name } = options
  const recorder = new Recorder(options)
  const { service } = recorder
  const names = new Set<string>(isAlone ? [name] : [])
  const hosted: Service = isAlone ? service : besideStore(name, service, names)
  // Read the whole snapshot first, to verify the checksum at its end. The restore may stop reading
  // before the checksum, or fail at damaged bytes with a misleading error.
  yield* Stream.runDrain(content)
  const { level, needsReplay, sessions } = yield* restoreContent(hosted, content)
  if (needsReplay) {
    return yield* notKept("this directory was restored, and has not run since; replay the archive instead")
  }
  const machine = isAlone ? Replay.guarded(service, Number.MAX_SAFE_INTEGER) : hosted
  const own = service.stateHashing as StateHashing
  const hashing: StateHashing = isAlone ? own : Object.create(own, { name: { value: name } })
  const exists = (): boolean => names.has(name)
  return { machine, recorder, running: recorder.running, names, exists, hashing, level, sessions }
})

/** Divides entries into blocks, and yields each check right after the entry at its index. */
function* tasksOf(entries: ReadonlyArray<Entry>, checks: Array<Check>): Generator<ReadonlyArray<Entry> | Check> {
  for (let at = 0; at < entries.length;) {
    const { index } = entries[at] as Entry
    const block = entries.slice(at, at + Math.min(blockEntries, (checks[0]?.index ?? Infinity) - index + 1))
    at += block.length
    yield block
    while (checks[0]?.index === index + block.length - 1) yield checks.shift() as Check
  }
}

/** Suppresses the machine's log lines about failed commands, because the steps report them. */
export const quietly = Effect.provideService(References.MinimumLogLevel, "None")

const tasksIn = ({ checks, entries }: Source) => {
  const left = [...checks]
  return Stream.flatMap(entries, (some) => Stream.fromIterable(tasksOf(some, left), { chunkSize: 1 }))
}

type Failure = HistoryError | StorageError

/**
 * Runs the second copy of the machine, and compares it with each check and with the checksums in
 * the log. The stream emits a `Verified`, the outcome of these comparisons, after each snapshot,
 * after the last check, and after the last entry.
 */
const verifying = Effect.fnUntraced(function*(source: Source, given: Options) {
  const options = { ...given, from: Infinity }
  const copy = yield* restored(options, source.content)
  const state: Replay.State = { sessions: copy.sessions, level: copy.level, index: source.base }
  const verifier = new Verifier(copy, source.base)
  copy.recorder.observe = (entry, runs) => verifier.onApplied(entry, runs)
  const readAhead = yield* LoggedStates.lookahead(options, source)
  const logged = new Map<LogIndex, LoggedStates.LoggedState>()
  let done = 0
  const perform = Effect.fnUntraced(function*(task: ReadonlyArray<Entry> | Check) {
    const next = source.checks[done]
    if (next !== undefined && "snapshot" in next && !verifier.expectsSnapshot) {
      yield* verifier.expect(yield* restored(options, next.snapshot))
    }
    if ("index" in task) {
      yield* verifier.verify(task)
      return ++done === source.checks.length || "snapshot" in task ? [verifier.take()] : []
    }
    for (const told of yield* readAhead(next?.index ?? source.last)) {
      if (told.index > state.index && told.index >= given.from) logged.set(told.index, told)
    }
    verifier.beforeBlock(task)
    yield* quietly(LoggedStates.applyBlock(copy.machine, state, task, logged, (told) => verifier.compareLogged(told)))
    return []
  })
  const atEnd = Effect.map(verifier.verifyLogged, () => Object.assign(verifier.take(), { upTo: source.last }))
  return tasksIn(source).pipe(
    Stream.flatMap((task) => Stream.fromIterableEffect(perform(task))),
    Stream.concat(Stream.fromEffect(atEnd)),
    // An obstacle on the way to the next check must not hide a difference that is known already.
    Stream.catchCause((cause) =>
      isDifference(cause)
        ? Stream.failCause(cause)
        : Stream.fromEffect(Effect.andThen(verifier.verifyLogged, Effect.failCause(cause)))
    )
  )
})

const isDifference = (cause: Cause.Cause<Failure>): boolean =>
  cause.reasons.some((one) => Cause.isFailReason(one) && one.error.reason === "Differs")

/**
 * Returns a function that runs the second copy far enough to verify the entry at an index. That
 * copy may fail on the way, at damaged data or at a version that the program lacks. The steps
 * before that entry are still valid, so such a failure is held back until the first copy gets
 * there. Only a difference from the servers' data fails at once.
 */
const verifiedFor = Effect.fnUntraced(function*(source: Source, options: Options) {
  const pull = yield* Stream.toPull(Stream.unwrap(verifying(source, options)))
  let verified = new Verified()
  let obstacle: Cause.Cause<Failure> | undefined
  return Effect.fnUntraced(function*(index: LogIndex, isCheck: boolean): Effect.fn.Return<Verified, Failure> {
    if (obstacle !== undefined && isCheck) return yield* Effect.failCause(obstacle)
    if (obstacle !== undefined || index <= verified.upTo) return verified
    const next = yield* Effect.exit(Pull.catchDone(pull, () => Effect.die(new Error("the entries end before a check"))))
    if (Exit.isFailure(next)) {
      obstacle = next.cause
      return isDifference(obstacle) ? yield* Effect.failCause(obstacle) : verified = new Verified()
    }
    verified = next.value[0]
    if (verified.lacksSessions) yield* Effect.logWarning(`up to entry ${verified.upTo}, ${droppedSessions}`)
    return verified
  })
})

/**
 * Fails if the caller of the replay has modified the state or the command of a step. Both copies of
 * the machine run the same handlers, but only the first hands out its objects. So if their states
 * differ, the caller has changed one of those objects.
 */
const checkUnchanged = Effect.fnUntraced(function*(hashing: StateHashing, { state }: Verified, { index }: Check) {
  if (state?.index !== index || Checksums.findDifferent(state.checksums, yield* statesOf(hashing)).length === 0) return
  const message = `up to entry ${index}, the steps have led to another state than the servers had. `
    + "Copy the state or the command of a step before you change it, because the replay goes on with them"
  return yield* new HistoryError({ reason: "Differs", message })
})

const beginning = (source: Source, range: string, from: LogIndex): string => {
  const checked = source.checks.at(-1)?.index ?? 0
  const unchecked = checked < from || checked === 0 ? "them" : `those after ${checked}`
  return `replaying ${range}${checked < source.last ? `; no stored checksum verifies ${unchecked}` : ""}`
    + (source.omitted > 0 ? `; ${source.omitted} later ones are left out, because they may not be committed` : "")
    + "; results are computed again, and isResultVerified tells if the servers kept the same"
}

const skipping = (index: LogIndex): string =>
  `the schema refuses the command of entry ${index}, so it has no step, and further ones may be missing too. `
  + "If you have edited a check since, replay with the former schema"

/** `names` are the machines that the cluster had, and `when` says at which moment. */
export const noMachine = (name: string, names: Iterable<string>, when = ""): HistoryError => {
  const others = listed([...names].filter((other) => databaseOf(other) === undefined)) || "none"
  const advice = `Check the name and the ${when ? "moment" : "range"}. If it ran without the store, pass alone: true`
  return notKept(`the cluster had no machine ${name}${when}; it had ${others}. ${advice}`)
}

/**
 * Returns a function that takes consecutive blocks, and gives the time of each entry's batch. A
 * leader without an archive logs no such times, so a time holds only for its own term.
 */
const batchTimes = (): (block: ReadonlyArray<Entry>) => ReadonlyArray<number | undefined> => {
  let latest: BatchTime | undefined
  return (block) =>
    block.map((entry) => {
      latest = timeOf(entry) ?? latest
      return latest?.term === entry.term ? latest.timeMs : undefined
    })
}

export const run = Effect.fnUntraced(function*(
  source: Source,
  options: Options
): Effect.fn.Return<Stream.Stream<AnyStep, Failure>, Failure, Scope.Scope> {
  const { hashing, level, machine, names, recorder, sessions } = yield* restored(options, source.content)
  const state: Replay.State = { sessions, level, index: source.base }
  const verifiedAt = yield* verifiedFor(source, options)
  const range = `the entries ${Math.max(options.from, source.base + 1)} to ${source.last}`
  const timesOf = batchTimes()
  let hasSteps = false
  const perform = Effect.fnUntraced(function*(task: ReadonlyArray<Entry> | Check) {
    const verified = yield* "index" in task ? verifiedAt(task.index, true) : verifiedAt(state.index + 1, false)
    if ("index" in task) return yield* Effect.as(checkUnchanged(hashing, verified, task), [])
    const hadSkipped = recorder.firstSkipped !== undefined
    const first = state.index + 1
    yield* quietly(Replay.applyBlock(machine, state, task))
    if (!hadSkipped && recorder.firstSkipped !== undefined) yield* Effect.logWarning(skipping(recorder.firstSkipped))
    hasSteps ||= recorder.steps.length > 0
    const times = timesOf(task)
    return recorder.steps.splice(0).map((step): AnyStep =>
      Object.assign(
        step,
        // Prefer the time by which the archive finds a moment, so that a step's time leads back to
        // that step.
        { timeMs: times[Math.max(step.index - first, 0)] ?? step.timeMs },
        { isStateVerified: verified.isState(Math.max(step.index, first)) },
        step._tag !== "Switch" && verified.ofCommand(step.index, Math.max(step.index, first))
      )
    )
  })
  // Fail if the replay has yielded no step. The cause may be a wrong machine name or range, and an
  // empty stream would suggest that the commands which the caller looks for never ran.
  const checkFound = Effect.suspend(() => {
    if (hasSteps) return Effect.void
    if (!names.has(options.name)) return Effect.fail(noMachine(options.name, names))
    if (options.mayBeEmpty === true) return Effect.void
    return Effect.fail(notKept(`${range} have no command of the machine ${options.name}`))
  })
  if (options.from <= source.last) yield* Effect.logInfo(beginning(source, range, options.from))
  return tasksIn(source).pipe(
    Stream.flatMap((task) => Stream.fromIterableEffect(perform(task))),
    Stream.onEnd(checkFound)
  )
})
