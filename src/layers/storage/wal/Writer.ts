/**
 * Appends records, each with one write and one sync, to the last segment, or to a new segment when
 * the last one is full (`NextSegment.ts`).
 *
 * A failed write or sync is not retried, because its effect on the disk is unknown until the next
 * start reads it.
 *
 * The exception is a full disk. Copy-on-write file systems such as btrfs need room even for writes
 * into an existing file. Such a write is repeated with the same bytes at the same offset until it
 * succeeds, and nothing else is written in the meantime. The remains of a failed attempt therefore
 * look like those of a crash during a single write, and success means the same as for a first
 * attempt: the whole record was written and synced.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import type { HardState, Start } from "../../../domain/Command.ts"
import type { Entry, EntryId } from "../../../domain/Entry.ts"
import { asEvent } from "../../../services/scheduling/Handoffs.ts"
import { type Identity, type Space, StorageError } from "../../../services/Storage.ts"
import { fullPauseMs } from "../Limits.ts"
import { DiskSpace, type WhileFull } from "./DiskSpace.ts"
import * as File from "./File.ts"
import * as LogSpace from "./LogSpace.ts"
import { NextSegment } from "./NextSegment.ts"
import * as Record from "./Record.ts"
import type { Older, Recovery } from "./Recovery.ts"
import * as Segment from "./Segment.ts"
import type { SlowWrites } from "./SlowWrites.ts"

/**
 * Records up to this size, in bytes, are copied into one buffer that is reused. Larger ones are
 * written in pieces.
 */
const gatherBytes = 1 << 16

/**
 * The contents of one record. If it has a `start`, that takes effect before `entries` are appended.
 */
export interface Change {
  readonly hardState: HardState | undefined
  /** The new beginning of the log. With `keepsLog`, later entries stay. */
  readonly start: Start & { readonly keepsLog: boolean } | undefined
  readonly entries: ReadonlyArray<Entry>
}

export interface Writer {
  /**
   * Appends one record and returns once it is durable. If it does not fit into the current segment
   * and the next one is not ready, this returns "NoRoom" and changes nothing; wait for `room` and
   * try again. After a failure, this and every later call fail with the same error. Calls must not
   * overlap.
   */
  readonly tryAppend: (change: Change) => Effect.Effect<Tried, StorageError>
  /**
   * Like `tryAppend`, but waits for the next segment, and fails if the disk has no room for one.
   */
  readonly append: (change: Change) => Effect.Effect<void, StorageError>
  /**
   * Returns true if the records for `changes` will fit into the current segment, or into a next one
   * that is ready. Otherwise starts to prepare a large enough segment.
   */
  readonly reserve: (changes: ReadonlyArray<Change>) => Effect.Effect<boolean, StorageError>
  /** Returns once the next segment is ready, and keeps waiting while the disk is full. */
  readonly room: Effect.Effect<void, StorageError>
  /** Returns false once the disk is known to have no room for more segments. */
  readonly hasRoom: () => boolean
  readonly space: Effect.Effect<Space | undefined>
  /** The entry before the first one of the log. */
  readonly prev: () => EntryId
  /**
   * From this call on, writes wait for room on a full disk. Before it, while the server starts,
   * they fail instead.
   */
  readonly begin: () => void
  /**
   * Retries a single file operation, such as a write or a rename, until the disk has room for it.
   */
  readonly whileFull: WhileFull
  /**
   * Raises the version of the current segment, so that versions of Titan without feature levels
   * refuse the directory. Appending an entry that raises the level does this automatically.
   */
  readonly allowLevels: Effect.Effect<void, StorageError>
  /** Fails with `error`, and makes every later call of `append` fail with it too. */
  readonly fail: (error: StorageError) => Effect.Effect<never, StorageError>
  /**
   * Deletes the segments that only have entries up to `prev`. It may run at the same time as
   * `append`, but not twice at the same time.
   */
  readonly deleteOld: Effect.Effect<void, StorageError>
  /** Fails if the writer has failed. Success means that all earlier appends are durable. */
  readonly barrier: Effect.Effect<void, StorageError>
  /**
   * Appends an empty record that marks a clean stop, and closes the files. Later calls of `append`
   * fail.
   */
  readonly close: Effect.Effect<void>
}

