/**
 * Reads a write-ahead log back. `read` checks everything and changes nothing. Only after that,
 * `settle` may remove a torn tail.
 *
 * `Record.ts` explains how to tell a torn tail from damage.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import type { HardState } from "../../../domain/Command.ts"
import type { Configuration } from "../../../domain/Configuration.ts"
import { type Entry, type EntryId, type LogIndex, origin } from "../../../domain/Entry.ts"
import { type Identity, StorageError } from "../../../services/Storage.ts"
import * as File from "./File.ts"
import * as Record from "./Record.ts"
import * as Segment from "./Segment.ts"

/** A segment on disk with a valid header. */
export interface Stored {
  readonly path: string
  readonly header: Segment.Header
}

/**
 * A segment before the last one, with the index of the log's last entry at the end of that segment.
 */
export interface Older {
  readonly path: string
  readonly lastIndex: number
}

/** The contents of the log. */
export interface Log {
  readonly hardState: HardState | undefined
  /** The configuration in force at `prev`; `undefined` before the first record. */
  readonly configuration: Configuration | undefined
  /** The entry before the first one of the log. */
  readonly prev: EntryId
  /** The entries after `prev`, in order and without gaps. */
  readonly entries: ReadonlyArray<Entry>
  /** All segments but the last one, oldest first. */
  readonly older: ReadonlyArray<Older>
  /**
   * The index to which the log must skip ahead when the server starts (`Recovered.movesTo`). It is
   * 0 unless `titan recover` has made this log.
   */
  readonly movesTo: LogIndex
}

/** The contents of the log, and the position at which to append. */
export interface Recovery extends Log {
  /** The last segment. `position` is the offset at which the next record will be written. */
  readonly segment: Segment.Segment
  readonly position: number
  /** The number of the last record; 0 for an empty log. */
  readonly sequence: number
}

/** An intact log, except for a possible torn tail. Reading it changed nothing on disk. */
export interface Found {
  readonly log: Log
  readonly state: Replay
  /** The last segment. `end` is the offset after its last nonzero byte. */
  readonly stored: Stored
  readonly end: number
  /**
   * The segment before the last one, if the last one has no records yet. The server may then have
   * crashed before it marked the earlier segment as closed (`Segment.close`), so `settle` marks it.
   */
  readonly toClose: Stored | undefined
  /** Segments that are no longer needed. The caller deletes them. */
  readonly stale: ReadonlyArray<string>
}

/**
 * Reads the headers of all segments in a directory, and checks that they belong to one server.
 * Reads nothing else.
 */
export const readHeaders = Effect.fnUntraced(function*(paths: ReadonlyArray<string>, nodeId: string) {
  const stored: Array<Stored> = []
  for (const path of paths) stored.push({ path, header: yield* Segment.readHeader(path) })
  const first = stored[0]
  for (const { header: { identity }, path } of stored) {
    const own = first?.header.identity ?? identity
    if (identity.nodeId !== nodeId || identity.clusterId !== own.clusterId) {
      return yield* foreign(path, identity, nodeId, own.clusterId)
    }
    if (identity.diskId !== own.diskId) return yield* fromOtherDirectory(path, nodeId)
  }
  return stored
})

const foreign = (path: string, { clusterId, nodeId }: Identity, wanted: string, cluster: string): StorageError =>
  new StorageError({
    reason: "Foreign",
    path,
    message:
      `${path} belongs to server ${nodeId} of cluster ${clusterId}, not to server ${wanted} of cluster ${cluster}. `
      + `Nothing was changed. Start server ${nodeId} with this directory, and give this server a directory of its own`
  })

const fromOtherDirectory = (path: string, nodeId: string): StorageError =>
  new StorageError({
    reason: "Foreign",
    path,
    message:
      `${path} belongs to another directory of server ${nodeId} than the other files here. Nothing was changed. Move `
      + `away the files that were copied into this directory, or restore all of it from a copy that is not older than the server's last stop`
  })

