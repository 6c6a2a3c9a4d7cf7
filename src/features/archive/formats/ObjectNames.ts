/**
 * The names of the objects in an archive. They sort by index, and say enough to plan a restore from
 * a list alone. A *base* is a snapshot in the archive, a *log* is an object with committed entries,
 * and a *history* is the folder with one cluster's objects.
 *
 * ```
 * HISTORY/base/INDEX-TIME.snapshot                         a backup, as `titan snapshot save` writes it
 * HISTORY/log/LAST-FIRST-EARLIEST-LATEST-MERGES-CRC.log    committed entries (`LogObject.ts`)
 * HISTORY/moved/next                                       servers go on in HISTORY-2, then HISTORY-3
 * ```
 *
 * HISTORY is the cluster's id and its *timeline*: a random id that changes when the cluster is
 * created, restored or recovered. So a restored or recreated cluster has a folder of its own. Times
 * are milliseconds since 1970. Logs may overlap, because several servers upload.
 *
 * Once the cluster has the feature `archiveProofs`, names also contain hashes of the entries: a
 * base's name ends with `-CHAIN-HASH`, and a log's name with `-CHAIN-BEFORE-AFTER` (`Proof.ts`).
 * With that feature, servers that find another cluster's entries in their folder move to
 * `HISTORY-fork-ID`, and write no `moved/next`.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Archive, ArchiveError, Listed } from "../Archive.ts"
import * as Proof from "./Proof.ts"

/** A snapshot in the archive. */
export interface Base extends Listed {
  readonly index: LogIndex
  /** A time by which all entries in the snapshot had been committed. */
  readonly timeMs: number
  readonly proof?: Proof.Proof | undefined
}

/** The indices from `first` to `last`, including both. */
export interface Range {
  readonly first: LogIndex
  readonly last: LogIndex
}

export interface LogDescription extends Range {
  /** The earliest and the latest commit time that the log records for its entries. */
  readonly earliestMs: number
  readonly latestMs: number
  /**
   * The number of merges that have produced this log. It is 0 for a log that was uploaded directly.
   */
  readonly merges: number
  /**
   * The CRC of its last entry. A server compares it with its own entry at that index, to tell
   * whether its own cluster has uploaded this object.
   */
  readonly lastCrc: number
  readonly proof?: Proof.Proof | undefined
}

export interface LogPart extends Listed, LogDescription {}

/** Returns the index before the object's first entry. A base counts as a log without entries. */
export const startOf = (object: Base | LogPart): LogIndex => "index" in object ? object.index : object.first - 1

export const endOf = (object: Base | LogPart): LogIndex => "index" in object ? object.index : object.last

/**
 * Returns the name of a cluster's folder. `timeline` may be `undefined` if the cluster's state
 * machine is not Titan's store.
 */
export const history = (clusterId: string, timeline: string | undefined): string => {
  const id = clusterId.replaceAll(/[^\w-]/g, "_")
  return timeline === undefined ? id : `${id}.${timeline}`
}

const digits = (value: number): string => String(value).padStart(15, "0")

/** `history` is empty if the archive's location is itself the folder of one history. */
const folder = (history: string, kind: "base" | "log" | "moved"): string => history === "" ? kind : `${history}/${kind}`

const suffix = (hashes: ReadonlyArray<number> = []): string => hashes.map((hash) => `-${Proof.toText(hash)}`).join("")

export const ofBase = (history: string, { index, proof, timeMs }: Omit<Base, keyof Listed>): string =>
  `${folder(history, "base")}/${digits(index)}-${timeMs}${suffix(proof && [proof.chain, proof.after])}.snapshot`

export const ofLog = (history: string, log: LogDescription): string => {
  const fields = [digits(log.last), log.first, log.earliestMs, log.latestMs, log.merges, log.lastCrc.toString(16)]
  const hashes = log.proof && [log.proof.chain, log.proof.before, log.proof.after]
  return `${folder(history, "log")}/${fields.join("-")}${suffix(hashes)}.log`
}

/** For a folder named `HISTORY-fork-ID`, returns `HISTORY`. Otherwise returns `undefined`. */
export const forkedFrom = (history: string): string | undefined => /^(.+)-fork-[0-9a-f]{12}$/.exec(history)?.[1]

export const ofFork = (history: string, id: number): string => `${history}-fork-${Proof.toText(id)}`

export const ofMove = (history: string): string => `${folder(history, "moved")}/next`