export type Tried = "Durable" | "NoRoom"
const durable = Effect.succeed<Tried>("Durable")
const noRoom: Tried = "NoRoom"

interface Options {
  readonly directory: string
  readonly identity: Identity
  readonly segmentBytes: number
  readonly scope: Scope.Scope
  readonly watch: SlowWrites
}

interface State {
  segment: Segment.Segment
  position: number
  sequence: number
  prev: EntryId
  last: EntryId
  hardState: Record.Parts["hardState"]
  configuration: Record.Parts["configuration"]
  /**
   * The earlier segments, oldest first. Later segments repeat their vote and configuration, so they
   * can be deleted once a snapshot covers their entries.
   */
  older: Array<Older>
  /**
   * The segment before the current one. It joins `older` once the first record of the current
   * segment is durable.
   */
  previous: Older | undefined
  failed: StorageError | undefined
  /** True if writes wait for room on a full disk instead of failing (see `Writer.begin`). */
  waitsForRoom: boolean
}

const refused = (path: string, problem: string): StorageError =>
  new StorageError({ reason: "Failed", path, message: `${problem}. Nothing was written; the node must stop` })

const tooLarge = ({ segment }: State): StorageError =>
  refused(segment.path, "the write is larger than the maximum size of a record")

/**
 * Returns an error for a change that recovery would refuse, because it leaves a gap or begins after
 * the end of the log.
 */
const changeProblem = ({ last, prev, segment }: State, { entries, start }: Change): StorageError | undefined => {
  const begin = start?.prev.index ?? prev.index
  const end = start?.keepsLog === false ? begin : last.index
  if (begin < prev.index || begin > end) {
    return refused(segment.path, `a log from ${prev.index} to ${last.index} cannot begin after ${begin}`)
  }
  const index = entries[0]?.index ?? end + 1
  return index > begin && index <= end + 1
    ? undefined
    : refused(
      segment.path,
      `entries from index ${index} do not follow a log that begins after ${begin} and ends at ${end}`
    )
}

/** Updates the state after a record became durable. */
const advance = (state: State, record: Record.Unplaced, { configuration, entries, hardState, start }: Record.Parts) => {
  state.position += record.bytes
  state.sequence++
  if (state.previous !== undefined) state.older.push(state.previous)
  state.previous = undefined
  state.hardState = hardState ?? state.hardState
  state.configuration = configuration ?? state.configuration
  state.prev = start?.prev ?? state.prev
  if (start?.keepsLog === false) {
    state.last = start.prev
    state.older = state.older.map(({ path }) => ({ path, lastIndex: start.prev.index }))
  }
  const last = entries[entries.length - 1]
  // Copy the id, because the entry itself would keep its whole block in memory.
  if (last !== undefined) state.last = { term: last.term, index: last.index }
}

/**
 * The reserve at the end of a segment, in bytes. Commands of clients may not use it. It is kept for
 * votes, terms and new starts of the log, because on a full disk those may be needed to free space.
 */
const spareBytes = (sizeBytes: number): number => Math.min(64 << 10, (sizeBytes - Segment.headerBytes) >> 3)

const fits = (
  { position, segment: { header: { sizeBytes } } }: State,
  record: Record.Unplaced,
  { entries }: Change,
  isReserved: boolean
) => {
  const left = sizeBytes - position - record.bytes
  if (left >= (isReserved ? 0 : spareBytes(sizeBytes))) return true
  return left >= 0 && (position === Segment.headerBytes || entries.every(({ payload }) => isOwn(payload)))
}

/** Returns true if the servers themselves, and not a client, caused the entry. */
const isOwn = ({ _tag }: Entry["payload"]): boolean => _tag === "Noop" || _tag === "Configuration" || _tag === "Level"

const isHalfFull = ({ position, segment: { header } }: State): boolean =>
  position - Segment.headerBytes > header.sizeBytes - position

