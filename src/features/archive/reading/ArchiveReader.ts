/**
 * Reads from an archive what is needed to restore a *moment*, which is a time or a log index: the
 * newest snapshot at or before the moment, and the entries from there to the moment. A *history* is
 * the folder with one cluster's objects: *bases* (snapshots) and *logs* (ranges of committed
 * entries).
 *
 * The reader plans which objects to use from their names alone (`RestorePlan.ts`), so damage shows
 * only when an object is read. A running cluster also merges and expires objects meanwhile. In both
 * cases the reader notes the object, and plans again without it.
 */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { basename } from "node:path"
import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import type * as Restore from "../../../layers/storage/backups/Restore.ts"
import * as SnapshotFormat from "../../../layers/wire/SnapshotFormat.ts"
import { StorageError } from "../../../services/Storage.ts"
import { type Archive, ArchiveError } from "../Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import type { Base, LogPart, Range } from "../formats/ObjectNames.ts"
import * as Objects from "../Objects.ts"
import * as ArchivedSnapshot from "./ArchivedSnapshot.ts"
import * as CommitTimes from "./CommitTimes.ts"
import * as Forks from "./Forks.ts"
import * as Histories from "./Histories.ts"
import * as HistoryChoice from "./HistoryChoice.ts"
import * as PackEnds from "./PackEnds.ts"
import * as Periods from "./Periods.ts"
import * as RestorePlan from "./RestorePlan.ts"
import * as Runs from "./Runs.ts"

export type Moment = RestorePlan.Moment

export interface Opened extends Restore.Source {
  /**
   * The entries to replay after the base. The field is set even if there are none, so that a
   * restore behaves the same whichever base was chosen.
   */
  readonly log: NonNullable<Restore.Source["log"]>
  /**
   * The entries after the base, continued past the moment, where the leader's checksums for it are.
   * They end at the second base after the moment, or at a log that is missing or damaged.
   */
  readonly extended: Stream.Stream<ReadonlyArray<Entry>, StorageError>
  /** The first later base that includes the moment. `extended` leads to it. */
  readonly nextSnapshot:
    | { readonly index: LogIndex; readonly content: Stream.Stream<Uint8Array, StorageError> }
    | undefined
  readonly history: string
  /**
   * The name of the history's folder. Unlike `history`, it is the same whether the caller gave
   * `LOCATION` or `LOCATION/HISTORY`.
   */
  readonly folder: string
  /** True if the moment lies inside a pack, so that no server has had exactly this state. */
  readonly endsInPack: boolean
  /** A time by which the last entry was committed. */
  readonly timeMs: number
  /** Returns a message for each damaged object that the reader has avoided so far. */
  readonly damage: () => ReadonlyArray<string>
}

/**
 * Limits on the logs that are downloaded ahead of the replay: their approximate total size, and
 * their number.
 */
const aheadBytesMax = 32 << 20
const aheadMax = 16

/** Returns how many of these logs to download at once. */
export const aheadFor = (logs: ReadonlyArray<LogPart>): number => {
  const largestBytes = logs.reduce((largest, log) => Math.max(largest, log.sizeBytes / Runs.countOf(log)), 1)
  return Math.min(aheadMax, Math.max(2, Math.floor(aheadBytesMax / largestBytes)))
}

/** The reader's knowledge about one history. */
interface State {
  readonly archive: Archive["Service"]
  listing: Periods.Listing
  /**
   * The reader uses no base above this index. A caller sets it if it needs the individual entries
   * after this index, because a later base would contain only their result.
   */
  readonly baseMax: LogIndex
  /** True if the caller wants all that the archive has, and not the command of a certain index. */
  readonly acceptsEnd: boolean
  /** True if an object has disappeared since the list was made. */
  isStale: boolean
  readonly missing: Set<string>
  /** The message for each damaged object. */
  readonly damage: Map<string, string>
  /**
   * The logs that could not be read. The listing may summarize many logs as one run (`Runs.ts`). A
   * run that contains an unreadable log must be replaced by its single logs, so that the plan can
   * avoid that log.
   */
  readonly unread: Array<Range>
  /**
   * The base's content while it is only partly read, so that its checksum isn't verified yet.
   * `verifyRest` reads it to the end.
   */
  unverified: Stream.Stream<Uint8Array, ArchiveError> | undefined
}