/** The state of the log while its records are replayed. */
export interface Replay {
  hardState: HardState | undefined
  configuration: Configuration | undefined
  /** The beginning of the log, from the last start record. */
  prev: EntryId
  /**
   * The entry before `entries[0]`. If old segments were deleted, it can be later than `prev`, until
   * a later record moves `prev` past the deleted entries.
   */
  before: EntryId
  readonly entries: Array<Entry>
  older: Array<Older>
  sequence: number
  /** The last record of the current segment; `undefined` if the segment has none. */
  last: Buffer | undefined
  lastAt: number
  position: number
}

const lastReplayed = ({ before, entries }: Replay): EntryId => entries[entries.length - 1] ?? before

const name = ({ index, term }: EntryId): string => `index ${index} of term ${term}`

/**
 * Applies a record's `start` part, which moves the beginning of the log. Returns a description of
 * the problem, if there is one.
 */
const applyStart = (state: Replay, { keepsLog, last, prev }: Record.Start): string | undefined => {
  const found = lastReplayed(state)
  if (found.index !== last.index || found.term !== last.term) {
    return `it says that the log before it ends at ${name(last)}, but it ends at ${name(found)}`
  }
  if (prev.index < state.prev.index || (keepsLog && prev.index > last.index)) {
    return `it says that a log from ${state.prev.index} to ${last.index} begins after ${prev.index}`
  }
  state.prev = prev
  if (!keepsLog) {
    state.entries.length = 0
    state.older = state.older.map(({ path }) => ({ path, lastIndex: prev.index }))
  } else if (prev.index > state.before.index) state.entries.splice(0, prev.index - state.before.index)
  if (!keepsLog || prev.index > state.before.index) state.before = prev
  return undefined
}

/** Applies the parts of one record. Returns a description of the problem, if there is one. */
const replay = (state: Replay, { configuration, entries, hardState, start }: Record.Parts): string | undefined => {
  state.hardState = hardState ?? state.hardState
  state.configuration = configuration ?? state.configuration
  const problem = start === undefined ? undefined : applyStart(state, start)
  const first = entries[0]
  if (problem !== undefined || first === undefined) return problem
  const last = lastReplayed(state)
  if (first.index > last.index + 1) {
    return `its first entry has index ${first.index}, but the log before it ends at ${last.index}`
  }
  if (first.index <= state.prev.index) {
    return `its first entry has index ${first.index}, but the log begins after ${state.prev.index}`
  }
  // This record may truncate the log at an entry of a deleted segment. The term of the entry before
  // the cut is then unknown, so use 0.
  if (first.index <= state.before.index) state.before = { term: 0, index: first.index - 1 }
  const count = first.index - 1 - state.before.index
  const before = state.entries[count - 1] ?? state.before
  if (before.term > first.term) return `the term falls from ${before.term} to ${first.term} at index ${first.index}`
  state.entries.length = count
  for (const entry of entries) state.entries.push(entry)
  return undefined
}

/**
 * Starts the replay at a segment that is not the first one ever created. The first record of such a
 * segment describes the log before it. The log is complete only if the `start` part of a later
 * record moves the log's beginning past all missing entries, which `gap` checks at the end.
 */
const continueAfterMissing = (state: Replay, parts: Record.Parts): string | undefined => {
  if (parts.start === undefined) return "the files before it are missing, and it does not say where the log begins"
  state.before = parts.start.last
  state.prev = parts.start.keepsLog ? parts.start.prev : origin
  return undefined
}

/**
 * Replays the records of one segment, up to the first position that has no complete record. Returns
 * the reason why it stopped there.
 */