/** Turns `blank` into the current segment, and closes the previous one. */
const rotate = Effect.fnUntraced(function*(
  { identity }: Options,
  state: State,
  blank: Segment.Blank,
  whileFull: WhileFull
) {
  const { hasLevels, hasOwners, movesTo } = state.segment.header
  const of = {
    identity,
    firstSequence: state.sequence + 1,
    hasLevels,
    hasOwners,
    movesTo: state.prev.index < movesTo ? movesTo : 0
  }
  const segment = yield* Segment.open(blank, of, whileFull).pipe(
    Effect.onError(() => File.close(blank.fd))
  )
  // If the old segment never got a record, there is nothing to close: the new segment has the same
  // name, and has just replaced it.
  if (state.position > Segment.headerBytes) {
    const closed = whileFull(Segment.close(state.segment, state.sequence + 1))
    yield* Effect.onError(closed, () => File.close(segment.fd))
    state.previous = { path: state.segment.path, lastIndex: state.last.index }
  }
  yield* File.close(state.segment.fd)
  state.segment = segment
  state.position = Segment.headerBytes
})

/** Returns the state of a writer that continues after `recovery`. */
const resume = (recovery: Recovery): State => {
  const { configuration, entries, hardState, position, prev, segment, sequence } = recovery
  const last = entries[entries.length - 1] ?? prev
  const older = [...recovery.older]
  return {
    segment,
    position,
    sequence,
    prev,
    last: { term: last.term, index: last.index },
    hardState,
    configuration,
    previous: position === Segment.headerBytes ? older.pop() : undefined,
    older,
    failed: undefined,
    waitsForRoom: false
  }
}

/**
 * Returns the parts for the first record of a segment. Besides `change`, they repeat the vote, the
 * configuration and the start of the log, so that earlier segments can be deleted.
 */
const completeParts = ({ configuration, hardState, last, prev }: State, change: Change): Record.Parts => ({
  hardState: change.hardState ?? hardState,
  configuration: change.start?.configuration ?? configuration,
  start: { prev: change.start?.prev ?? prev, last, keepsLog: change.start?.keepsLog ?? true },
  entries: change.entries
})

const recordParts = ({ last }: State, { entries, hardState, start }: Change): Record.Parts => ({
  hardState,
  configuration: start?.configuration,
  start: start === undefined ? undefined : { prev: start.prev, last, keepsLog: start.keepsLog },
  entries
})

/**
 * Deletes old segments. The directory is synced after each deletion, so that a crash never brings
 * an earlier segment back without the later ones.
 */
const deleteOld = Effect.fnUntraced(function*(directory: string, state: State, whileFull: WhileFull) {
  for (let oldest = state.older[0]; oldest !== undefined; oldest = state.older[0]) {
    if (oldest.lastIndex > state.prev.index) return
    const deleted = Effect.andThen(whileFull(File.unlink(oldest.path)), File.syncDirectory(directory))
    yield* Effect.uninterruptible(Effect.andThen(deleted, Effect.sync(() => state.older.shift())))
  }
})

/** Retries `tryAppend` until the change has been written. */
const retryingUntilWritten = (tryAppend: Writer["tryAppend"], made: Effect.Effect<void, StorageError>) => {
  const append: Writer["append"] = (change) =>
    Effect.flatMap(
      tryAppend(change),
      (tried) => tried === "Durable" ? Effect.void : Effect.andThen(made, append(change))
    )
  return append
}

/** Returns the maximum size of the records for `changes`, or `undefined` if one is too large. */
const countBytes = (state: State, changes: ReadonlyArray<Change>): number | undefined => {
  let bytes = 0
  for (const change of changes) {
    const record = Record.make(completeParts(state, change))
    if (record === undefined) return undefined
    bytes += record.bytes
  }
  return bytes
}

const failWith = (state: State) => (error: StorageError): Effect.Effect<never, StorageError> => {
  state.failed = error
  return Effect.fail(error)
}

/**
 * Returns the function that waits before a retry on a full disk. If the wait is interrupted, the
 * operation stays half done, so the writer is marked as failed and writes nothing more.
 */
const makePause =
  ({ directory }: Options, state: State, room: DiskSpace) => (error: StorageError): Effect.Effect<void> =>
    Effect.andThen(
      room.missing("Write", error),
      Effect.onInterrupt(
        Effect.interruptible(Effect.sleep(fullPauseMs)),
        () => Effect.sync(() => void (state.failed ??= closed(directory)))
      )
    )