/** Returns the highest number among the folders `first`, `first-2` and so on. */
const highestNumber = (folders: ReadonlyArray<string>, first: string): number =>
  folders.filter((name) => name.startsWith(first))
    .reduce((highest, name) => Math.max(highest, Number(/^-(\d{1,6})$/.exec(name.slice(first.length))?.[1] ?? 1)), 1)

/**
 * Returns the folder to which a cluster uploads now: the first of `HISTORY`, `HISTORY-2` and so on
 * that has no `moved` marker. The search starts at the highest number that exists, because the
 * earlier folders may have been deleted.
 */
export const current = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  clusterId: string,
  timeline: string | undefined
) {
  const first = history(clusterId, timeline)
  // Without a timeline, don't jump to the highest numbered folder. A name such as `shop-2` may then
  // be another cluster's id, and not the second folder of `shop`.
  const from = timeline === undefined ? 1 : highestNumber(yield* archive.folders, first)
  for (let number = from;; number++) {
    const name = number === 1 ? first : `${first}-${number}`
    if ((yield* Stream.runCount(archive.list(folder(name, "moved")))) === 0) return name
  }
})

const parseProof = (text: string | undefined): Pick<Base, "proof"> => {
  if (text === undefined) return {}
  const [chain = 0, before = 0, after = before] = text.slice(1).split("-").map((hash) => Number.parseInt(hash, 16))
  return { proof: { chain, before, after } }
}

const parseBase = (listed: Listed): Base | undefined => {
  const found = /\/(\d{15})-(\d{1,16})((?:-[0-9a-f]{12}){2})?\.snapshot$/.exec(listed.name)
  return found === null
    ? undefined
    : { ...listed, index: Number(found[1]), timeMs: Number(found[2]), ...parseProof(found[3]) }
}

const parseLog = (listed: Listed): LogPart | undefined => {
  const found = /\/(\d{15})-(\d{1,15})-(\d{1,16})-(\d{1,16})-(\d)-([0-9a-f]{1,8})((?:-[0-9a-f]{12}){3})?\.log$/.exec(
    listed.name
  )
  if (found === null) return undefined
  const [last = 0, first = 0, earliestMs = 0, latestMs = 0, merges = 0] = found.slice(1).map(Number)
  return {
    ...listed,
    first,
    last,
    earliestMs,
    latestMs,
    merges,
    lastCrc: Number.parseInt(found[6] ?? "", 16),
    ...parseProof(found[7])
  }
}

/** Returns true for a `base` or `log` folder, in which each object's name begins with an index. */
export const isIndexed = (name: string): boolean => /(?:^|\/)(?:base|log)$/.test(name)

export const hasProof = (name: string): boolean => {
  const listed = { name, sizeBytes: 0 }
  return (parseLog(listed) ?? parseBase(listed))?.proof !== undefined
}

const parsed = <A>(all: Stream.Stream<Listed, ArchiveError>, parse: (listed: Listed) => A | undefined) =>
  Stream.filter(Stream.map(all, parse), (one): one is A => one !== undefined)

/** Lists the snapshots at `from` or later, by their indices. Ignores other objects. */
export const bases = (archive: Archive["Service"], history: string, from = 0): Stream.Stream<Base, ArchiveError> =>
  parsed(archive.list(folder(history, "base"), `${folder(history, "base")}/${digits(from)}`), parseBase)

/** Lists the logs that end at `from` or later, by their last indices. Ignores other objects. */
export const logs = (archive: Archive["Service"], history: string, from = 0): Stream.Stream<LogPart, ArchiveError> =>
  parsed(archive.list(folder(history, "log"), `${folder(history, "log")}/${digits(from)}`), parseLog)

/** Returns the indices that the ranges cover, in order, as few ranges as possible. */
export const covered = (ranges: ReadonlyArray<Range>): ReadonlyArray<Range> => {
  const joined: Array<Range> = []
  for (const { first, last } of ranges.toSorted((a, b) => a.first - b.first)) {
    const previous = joined.at(-1)
    if (previous === undefined || first > previous.last + 1) joined.push({ first, last })
    else joined[joined.length - 1] = { first: previous.first, last: Math.max(previous.last, last) }
  }
  return joined
}

/**
 * Returns the last index up to which the ranges cover all entries after `index`. Returns `index`
 * itself if they lack the next entry.
 */
export const reach = (ranges: ReadonlyArray<Range>, index: LogIndex): LogIndex =>
  covered(ranges).find(({ first, last }) => first <= index + 1 && index < last)?.last ?? index