const replaySegment = Effect.fnUntraced(function*(state: Replay, { header, path }: Stored, bytes: Buffer) {
  state.position = Segment.headerBytes
  state.last = undefined
  while (true) {
    const at = state.position
    const found = Record.decode(bytes, at, header.mark)
    if (found._tag === "Broken") return found.problem
    if (found._tag === "Nonsense") return yield* Segment.corrupt(path, at, found.problem)
    if (found.sequence !== state.sequence + 1) {
      return yield* Segment.corrupt(path, at, `found record ${found.sequence} instead of ${state.sequence + 1}`)
    }
    const isFirst = state.last === undefined && state.older.length === 0 && header.firstSequence > 1
    const problem = (isFirst ? continueAfterMissing(state, found.parts) : undefined) ?? replay(state, found.parts)
    if (problem !== undefined) return yield* Segment.corrupt(path, at, `record ${found.sequence}: ${problem}`)
    state.sequence = found.sequence
    state.last = bytes.subarray(at, found.end)
    state.lastAt = at
    state.position = found.end
  }
})

/**
 * Returns the offset after the last nonzero byte, or `from` if all bytes from there on are zero.
 */
export const endOfContent = (bytes: Buffer, from: number): number => {
  const zeros = Buffer.alloc(1 << 16)
  let end = bytes.length
  while (end > from) {
    const start = Math.max(from, end - zeros.length)
    if (!bytes.subarray(start, end).equals(zeros.subarray(0, end - start))) break
    end = start
  }
  while (end > from && bytes[end - 1] === 0) end--
  return end
}

/**
 * Overwrites the torn tail with zeros, rewrites the last complete record, and syncs. The rewrite is
 * necessary because a sync may have failed before the restart. The page cache may then still have
 * the record, marked as clean, although it never reached the disk. The format version in the
 * segment's header is rewritten too, because it is updated in place, and that sync may also have
 * failed.
 */
const cutTornTail = Effect.fnUntraced(function*(fd: number, { header, path }: Stored, state: Replay, end: number) {
  if (end > state.position) {
    yield* Effect.logWarning(
      "the write-ahead log ended in an incomplete record, as a crash during a write leaves it; the record was removed"
    )
      .pipe(
        Effect.annotateLogs({ path, fromByte: state.position, bytes: end - state.position, lastRecord: state.sequence })
      )
    yield* File.write(fd, path, Buffer.alloc(end - state.position), state.position)
  }
  if (header.hasLevels) yield* File.write(fd, path, yield* File.read(fd, path, Segment.versionEnd), 0)
  if (state.last !== undefined) yield* File.write(fd, path, state.last, state.lastAt)
  yield* File.sync(fd, path)
})

/**
 * Examines the bytes at which the replay of segment `i` has stopped. If they are damaged, returns
 * the evidence, as the end of an error message. A torn tail at the end of the log is not damage.
 */
const damageIn = (
  stored: ReadonlyArray<Stored>,
  i: number,
  state: Replay,
  bytes: Buffer,
  end: number
): string | undefined => {
  const mark = stored[i]?.header.mark ?? Buffer.alloc(0)
  const later = Record.findLater(bytes, state.position, mark, state.sequence + 1)
  if (later !== -1) return `but the later record at byte ${later} proves that a durable record was here`
  if (end > state.position && i < stored.length - 1) return "but the next file proves that everything here was durable"
  if (!Record.isTorn(bytes, state.position, end, mark)) return "and no interrupted write can leave it like this"
  return undefined
}

/**
 * Handles a gap in the records before segment number `next`: tries to read the log without the
 * earlier segments. Deleted segments can reappear if power was lost before the deletion was
 * durable, or if an older copy was restored over the directory. The segments from `next` on are
 * then a complete log by themselves. Otherwise, this fails with `problem`, which names the missing
 * records.
 */
const withoutStale = (stored: ReadonlyArray<Stored>, next: number, problem: StorageError) =>
  read(stored.slice(next)).pipe(
    Effect.map((found): Found => ({
      ...found,
      stale: [...stored.slice(0, next).map(({ path }) => path), ...found.stale]
    })),
    Effect.catchIf(({ reason }) => reason === "Corrupt", () => Effect.fail(problem))
  )

/**
 * Reads the log from one or more segments with valid headers. Fails if durable data that is still
 * needed is damaged or missing.
 */