const makeWhileFull = (state: State, room: DiskSpace, pause: ReturnType<typeof makePause>): WhileFull => {
  const whileFull: WhileFull = (attempt) =>
    Effect.catchIf(
      attempt,
      ({ reason }) => reason === "DiskFull" && state.waitsForRoom,
      (error) => Effect.andThen(pause(error), Effect.tap(whileFull(attempt), room.found("Write")))
    )
  return whileFull
}

/** Raises the version of the current segment, unless its header already has the flag `what`. */
const allow = (
  state: State,
  whileFull: WhileFull,
  what: "hasLevels" | "hasOwners"
): Effect.Effect<void, StorageError> =>
  Effect.uninterruptible(Effect.suspend(() => {
    if (state.failed !== undefined) return Effect.fail(state.failed)
    if (state.segment.header[what]) return Effect.void
    const allowed = Effect.catch(whileFull(Segment.allowLevels(state.segment, what === "hasOwners")), failWith(state))
    return Effect.map(allowed, (segment) => void (state.segment = segment))
  }))

const raisesLevel = ({ payload }: Entry): boolean => payload._tag === "Level"

const hasOwner = ({ payload }: Entry): boolean => payload._tag === "OpenSession" && payload.owner !== undefined

/**
 * Wraps `tryAppend` so that it first raises the segment's version if an entry needs that: one that
 * raises the feature level, or opens a session with an owner.
 */
const raisingVersion =
  (state: State, whileFull: WhileFull, tryAppend: Writer["tryAppend"]): Writer["tryAppend"] => (change) =>
    !state.segment.header.hasOwners && change.entries.some(hasOwner)
      ? Effect.andThen(allow(state, whileFull, "hasOwners"), tryAppend(change))
      : state.segment.header.hasLevels || !change.entries.some(raisesLevel)
      ? tryAppend(change)
      : Effect.andThen(allow(state, whileFull, "hasLevels"), tryAppend(change))

/**
 * Returns a function that writes a record to the end of the segment. `outcome` runs after each
 * durable record.
 */
const makeWriteRecord = (
  options: Options,
  state: State,
  room: DiskSpace,
  pause: ReturnType<typeof makePause>,
  outcome: () => Effect.Effect<Tried, StorageError>
) => {
  const gather = Buffer.allocUnsafeSlow(gatherBytes)
  const write = (record: Record.Unplaced, parts: Record.Parts): Effect.Effect<Tried, StorageError> =>
    Effect.callback<Tried, StorageError>((resume) => {
      const { fd, header, path } = state.segment
      const sequence = state.sequence + 1
      const bytes = record.bytes <= gatherBytes
        ? Record.encode(record, header.mark, sequence, gather)
        : Record.encodeInPieces(record, header.mark, sequence)
      const beganMs = performance.now()
      File.writeDurablyThen(fd, bytes, state.position, (error) => {
        if (error !== null) {
          const failure = File.failure("write to", path, error)
          const isWaiting = failure.reason === "DiskFull" && state.waitsForRoom
          return resume(isWaiting ? Effect.andThen(pause(failure), write(record, parts)) : failWith(state)(failure))
        }
        advance(state, record, parts)
        const line = options.watch.wrote(record.bytes, beganMs, performance.now())
        const done = line === undefined ? outcome() : Effect.andThen(line, outcome())
        asEvent(() => resume(room.isMissing("Write") ? Effect.andThen(room.found("Write"), done) : done))
      })
    })
  return write
}

/** Returns `Writer.reserve`. */
const makeReserve =
  (state: State, next: NextSegment, prepare: NextSegment["prepare"]): Writer["reserve"] => (changes) =>
    Effect.suspend((): Effect.Effect<boolean, StorageError> => {
      const bytes = countBytes(state, changes)
      if (bytes === undefined) return failWith(state)(tooLarge(state))
      const isThere = state.position + bytes <= state.segment.header.sizeBytes || next.isMade(Segment.sizeFor(bytes))
      return Effect.as(isThere ? Effect.void : prepare(Segment.sizeFor(bytes)), isThere)
    })

