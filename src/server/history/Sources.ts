/** Reads a snapshot and the committed entries after it, from an archive or a data directory. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { existsSync } from "node:fs"
import { join } from "node:path"
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import { Archive, type ArchiveError } from "../../features/archive/Archive.ts"
import * as ArchiveLocation from "../../features/archive/places/ArchiveLocation.ts"
import * as ArchivedSnapshot from "../../features/archive/reading/ArchivedSnapshot.ts"
import * as ArchiveReader from "../../features/archive/reading/ArchiveReader.ts"
import * as HistoryChoice from "../../features/archive/reading/HistoryChoice.ts"
import * as Periods from "../../features/archive/reading/Periods.ts"
import * as BackupFile from "../../layers/storage/backups/BackupFile.ts"
import * as MachineFile from "../../layers/storage/MachineFile.ts"
import * as File from "../../layers/storage/wal/File.ts"
import * as Inspection from "../../layers/storage/wal/Inspection.ts"
import { lastUnreserved, packUpTo } from "../../services/machine/interface/EntryCommand.ts"
import type { Checksums } from "../../services/node/checksums/Checksums.ts"
import { findExpected } from "../../services/node/recovery/CheckedReplay.ts"
import { StorageError } from "../../services/Storage.ts"
import { type HistoryError, notKept, unreadable } from "./HistoryError.ts"
import * as Moments from "./Moments.ts"

export type Content = Stream.Stream<Uint8Array, StorageError>

/**
 * A record of what the servers had computed at one index: a snapshot, or checksums of their states
 * or of their results.
 */
export type Check =
  & { readonly index: LogIndex }
  & ({ readonly snapshot: Content } | { readonly states: Checksums } | { readonly results: Checksums })

export interface Source {
  /** The index of the last entry that the snapshot includes. The entries follow up to `last`. */
  readonly base: LogIndex
  readonly last: LogIndex
  /** The first index that yields steps. Earlier entries only bring the state up to date. */
  readonly from: LogIndex
  /**
   * The number of entries after `last` that are left out, because they may be uncommitted. Only a
   * data directory has such entries.
   */
  readonly omitted: number
  readonly content: Content
  readonly entries: Stream.Stream<ReadonlyArray<Entry>, StorageError>
  /** The records to compare the replay with, in the order of their indices. */
  readonly checks: ReadonlyArray<Check>
}

/** The ends of a replay, as its caller has given them. */
export interface Ends {
  readonly from?: Moments.Moment | undefined
  readonly to?: Moments.Moment | undefined
}

export interface Range {
  readonly from?: LogIndex | undefined
  readonly to?: LogIndex | undefined
  /** True if the range may have no entries, as between two times. `from` is then `to + 1`. */
  readonly mayBeEmpty?: boolean
}

/** A stretch of history: a snapshot at the index `first`, and the entries after it up to `last`. */
type Span = Pick<Periods.Period, "first" | "last">

/**
 * Finds the span that contains the whole range, or fails with the ranges that are available. A
 * missing `from` or `to` stands for the beginning or the end of the source.
 */
const spanFor = <S extends Span>(place: string, spans: ReadonlyArray<S>, end: LogIndex, range: Range) => {
  const { from = (spans[0]?.first ?? 0) + 1, to = end } = range
  const fromMax = range.mayBeEmpty === true ? to + 1 : to
  const found = spans.find(({ first, last }) => first < from && from <= fromMax && to <= last)
  if (found !== undefined) return Effect.succeed({ span: found, from, to })
  const kept = spans.filter(({ first, last }) => first < last).map(({ first, last }) => `${first + 1} to ${last}`)
  const advice = `It has ${kept.join(", and after a gap ")}; choose from and to within one such range`
  return Effect.fail(notKept(
    kept.length === 0 ? `${place} has no entries yet` : `${place} can't replay the entries ${from} to ${to}. ${advice}`
  ))
}

/** A server's record inside a pack has none of its commands, unlike a replay that ends there. */
const isWithin = (base: LogIndex, to: LogIndex, endsInPack: boolean) => ({ index }: Pick<Check, "index">): boolean =>
  base < index && (endsInPack ? index < to : index <= to)

/** Throws a `TypeError` unless the option `archive` has one of its forms. */
export const checkArchive = (archive: unknown): void => {
  if (typeof archive !== "string" && !Predicate.hasProperty(archive, "list")) {
    throw new TypeError("archive must be a directory, s3://BUCKET/PREFIX or the service of an Archive")
  }
}

/** Opens the archive that the option `archive` names, until the scope closes. */
export const openArchive = (archive: string | Archive["Service"]) =>
  typeof archive === "string"
    ? Effect.map(Layer.build(ArchiveLocation.layer(archive)), Context.get(Archive))
    : Effect.succeed(archive)