/**
 * Counts the missing and damaged objects. The reader plans again only if this number has risen, so
 * it can't retry forever.
 */
const ruledOut = ({ damage, missing }: State): number => damage.size + missing.size

const note = (state: State, name: string) => ({ message, reason }: ArchiveError): Effect.Effect<void> =>
  Effect.sync(() => {
    if (reason === "Damaged") state.damage.set(name, message)
    if (reason !== "Missing") return
    state.missing.add(name)
    state.isStale = true
  })

/**
 * Lists the history again if it has changed. Then replaces the summaries of logs (`Runs.ts`) by the
 * single logs, where they cover `moment` or an unreadable log.
 */
const refresh = Effect.fnUntraced(function*(state: State, moment: Moment = {}): Effect.fn.Return<void, ArchiveError> {
  const { archive, isStale, listing: { history }, unread } = state
  const { index = -1 } = moment
  state.isStale = false
  const listing = isStale ? yield* Histories.list(archive, history) : state.listing
  const ranges = [...unread, { first: index, last: index + 1 }]
  if (moment.timeMs !== undefined) ranges.push(...Runs.crossings(listing.logs, moment.timeMs))
  const isNeeded = (run: LogPart): boolean => ranges.some((range) => Runs.overlap(run, range))
  state.listing = Periods.without(yield* Runs.unfold(archive, history, listing, isNeeded), state.missing)
})

const noteLog = (state: State, log: LogPart) => (error: ArchiveError): Effect.Effect<void> => {
  state.unread.push(log)
  return note(state, log.name)(error)
}

const getLog = (state: State, log: LogPart): Effect.Effect<LogObject.Content, ArchiveError> =>
  Effect.tapError(LogObject.get(state.archive, log), noteLog(state, log))

/**
 * A link is a log and the range of entries to take from it. If the log of `link` is a summary of
 * many logs (`Runs.ts`), this lists those logs and returns a link to each. Otherwise returns `link`
 * itself. Fails if some of the logs have disappeared.
 */
const linksOf = Effect.fnUntraced(function*(state: State, link: Periods.Link) {
  if (!Runs.isRun(link.log)) return [link]
  const { archive, listing } = state
  const links = Periods.chain(yield* Stream.runCollect(Runs.logsOf(archive, listing.history, link.log)), link)
  if (links.at(-1)?.last === link.last) return links
  return yield* Effect.tapError(Effect.fail(Objects.missing(archive.location, link.log.name)), noteLog(state, link.log))
})

const locationOf = ({ archive, listing }: State): string => RestorePlan.locationOf(archive.location, listing.history)

const indicesAt = Effect.fnUntraced(function*(state: State, period: Periods.Period, timeMs: number) {
  const start = period.bases.find((base) => base.timeMs <= timeMs)?.index ?? period.first
  const spans: Array<CommitTimes.Span> = []
  for (const log of period.logs.filter(({ last }) => last > start)) {
    if (!CommitTimes.isOpen(log, timeMs)) spans.push(log)
    else for (const span of CommitTimes.ofMarks(log, (yield* getLog(state, log)).marks)) spans.push(span)
  }
  return CommitTimes.indicesAt(spans, { first: start + 1, last: period.last }, timeMs)
})

/**
 * Fails if the entries after `index` have only an upper bound for their commit time
 * (`Mark.isLate`). They may then have been committed before `moment`, and a restore up to `index`
 * would miss them.
 */