export const read: (stored: ReadonlyArray<Stored>) => Effect.Effect<Found, StorageError> = Effect.fnUntraced(function*(
  stored
) {
  const first = stored[0] ?? (yield* Effect.die(new Error("no segment to recover")))
  const state: Replay = {
    hardState: undefined,
    configuration: undefined,
    prev: origin,
    before: origin,
    entries: [],
    older: [],
    sequence: first.header.firstSequence - 1,
    last: undefined,
    lastAt: 0,
    position: Segment.headerBytes
  }
  let end = Segment.headerBytes
  let current = first
  let toClose: Stored | undefined
  let closing: Segment.Closing = "None"
  for (const [i, { header, path }] of stored.entries()) {
    if (header.firstSequence !== state.sequence + 1) {
      const missing = `records ${state.sequence + 1} to ${header.firstSequence - 1} are missing`
      return yield* withoutStale(stored, i, Segment.corrupt(current.path, state.position, missing))
    }
    if (i > 0) state.older.push({ path: current.path, lastIndex: lastReplayed(state).index })
    const before: Stored | undefined = i > 0 && current.header.isClosable ? current : undefined
    current = { header, path }
    const bytes = yield* Segment.readAll(path, header)
    const problem = yield* replaySegment(state, current, bytes)
    end = endOfContent(bytes, state.position)
    const proof = damageIn(stored, i, state, bytes, end)
    if (proof !== undefined) return yield* Segment.corrupt(path, state.position, `${problem}, ${proof}`)
    toClose = state.last === undefined ? before : undefined
    if (before !== toClose && before !== undefined && closing !== "Whole") return yield* Segment.notClosed(before.path)
    closing = header.isClosable ? yield* Segment.readClosing(path, header, bytes, state.sequence + 1) : "None"
  }
  if (closing !== "None") return yield* Segment.missingAfter(current.path, state.sequence + 1)
  const problem = gap(state, first)
  if (problem !== undefined) return yield* Segment.corrupt(first.path, Segment.headerBytes, problem)
  const { configuration, entries, hardState, older, prev } = state
  return {
    log: { hardState, configuration, prev, entries, older, movesTo: current.header.movesTo },
    state,
    stored: current,
    end,
    toClose,
    stale: []
  }
})

/** Describes the records that are missing before the first segment, if the log still needs them. */
const gap = (state: Replay, { header: { firstSequence } }: Stored): string | undefined => {
  if (firstSequence === 1) return undefined
  if (state.sequence < firstSequence) return `records 1 to ${firstSequence - 1} are missing`
  return state.before.index > state.prev.index
    ? `records 1 to ${firstSequence - 1} are missing, with entries ${state.prev.index + 1} to ${state.before.index}`
    : undefined
}

/**
 * Marks a segment as closed, which records that a next segment exists. Writes the mark even if it
 * already looks closed, because the mark that was read may be only in the page cache. The name of
 * the next segment may also be only in the cache. That name must be durable before the mark is, so
 * the directory is synced first.
 */
const closeSegment = Effect.fnUntraced(function*({ header, path }: Stored, next: number) {
  yield* File.syncDirectory(Path.dirname(path))
  const closed = (fd: File.SynchronousFd) => Segment.close({ path, fd, header }, next)
  yield* Effect.acquireUseRelease(File.openSynchronous(path, "existing"), closed, File.close)
})

/** Prepares the log for writing. The last segment stays open until the caller closes it. */
export const settle = Effect.fnUntraced(function*({ end, log, state, stored: { header, path }, toClose }: Found) {
  if (toClose !== undefined) yield* closeSegment(toClose, state.sequence + 1)
  const segment = yield* Effect.acquireUseRelease(
    File.openSynchronous(path, "existing"),
    (fd) => Effect.as(cutTornTail(fd, { header, path }, state, end), { path, fd, header } satisfies Segment.Segment),
    (fd, exit) => exit._tag === "Success" ? Effect.void : File.close(fd)
  )
  return { ...log, segment, position: state.position, sequence: state.sequence } satisfies Recovery
})