/** Returns the log index for an end of a range. A range includes the entries at both its times. */
const indexFor = Effect.fnUntraced(function*(archive: Archive["Service"], end: "from" | "to", given?: Moments.Moment) {
  if (given === undefined) return undefined
  const { index, timeMs } = yield* Moments.resolve(end, given)
  if (timeMs === undefined) return index
  const periods = yield* Moments.requireCovered(archive, { timeMs })
  const lastAt = (ms: number) => Effect.map(ArchiveReader.open(archive, { timeMs: ms }), ({ log }) => log.last.index)
  if (end === "to") return yield* lastAt(timeMs)
  return 1 + (periods.find(({ fromMs }) => fromMs === timeMs)?.first ?? (yield* lastAt(timeMs - 1)))
})

export const hasTime = ({ from, to }: Ends): boolean => [from, to].some((end) => typeof (end ?? 0) !== "number")

export const ofArchive = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  ends: Ends
): Effect.fn.Return<Source, ArchiveError | HistoryError> {
  const range: Range = {
    from: yield* indexFor(archive, "from", ends.from),
    to: yield* indexFor(archive, "to", ends.to),
    mayBeEmpty: hasTime(ends)
  }
  const listing = yield* HistoryChoice.only(archive)
  const { from, span, to } = yield* spanFor(archive.location, Periods.of(listing), Periods.lastIndex(listing), range)
  const opened = yield* ArchiveReader.open(archive, { index: to }, from - 1, range.to === undefined)
  const { content, damage, endsInPack, log, snapshot } = opened
  const base = snapshot.last.index
  if (base >= from) {
    const problem = [`${archive.location} has no intact snapshot before entry ${from}`, ...damage()].join("\n")
    return yield* damage().length > 0 ? unreadable(problem) : notKept(problem)
  }
  const checks = span.bases.filter(isWithin(base, to, endsInPack)).map((later): Check => ({
    index: later.index,
    snapshot: Stream.mapError(
      Stream.unwrap(Effect.map(ArchivedSnapshot.open(archive, later), (opened) => opened.content)),
      ({ message }) => new StorageError({ reason: "Failed", path: later.name, message })
    )
  }))
  return { base, from: range.from ?? 0, last: to, omitted: 0, content, entries: log.entries, checks }
})

export const ofDirectory = Effect.fnUntraced(function*(
  directory: string,
  range: Range
): Effect.fn.Return<Source, HistoryError | StorageError, Scope.Scope> {
  const names = existsSync(directory) ? yield* File.list(directory) : []
  const name = names.filter((one) => one.endsWith(".snapshot")).toSorted().at(-1)
  if (name === undefined) return yield* notKept(`${directory} has no snapshot; give the data directory of a server`)
  const { content, snapshot } = yield* BackupFile.open(join(directory, name))
  const base = snapshot.last.index
  const { damages: [damage], entries, identity, movesTo } = yield* Inspection.inspect(directory, {
    from: base + 1,
    to: Infinity
  })
  if (damage !== undefined) return yield* unreadable(`${damage.path} is damaged: ${damage.problem}`)
  const notes = (file: MachineFile.Name) =>
    identity && { path: file, read: MachineFile.read(directory, identity, file) }
  // The end of the log may be uncommitted. The server's file `checksums` names an index that it has
  // applied, so the log is committed up to there. The file `verdict` says whether the server's
  // state has diverged from the others'. If it has, `checksums` isn't trusted, and the replay
  // fails.
  const noted = yield* findExpected(
    { checksumNotes: notes("checksums"), verdictNotes: notes("verdict") },
    { entries, prev: snapshot.last, snapshot, ...(movesTo !== undefined && { movesTo }) }
  )
  if (noted === undefined) {
    return yield* notKept(
      `${directory} has no commands after its snapshot that are known to be committed. `
        + "A server takes a snapshot at a planned stop, so replay the archive instead"
    )
  }
  const last = noted.last.index
  const { to } = yield* spanFor(directory, [{ first: base, last }], last, range)
  const whole = lastUnreserved(entries.slice(0, last - base)) ?? last
  if (range.to !== undefined && to > whole) {
    return yield* notKept(`${directory} may lack the command of entry ${to}. Choose ${whole} or less as to`)
  }
  const { checksums: states, index } = noted.states
  const checks: ReadonlyArray<Check> = [{ index, states }, { index: last, results: noted.results }]
  const taken = entries.slice(0, to - base)
  const cut = packUpTo(to, entries.slice(to - base, last - base).find(({ payload }) => payload._tag !== "Noop"))
  return {
    base,
    from: range.from ?? 0,
    last: to,
    omitted: range.to === undefined ? base + entries.length - to : 0,
    content,
    entries: Stream.succeed(cut === undefined ? taken : taken.with(taken.length - 1, cut)),
    checks: checks.filter(isWithin(base, to, cut !== undefined))
  }
})