const checkDated = Effect.fnUntraced(
  function*(state: State, { logs }: Periods.Period, index: LogIndex, moment: Moment) {
    let undated = index
    for (const log of logs.filter(({ first, last }) => first <= index + 1 && index < last)) {
      const later = (yield* getLog(state, log)).marks.filter((mark) => mark.index > index)
      const late = Arr.takeWhile(later, ({ isLate }) => isLate === true).at(-1)
      if (late === undefined) return
      undated = Math.max(undated, late.index)
    }
    if (undated > index) {
      return yield* RestorePlan.undated(locationOf(state), moment, { first: index + 1, last: undated })
    }
  }
)

/** Returns the log index to restore for `moment`, and the period that contains that index. */
const locate = Effect.fnUntraced(function*(state: State, moment: Moment) {
  const periods = RestorePlan.choosePeriods(locationOf(state), state.listing, state.damage, moment)
  if (periods instanceof ArchiveError) return yield* periods
  const found: Array<{ readonly period: Periods.Period; readonly index: LogIndex }> = []
  for (const period of periods) {
    const { index = period.last, timeMs } = moment
    const indices = timeMs === undefined ? [index] : yield* indicesAt(state, period, timeMs)
    for (const one of indices) found.push({ period, index: one })
  }
  const [only] = found
  if (only === undefined || found.length > 1) {
    return yield* RestorePlan.ambiguous(locationOf(state), moment, found.map(({ index }) => index))
  }
  if (moment.timeMs !== undefined) yield* checkDated(state, only.period, only.index, moment)
  return only
})

/** Reads an entry's term, and the earliest commit time that any log records for it. */
const describeEntry = Effect.fnUntraced(function*(state: State, { logs }: Periods.Period, index: LogIndex) {
  let term = 0
  let timeMs = Infinity
  for (const log of logs.filter(({ first, last }) => first <= index && index <= last)) {
    const { batches, marks } = yield* getLog(state, log)
    term = batches.flat().find((entry) => entry.index === index)?.term ?? term
    timeMs = Math.min(timeMs, marks.find((mark) => mark.index >= index)?.timeMs ?? Infinity)
  }
  return { term, timeMs }
})

const within = ({ batches }: LogObject.Content, { first, last }: Range): ReadonlyArray<ReadonlyArray<Entry>> =>
  batches.map((batch) => batch.filter(({ index }) => first <= index && index <= last))
    .filter((batch) => batch.length > 0)

const unreachable = (state: State, index: LogIndex): ArchiveError =>
  new ArchiveError({
    reason: state.damage.size === 0 ? "NotRestorable" : "Damaged",
    message: [
      `${locationOf(state)} has no intact log with revision ${index + 1}. To accept the loss of later writes, use ` +
      `--at-revision ${index}`,
      ...state.damage.values()
    ].join("\n")
  })

/** Streams the entries of `range`. If a log is missing or damaged, it goes on with other logs. */
const entriesOf = (state: State, range: Range, seams: Forks.Seams): Stream.Stream<ReadonlyArray<Entry>, ArchiveError> =>
  Stream.unwrap(Effect.gen(function*() {
    yield* refresh(state)
    const links = Periods.chain(Periods.without(state.listing, state.damage).logs, range)
    const reached = links.at(-1)?.last ?? range.first - 1
    if (reached < range.last) return yield* unreachable(state, reached)
    const concurrency = aheadFor(links.map(({ log }) => log))
    const download = (link: Periods.Link) => Effect.map(getLog(state, link.log), (content) => ({ content, link }))
    let first = range.first
    return Stream.fromIterable(links).pipe(
      Stream.flatMap((link) => Stream.fromIterableEffect(linksOf(state, link))),
      Stream.mapEffect(download, { concurrency }),
      Stream.rechunk(1),
      Stream.tap(({ content, link }) => seams.pass(link.log, content, link.first)),
      Stream.flatMap(({ content, link }) => {
        first = link.last + 1
        return Stream.fromIterable(within(content, link))
      }),
      Stream.catch((error) =>
        error.reason === "Missing" || error.reason === "Damaged"
          ? entriesOf(state, { first, last: range.last }, seams)
          : Stream.fail(error)
      )
    )
  }))