/** Creates a writer that continues after `recovery`. The caller must close it. */
export const make = (options: Options, recovery: Recovery): Writer => {
  const state = resume(recovery)
  const room = new DiskSpace(options.directory)
  const next = new NextSegment({ ...options, room, onFailure: (error) => void (state.failed ??= error) })
  const pause = makePause(options, state, room)
  const whileFull = makeWhileFull(state, room, pause)

  const fail = failWith(state)

  const prepare = (sizeBytes: number) => next.prepare(Math.max(sizeBytes, options.segmentBytes))
  const prepared = Effect.andThen(prepare(options.segmentBytes), durable)

  const writeRecord = makeWriteRecord(
    options,
    state,
    room,
    pause,
    () => !next.isBegun && isHalfFull(state) ? prepared : durable
  )

  const appendRotated = (parts: Record.Parts): Effect.Effect<Tried, StorageError> => {
    const record = Record.make(parts)
    if (record === undefined) return fail(tooLarge(state))
    const sizeBytes = Segment.sizeFor(record.bytes)
    const blank = next.take(sizeBytes)
    return blank === undefined
      ? Effect.as(prepare(sizeBytes), noRoom)
      : Effect.andThen(Effect.catch(rotate(options, state, blank, whileFull), fail), writeRecord(record, parts))
  }

  const tryAppendTo = (isReserved: boolean) => (change: Change) =>
    Effect.uninterruptible(Effect.suspend((): Effect.Effect<Tried, StorageError> => {
      if (state.failed !== undefined) return Effect.fail(state.failed)
      const problem = changeProblem(state, change)
      if (problem !== undefined) return fail(problem)
      const isFirst = state.position === Segment.headerBytes
      const parts = isFirst ? completeParts(state, change) : recordParts(state, change)
      const record = Record.make(parts)
      const isHere = record !== undefined && fits(state, record, change, isReserved)
      return isHere ? writeRecord(record, parts) : appendRotated(completeParts(state, change))
    }))

  const tryAppend = raisingVersion(state, whileFull, tryAppendTo(false))
  // `append` may use the spare bytes at the end of a segment (`spareBytes`). Its callers have
  // either called `reserve`, or write only the server's own data, without commands of clients.
  const append = retryingUntilWritten(
    raisingVersion(state, whileFull, tryAppendTo(true)),
    Effect.catch(next.madeAtOnce, fail)
  )

  return {
    tryAppend,
    append,
    reserve: makeReserve(state, next, prepare),
    room: Effect.catch(next.made, fail),
    hasRoom: () => room.hasRoom,
    space: LogSpace.measuring(options, () => state.older, () => next.isMade(0)),
    allowLevels: allow(state, whileFull, "hasLevels"),
    begin: () => void (state.waitsForRoom = true),
    whileFull,
    barrier: Effect.suspend(() => state.failed === undefined ? Effect.void : Effect.fail(state.failed)),
    fail,
    prev: () => state.prev,
    deleteOld: Effect.suspend(() => deleteOld(options.directory, state, whileFull)),
    close: Effect.andThen(Effect.suspend(() => close(options, state, append)), next.close)
  }
}

/** A record without parts, which marks a clean stop. It is left out if there is no room for it. */
const stopMark: Change = { hardState: undefined, start: undefined, entries: [] }
const stopMarkBytes =
  Record.make({ hardState: undefined, configuration: undefined, start: undefined, entries: [] })?.bytes ?? 0

const closed = (directory: string): StorageError =>
  new StorageError({ reason: "Failed", path: directory, message: `${directory} is closed` })

const close = Effect.fnUntraced(function*(options: Options, state: State, append: Writer["append"]) {
  state.waitsForRoom = false
  const room = state.segment.header.sizeBytes - state.position - stopMarkBytes
  if (state.failed === undefined && room >= 0 && state.position > Segment.headerBytes) {
    yield* Effect.catch(
      append(stopMark),
      (error) => Effect.logWarning(`could not write the mark of a clean stop: ${error.message}`)
    )
  }
  state.failed ??= closed(options.directory)
  yield* File.close(state.segment.fd)
})