/** Streams the entries of `range` log by log, and downloads a log only when it is needed. */
const logsOf = (state: State, { logs }: Periods.Period, range: Range, isBackwards: boolean) => {
  const inTurn = (links: ReadonlyArray<Periods.Link>) =>
    Stream.fromIterable(isBackwards ? links.toReversed() : links, { chunkSize: 1 })
  return inTurn(Periods.chain(logs, range)).pipe(
    Stream.flatMap((run) => Stream.unwrap(Effect.map(linksOf(state, run), inTurn))),
    Stream.mapEffect((link) => Effect.map(getLog(state, link.log), (content) => within(content, link).flat()))
  )
}

/** Notes a missing or damaged base, so that `read` tries again with another one. */
const snapshotOf = (state: State, base: Base | undefined): Opened["nextSnapshot"] =>
  base && {
    index: base.index,
    content: Stream.unwrap(Effect.map(ArchivedSnapshot.open(state.archive, base), ({ content }) => content)).pipe(
      Stream.tapError(note(state, base.name)),
      Stream.mapError(({ message }) => new StorageError({ reason: "Failed", path: base.name, message }))
    )
  }

const attempt = Effect.fnUntraced(function*(state: State, moment: Moment): Effect.fn.Return<Opened, ArchiveError> {
  yield* refresh(state, moment)
  const { index, period } = yield* locate(state, moment)
  const fork = yield* Forks.find(state.archive, state.listing)
  if (fork !== undefined && index > fork.commonIndex) {
    return yield* new ArchiveError({ reason: "NotRestorable", message: fork.message })
  }
  const kept = { first: period.first + 1, last: Math.min(period.last, fork?.commonIndex ?? Infinity) }
  const { cut, whole = index } = moment.index === undefined
    ? {}
    : yield* PackEnds.find(index, kept, (range, isBackwards) => logsOf(state, period, range, isBackwards))
  if (whole < index && !state.acceptsEnd) {
    return yield* PackEnds.beforePack(locationOf(state), index, whole, state.damage)
  }
  const baseMax = Math.min(cut === undefined ? index : index - 1, state.baseMax)
  const base = period.bases.reduce((newest, one) => one.index <= baseMax ? one : newest)
  if (cut !== undefined && base.index === index) return yield* PackEnds.beforeSnapshots(locationOf(state), index)
  const path = Objects.locate(state.archive, base.name)
  const toStorageError = ({ message, reason }: ArchiveError): StorageError =>
    new StorageError({ reason: reason === "Damaged" ? "Corrupt" : "Failed", path, message })
  const opened = yield* Effect.tapError(ArchivedSnapshot.open(state.archive, base), note(state, base.name))
  const { head } = opened
  const noting = Stream.tapError(opened.content, note(state, base.name))
  const ended = Effect.sync(() => void (state.unverified = undefined))
  const content = Stream.suspend(() => state.unverified = noting).pipe(
    Stream.tapError(() => ended),
    Stream.concat(Stream.fromEffectDrain(ended)),
    Stream.mapError(toStorageError)
  )
  const { term, timeMs } = index === base.index ? { ...head.last, ...base } : yield* describeEntry(state, period, index)
  const entriesUpTo = (last: LogIndex) =>
    Stream.suspend(() =>
      entriesOf(state, { first: base.index + 1, last }, new Forks.Seams(state.archive.location, base))
    )
  const extendedLast = Math.min(kept.last, period.bases.filter((one) => one.index > index)[1]?.index ?? Infinity)
  const entries = entriesUpTo(index).pipe(
    Stream.map((batch) =>
      cut !== undefined && batch.at(-1)?.index === index ? batch.with(batch.length - 1, cut) : batch
    ),
    Stream.mapError(toStorageError)
  )
  return {
    path,
    head,
    snapshot: { ...SnapshotFormat.described(head), sizeBytes: base.sizeBytes },
    content,
    log: { last: { term, index }, entries },
    extended: Stream.catch(
      entriesUpTo(extendedLast),
      (error) =>
        error.reason === "Damaged" || error.reason === "NotRestorable"
          ? Stream.empty
          : Stream.fail(toStorageError(error))
    ),
    nextSnapshot: snapshotOf(state, period.bases.find((one) => one.index > base.index && one.index >= index)),
    endsInPack: cut !== undefined,
    history: state.listing.history,
    folder: basename(locationOf(state)),
    timeMs: Math.min(timeMs, moment.timeMs ?? Infinity),
    damage: () => [...state.damage.values()]
  }
})

const plan = (state: State, moment: Moment): Effect.Effect<Opened, ArchiveError> =>
  Effect.suspend(() => {
    const before = ruledOut(state)
    return Effect.catchIf(attempt(state, moment), () => ruledOut(state) > before, () => plan(state, moment))
  })

/**
 * Returns true for a local storage error, such as a full disk. Restoring from another base would
 * not avoid it.
 */
const isFromDisk = (error: unknown): boolean => error instanceof StorageError && error.reason !== "Corrupt"

const verifyRest = ({ unverified }: State): Effect.Effect<void, ArchiveError> =>
  unverified === undefined ? Effect.void : Stream.runDrain(unverified)

const begin = (archive: Archive["Service"], moment: Moment, baseMax = Infinity, acceptsEnd = false) =>
  Effect.gen(function*() {
    const listing = yield* HistoryChoice.only(archive)
    const state: State = {
      archive,
      listing,
      baseMax,
      acceptsEnd,
      isStale: false,
      missing: new Set(),
      damage: new Map(),
      unread: [],
      unverified: undefined
    }
    return { state, opened: yield* plan(state, moment) }
  }).pipe(
    // Retry once, because a server may be merging small logs into one. A listing made at that time
    // can miss both the small logs and the merged one.
    Effect.retry({ times: 1, while: ({ reason }) => reason === "NotRestorable" })
  )

/**
 * Plans the restore of a moment. The streams of the result download and verify the objects.
 * `content` fails at its end if the base is damaged; `read` then tries an older base.
 */
export const open = (
  archive: Archive["Service"],
  moment: Moment,
  baseMax?: LogIndex,
  acceptsEnd?: boolean
): Effect.Effect<Opened, ArchiveError> =>
  Effect.map(begin(archive, moment, baseMax, acceptsEnd), ({ opened }) => opened)

/**
 * Runs `consume` with the state of a moment. If an object turns out to be damaged or expired,
 * `consume` runs again with other objects, so it must be able to start over. `consume` must read
 * `content` to its end before it trusts the bytes.
 */
export const read = Effect.fnUntraced(function*<A, E, R>(
  archive: Archive["Service"],
  moment: Moment,
  consume: (opened: Opened) => Effect.Effect<A, E, R>
): Effect.fn.Return<A, E | ArchiveError, R> {
  const { opened: first, state } = yield* begin(archive, moment)
  for (let opened = first;; opened = yield* plan(state, moment)) {
    const before = ruledOut(state)
    state.unverified = undefined
    const exit = yield* Effect.exit(consume(opened))
    if (Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)) return yield* exit
    // Damaged bytes can make `consume` fail before the checksum arrives. So verify the rest of the
    // base, to find out whether another base could help.
    if (!isFromDisk(Cause.squash(exit.cause))) yield* Effect.ignore(verifyRest(state))
    if (ruledOut(state) === before) return yield* exit
  }
})
